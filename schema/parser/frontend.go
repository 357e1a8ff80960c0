package parser

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// frontend is something that only one service can have: an address, a port of
// an address or, without an address, a node port.
type frontend struct {
	address  netip.Addr
	protocol schema.Protocol
	port     uint16 // 0: the address as a whole
}

// claim is a frontend that a service has.
type claim struct {
	frontend
	doc       *document
	what      string         // such as "cluster IP"
	at        syntax.Pointer // the field, or the object without the field
	automatic bool           // the document does not specify it, see assignNumbers
}

// What a claim can be.
const (
	clusterIPClaim    = "cluster IP"
	loadBalancerClaim = "load-balancer address"
	nodePortClaim     = "node port"
	externalIPClaim   = "external IP"
)

// wholeAddress returns the frontend of an address with all its ports.
func wholeAddress(a netip.Addr) frontend { return frontend{address: a} }

func (f frontend) String() string {
	port := itoa(f.port) + "/" + f.protocol.String()
	switch {
	case f.port == 0:
		return f.address.String()
	case f.address.IsValid():
		return f.address.String() + ", port " + port
	}
	return port
}

// conflicts reports whether two claims of the same frontend are an error.
// Services may share the address of a load balancer, but not its ports.
func (c *claim) conflicts(other *claim) bool {
	if c.what == loadBalancerClaim && other.what == loadBalancerClaim && c.port == 0 {
		return false
	}
	return c.doc != other.doc || !c.address.IsValid()
}

// frontendChecker knows who has which address and port: the daemon, pods and services. It gives services their automatic numbers,
// and refuses conflicts.
type frontendChecker struct {
	*reporter
	cluster *schema.Cluster

	daemon   map[frontend]string // see daemonPorts
	reserved map[frontend]string // see reservedFrontends

	servicesByFrontend map[frontend][]*document
	contested          map[frontend]bool // of servicesByFrontend, those with several services
	assigned           bool              // assignNumbers has changed some numbers
}

// apply follows a change of the documents. nodes and specialPods are those after the change.
func (c *frontendChecker) apply(d *changes, nodes roster, specialPods []*document) {
	applyByKey(c.servicesByFrontend, d.services, (*document).frontends, compareDocuments)
	for _, doc := range slices.Concat(d.services.removed, d.services.added) {
		for _, f := range doc.frontends() {
			if len(c.servicesByFrontend[f]) > 1 {
				c.contested[f] = true
			} else {
				delete(c.contested, f)
			}
		}
	}

	if d.nodes.any() || c.daemon == nil {
		c.daemon = daemonPorts(c.cluster, nodes)
	}
	if d.changesReserved() || c.reserved == nil {
		c.reserved = reservedFrontends(c.daemon, specialPods)
	}
}

// concerned returns the services that may have a new conflict after a change.
func (c *frontendChecker) concerned(d *changes) []*document {
	var frontends []frontend
	for _, doc := range d.services.added {
		frontends = append(frontends, doc.frontends()...)
	}
	if d.subnets.any() || d.changesReserved() {
		frontends = slices.AppendSeq(frontends, maps.Keys(c.reserved))
	}

	var out []*document
	for _, f := range frontends {
		out = append(out, c.servicesByFrontend[f]...)
	}
	slices.SortFunc(out, compareDocuments)

	return slices.Compact(out)
}

// frontendRules refuses two services with one cluster IP, node port or external
// address and port, and services that take host ports or ports at which the daemon
// listens: every node redirects packets to a service before a listener gets them,
// so that nodes would no longer reach each other.
func (c *frontendChecker) frontendRules(services []*document) {
	claims := map[frontend]*claim{}
	for _, doc := range services {
		for i := range doc.completed.claims {
			second := &doc.completed.claims[i]
			if second.automatic {
				continue // assignNumbers avoids conflicts
			}
			refuse := func(user string) {
				c.refuse(doc, second.at, "%s %s of %s is %s", second.what, second.frontend, doc.meta.Name, user)
			}
			if listener := c.reserved[second.frontend]; listener != "" && second.port != 0 {
				refuse("used by " + listener)
			}
			if first := claims[second.frontend]; first == nil {
				claims[second.frontend] = second
			} else if first.conflicts(second) {
				refuse("already used by " + first.doc.meta.Name.String() + " at " + first.doc.meta.Place.String())
			}
		}
	}
}

