// Package reach answers "can this client reach that server, and why?" for the whole cluster. It is pure.
//
// Plans, Expectations, `poplin explain packet` and the web page all ask a [Network]. It follows the first packet of a
// connection from node to node, through Services, the policies of both ends, the firewalls of the hosts and the routes
// of proxies. The rules are those of reconciler/services, reconciler/policy, schema/router and the firewall. This package
// adds only their order, and the address that each of them sees. A seeded lab test compares it with real connections.
//
//	network.go   the nodes and pods of a revision
//	assumed.go   the same from the documents alone, with stand-ins for containers
//	address.go   addresses that are known only roughly
//	answer.go    questions and answers
//	packet.go    the client, and what it dials
//	hops.go      the way from there to a pod or a host
//	service.go   frontends and their endpoints
//	checks.go    firewalls, source ranges and the ports that a pod declares
//	policy.go    the policies of one end
//	web.go       requests to a proxy
//	trace.go     the nodes and policies that a way passes, for `poplin explain packet`
//	targets.go   everything that a client can dial, and where it leads
//	ways.go      everything that leads to one server
//	clients.go   the clients that the documents tell apart
//	outsiders.go the outside clients that get the same answers
//	words.go     the documents that open a way
//	affected.go  the clients and targets that a change concerns
//	compare.go   the connections that end or begin from one revision to the next
//	egress.go    those of them that lead from pods to outside hosts
//	exposure.go  what has kept the internet from a server that gets a public port
//
// The verdict is api.Unknown where the result depends on something that only a host knows, such as the name of a link or
// the subnet that a node will claim. Hosts outside of the cluster are assumed to have a route to whatever they dial.
package reach

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Inputs describe a running cluster.
type Inputs struct {
	// Config has the containers as pods.
	Config *schema.Config
	// View is that of any node, and Underlay has the addresses of that node.
	View     view.View
	Underlay []netip.Addr
	// Firewalls is subjects.Firewalls.
	Firewalls Firewalls
	// AssumesReady says that the readiness in View is a forecast, and not the result of probes.
	AssumesReady bool
}

// Network is one revision of a cluster. It computes its indexes when they are first needed, so it must not be used concurrently.
type Network struct {
	config       *schema.Config
	firewalls    Firewalls
	assumesReady bool
	isTracing    bool

	peers    view.View // has all nodes as peers
	nodes    []*node   // sorted by name
	pods     map[schema.Name]*pod
	rules    *policy.Rules
	resolver *services.Resolver

	owners    *owners
	endpoints map[endpointsKey]services.Targets
	web       *web
	ways      map[Server][]entrance
}

// node is a host of the cluster.
type node struct {
	name       string
	isExternal bool
	hasFailed  bool
	// addresses are those of the underlay. claims are the ranges of its pods, and subnets the same by bridge. Each is
	// empty if it is not known.
	addresses []netip.Addr
	claims    []netip.Prefix
	subnets   []compile.Subnet

	filter    Filter // nil until it is needed
	hostPorts map[port][]hostPort
}

// pod is a pod with what is known about its place.
type pod struct {
	*schema.Pod
	// node is nil for a stand-in that may run anywhere.
	node *node
	// addresses is empty if they are not known.
	addresses []netip.Addr
	// isFuture says that the pod does not exist, and that its egress is not known.
	isFuture bool

	isolating [2][]*schema.NetworkPolicy // by direction
	hasPolicy [2]bool                    // isolating is computed
}

// port is a port of one protocol.
type port struct {
	protocol schema.Protocol
	number   uint16
}

