package api

import (
	"net/netip"

	"github.com/poplin-net/poplin/schema"
)

// Verdict says whether a client gets through to a server.
type Verdict string

// The verdicts. They are about the network: a server that has crashed still fails.
const (
	Passes Verdict = "passes"
	Fails  Verdict = "fails"
	// Partly says that the result depends on the endpoint that the connection gets.
	Partly Verdict = "partly"
	// Unknown says that the result depends on something that the documents do not tell.
	Unknown Verdict = "unknown"
)

// Reach is the answer to "can this client reach that server, and why?". It is the same on all nodes.
type Reach struct {
	Verdict Verdict `json:"verdict"`
	// Reason is that of the worst way.
	Reason string `json:"reason,omitempty"`
	// Ways has an entry for each endpoint that the connection may get.
	Ways []ReachWay `json:"ways,omitempty"`
}

// ReachWay is the way of a connection to one endpoint.
type ReachWay struct {
	Verdict Verdict `json:"verdict"`
	// Server names the endpoint, such as "default/db:5432". It is "" if the connection ends before it gets one.
	Server string `json:"server,omitempty"`
	// Reason says what stops the connection, or else which rules allow it.
	Reason string `json:"reason,omitempty"`
	// Remedy says how to let the connection through, or how to make the result known.
	Remedy string `json:"remedy,omitempty"`
}

// ConnectionChange says that the connections of some clients to one destination end or begin.
type ConnectionChange struct {
	// Ends is true if the verdict gets worse, and false if it gets better.
	Ends   bool    `json:"ends"`
	Before Verdict `json:"before"`
	After  Verdict `json:"after"`

	// Incidental says that no document asks for these connections, so that the change is not harmful by itself. The client
	// is the server or the server's own node, or the port is a spare node port, or one of a host that no document uses.
	Incidental bool `json:"incidental,omitempty"`

	// Pods (NAMESPACE/NAME), Nodes and Addresses are the clients. Addresses stands only for hosts outside of the cluster.
	Pods      []string       `json:"pods,omitempty"`
	Nodes     []string       `json:"nodes,omitempty"`
	Addresses []AddressRange `json:"addresses,omitempty"`

	To Dialed `json:"to"`
	// Reason says what stops the connections in the revision in which they fail.
	Reason string `json:"reason,omitempty"`
}

// AddressRange is an inclusive range of addresses.
type AddressRange struct {
	First netip.Addr `json:"first"`
	Last  netip.Addr `json:"last"`
}

// String formats the range as a prefix if it is one.
func (r AddressRange) String() string {
	for bits := range r.First.BitLen() {
		if p := netip.PrefixFrom(r.First, bits); schema.RangeOf(p) == schema.AddrRange(r) {
			return p.String()
		}
	}
	return schema.AddrRange(r).String()
}

// Dialed is what a client connects to. One of Pod, Service, Node, Address, Outside and URL is set.
type Dialed struct {
	Pod     string `json:"pod,omitempty"`     // NAMESPACE/NAME, at its own address
	Service string `json:"service,omitempty"` // NAMESPACE/NAME, at its cluster IP
	// Node stands for a node port, a host port or a program of the host, at the node's address.
	Node string `json:"node,omitempty"`
	// Address is that of a load balancer or of the cluster's DNS, or an external IP.
	Address netip.Addr `json:"address,omitzero"`
	// Outside stands for those hosts of a range that are outside of the cluster. Its clients are pods.
	Outside AddressRange `json:"outside,omitzero"`
	// URL is a typical URL of a route.
	URL string `json:"url,omitempty"`

	// Via is set if the entry holds only for outside clients whose packets arrive at this node.
	Via string `json:"via,omitempty"`

	// Protocol is tcp, udp or sctp. LastPort is set if the entry stands for the ports from Port to LastPort.
	Protocol string `json:"protocol,omitempty"`
	Port     uint16 `json:"port,omitempty"`
	LastPort uint16 `json:"lastPort,omitempty"`
}