// reservedFrontends returns the frontends that no service may have, with their users: the ports
// of the daemon and the host ports of pods.
func reservedFrontends(daemon map[frontend]string, specialPods []*document) map[frontend]string {
	out := maps.Clone(daemon)
	for _, doc := range specialPods {
		for _, port := range doc.pod.HostPorts {
			taken := []frontend{{protocol: port.Protocol, port: port.Port}}
			if port.HasAddress() {
				taken = append(taken, frontend{port.Address, port.Protocol, port.Port}, wholeAddress(port.Address))
			}

			for _, f := range taken {
				if out[f] == "" {
					out[f] = fmt.Sprintf("%s at %s as a host port", doc.object(), doc.meta.Place)
				}
			}
		}
	}
	return out
}

// daemonPorts returns the frontends at which the daemon listens, on every node
// and on the addresses of each, with what listens there. An external node has
// no daemon, but receives packets of the overlay. The addresses of nodes are
// included as a whole, because no service gets one automatically.
func daemonPorts(cluster *schema.Cluster, nodes roster) map[frontend]string {
	out := daemonNodePorts(cluster)
	for _, a := range cluster.LANDNS.Addresses {
		out[wholeAddress(a)] = "the DNS server for the LAN"
	}

	for _, doc := range nodes {
		node := doc.completed.node
		for _, a := range append(slices.Clone(node.Addresses), node.Advertise.Addr()) {
			if !a.IsValid() {
				continue
			}
			out[wholeAddress(a)] = doc.object()
			if cluster.Overlay.Port != 0 {
				out[frontend{a, schema.UDP, cluster.Overlay.Port}] = "the overlay of " + doc.object()
			}
			if cluster.Metrics.Port != 0 && !node.External {
				out[frontend{a, schema.TCP, cluster.Metrics.Port}] = "the metrics of " + doc.object()
			}
			for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
				if !node.External {
					out[frontend{a, protocol, cluster.Gossip.Port}] = "gossip of " + doc.object()
				}
			}
		}
		for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
			if !node.External && node.Advertise.IsValid() {
				out[frontend{node.Advertise.Addr(), protocol, node.Advertise.Port()}] = "gossip of " + doc.object()
			}
		}
	}
	return out
}

// daemonNodePorts returns the node ports at which the daemon listens on every
// node. DNS has addresses of its own, on which node ports answer only if
// nodePortAddresses includes them.
func daemonNodePorts(c *schema.Cluster) map[frontend]string {
	out := map[frontend]string{}
	if c.Overlay.Port != 0 {
		out[frontend{protocol: schema.UDP, port: c.Overlay.Port}] = "the overlay on every node"
	}
	if c.Overlay.Mesh {
		out[frontend{protocol: schema.UDP, port: c.Overlay.RelayPort()}] = "the mesh on every node"
	}
	if c.Metrics.Port != 0 {
		out[frontend{protocol: schema.TCP, port: c.Metrics.Port}] = "the metrics on every node"
	}
	includesDNS := func(p netip.Prefix) bool {
		return slices.ContainsFunc(c.PodCIDRs, p.Overlaps) || slices.ContainsFunc(c.DNS.Addresses, p.Contains)
	}
	for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
		out[frontend{protocol: protocol, port: c.Gossip.Port}] = "gossip on every node"
		if c.DNS.Enabled && (c.NodePortAddresses.All || slices.ContainsFunc(c.NodePortAddresses.CIDRs, includesDNS)) {
			out[frontend{protocol: protocol, port: dnsPort}] = "DNS on every node"
		}
	}
	return out
}