// New returns the network of a running cluster. It leaves out what only one node knows, such as a broken path to a peer,
// so that all nodes give the same answers.
func New(in Inputs) *Network {
	self := in.View.Self
	peers := slices.Clone(in.View.Peers)
	if self.Name != "" {
		own := record.Peer{Name: self.Name, State: record.Alive, Subnets: self.Subnets, Pods: self.Pods}
		own.Info = record.Info{Underlay: in.Underlay, HasHostPods: true, Leaving: self.Leaving, Pools: self.Pools, Unserved: self.Unserved}
		own.Routers = self.Routers
		peers = append(peers, own)
	}
	slices.SortFunc(peers, func(a, b record.Peer) int { return strings.Compare(a.Name, b.Name) })

	n := newNetwork(in.Config, in.Firewalls, in.AssumesReady)
	for i := range peers {
		p := &peers[i]
		p.Fault, p.Broken, p.Inner, p.Digest = "", nil, nil, ""

		host := n.addNode(p.Name, p.Underlay, p.Subnets)
		host.hasFailed = p.State == record.Failed
	}

	n.addPods()
	for _, peer := range peers {
		for _, published := range peer.Pods {
			if p := n.pods[schema.Name{Namespace: published.Namespace, Name: published.Name}]; p != nil && p.NodeName == peer.Name {
				p.addresses = published.Addresses
			}
		}
	}

	n.observe(view.View{Peers: peers})
	return n
}

func newNetwork(c *schema.Config, firewalls Firewalls, assumesReady bool) *Network {
	return &Network{
		config: c, firewalls: firewalls, assumesReady: assumesReady, rules: policy.NewRules(c),
		pods: make(map[schema.Name]*pod, len(c.Pods)), endpoints: map[endpointsKey]services.Targets{},
	}
}

// addNode must be called in the order of the names.
func (n *Network) addNode(name string, addresses []netip.Addr, claims []netip.Prefix) *node {
	host := &node{name: name, addresses: addresses, claims: claims, subnets: compile.OwnSubnets(n.config, name, claims)}
	if document := lists.Search(n.config.Nodes, schema.Name{Name: name}); document != nil {
		host.isExternal = document.External
	}

	n.nodes = append(n.nodes, host)
	return host
}

func (n *Network) addPods() {
	for _, p := range n.config.Pods {
		n.pods[p.Meta.Name] = n.newPod(p)
	}
}

func (n *Network) newPod(p *schema.Pod) *pod {
	name, _ := p.Label(schema.NodeLabel)
	out := &pod{Pod: p, node: n.node(name), addresses: p.StaticIPs}
	if out.node == nil && p.NodeName != "" { // its node has never joined
		out.node = &node{name: p.NodeName, hasFailed: true}
	}
	return out
}

func (n *Network) observe(v view.View) {
	n.peers = v
	n.resolver = services.NewResolver(n.config)
	n.resolver.Observe(v)
}

// Config returns the revision. It includes containers, or their stand-ins.
func (n *Network) Config() *schema.Config { return n.config }

// Nodes returns the names of the nodes that run a daemon, sorted.
func (n *Network) Nodes() []string {
	return lists.Map(n.managedNodes(), func(host *node) string { return host.name })
}

// Hosts returns the names of all nodes, also the external ones.
func (n *Network) Hosts() []string {
	return lists.Map(n.nodes, func(host *node) string { return host.name })
}

// HasNode reports whether a node is known. It may be an external one.
func (n *Network) HasNode(name string) bool { return n.node(name) != nil }

func (n *Network) managedNodes() []*node {
	return lists.Filter(n.nodes, func(host *node) bool { return !host.isExternal })
}

func (n *Network) node(name string) *node {
	i, found := slices.BinarySearchFunc(n.nodes, name, func(host *node, name string) int { return cmp.Compare(host.name, name) })
	if !found {
		return nil
	}
	return n.nodes[i]
}

// policiesOf returns the policies that isolate a pod in a direction.
func (n *Network) policiesOf(p *pod, d policy.Direction) []*schema.NetworkPolicy {
	if !p.hasPolicy[d] {
		p.isolating[d], p.hasPolicy[d] = n.rules.Isolating(d, p.Pod), true
	}
	return p.isolating[d]
}

// families returns the families of pods, the preferred one first.
func (n *Network) families() (out []schema.Family) {
	for _, p := range n.config.Cluster.PodCIDRs {
		out = lists.AppendNew(out, schema.FamilyOf(p.Addr()))
	}
	return out
}
