package main

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestCompiledPolicies compares the model with the rules that nodes compile, for the scenarios and
// 1,000 random worlds. Each part changes one cluster from world to world, as revisions do.
func TestCompiledPolicies(t *testing.T) {
	t.Parallel()
	const parts, seeds = 4, 1000
	perPart := uint64(seeds / parts)
	if testing.Short() {
		perPart /= 10
	}

	t.Run("scenarios", func(t *testing.T) {
		t.Parallel()
		c := newCompiledCluster(t, "vxlan")
		for i, s := range readPolicyScenarios(t) {
			c.compare(s.Name, s.world(), uint64(i), 300)
		}
	})

	for part := range uint64(parts) {
		t.Run(fmt.Sprint(part), func(t *testing.T) {
			t.Parallel()
			c := newCompiledCluster(t, []string{"vxlan", "host-gw"}[part%2])
			for seed := part * perPart; seed < (part+1)*perPart; seed++ {
				c.compare(fmt.Sprint("seed ", seed), randomWorld(seed), seed, 120)
			}
			c.checkShares()
		})
	}
}

// compiledCluster is a cluster whose kernels are replaced by traces of the desired rules.
type compiledCluster struct {
	t       *testing.T
	parser  *parser.Parser
	cluster schema.File
	nodes   []*compiledNode
	// verdicts counts the denied and the allowed connections of each class.
	verdicts map[string][2]int
}

type compiledNode struct {
	compiler *compile.Compiler
	result   round.Result
	tables   [2]*ruleset.Table
	local    []object.Address
	routes   []object.Route
}

func newCompiledCluster(t *testing.T, backend string) *compiledCluster {
	c := &compiledCluster{t: t, parser: parser.New(), verdicts: map[string][2]int{}}
	c.cluster = schema.File{Path: "cluster.yaml", Content: []byte(clusterDocuments(backend))}
	for range modelNodes {
		c.nodes = append(c.nodes, &compiledNode{compiler: compile.New()})
	}

	// The pods start, and then the nodes learn of each other's.
	for range 3 {
		c.follow(newModelWorld())
	}

	return c
}

// follow runs one round on each node. Peers have what they published in their last round.
func (c *compiledCluster) follow(w *modelWorld) {
	config, diagnostics := c.parser.Parse([]schema.File{c.cluster, {Path: "world.yaml", Content: []byte(w.documents())}})
	if config == nil {
		c.t.Fatalf("%v\n%s", diagnostics, w.documents())
	}

	for i, n := range c.nodes {
		in := stateOfExample(config, config.Nodes[i]).Inputs
		in.Revision = &revision.Revision{Config: config}
		in.Underlay.OnLink = append(in.Underlay.OnLink, netip.MustParsePrefix("2001:db8::/64"))
		in.PodAddresses = n.result.PodAddresses

		in.PodsUp = map[string]bool{}
		for _, p := range w.pods {
			in.PodsUp[object.NamespaceName(p.namespace, p.name)] = true
		}

		for _, other := range c.nodes {
			self := other.result.View.Self
			if k := slices.IndexFunc(in.Members.Peers, func(p peerlist.Peer) bool { return p.Name == self.Name }); k >= 0 {
				in.Members.Peers[k].Pods = self.Pods
				in.Members.Peers[k].HasHostPods = true
			}
		}

		n.load(round.Compute(in, n.compiler))
		if err := n.result.State.Check(); err != nil {
			c.t.Fatalf("%v\n%s", err, w.documents())
		}
	}
}

func (n *compiledNode) load(result round.Result) {
	n.result = result
	n.tables = [2]*ruleset.Table{ruleset.New(result.State, schema.IPv4), ruleset.New(result.State, schema.IPv6)}
	n.local, n.routes = nil, nil

	for _, a := range result.Host.Underlay.Addresses {
		bits := map[bool]int{true: 24, false: 64}[a.Is4()]
		n.local = append(n.local, object.Address{Link: result.Host.Underlay.Link, Prefix: netip.PrefixFrom(a, bits)})
	}
	for _, o := range result.State.Objects() {
		if a, ok := o.(object.Address); ok && a.Netns == "" {
			n.local = append(n.local, a)
		}
		if r, ok := o.(object.Route); ok && r.Netns == "" && !r.Unreachable {
			n.routes = append(n.routes, r)
		}
	}
}

// route looks up an address. Hop.Address is the source of the node's own packets.
func (n *compiledNode) route(to netip.Addr) ruleset.Hop {
	if slices.ContainsFunc(n.local, func(a object.Address) bool { return a.Prefix.Addr() == to }) {
		return ruleset.Hop{Local: true, Link: "lo", Address: to}
	}
	if i := slices.IndexFunc(n.local, func(a object.Address) bool { return a.Prefix.Contains(to) }); i >= 0 {
		return ruleset.Hop{Link: n.local[i].Link, Address: n.local[i].Prefix.Addr()}
	}

	i := slices.IndexFunc(n.routes, func(r object.Route) bool { return r.Destination.Contains(to) })
	if i < 0 {
		return ruleset.Hop{Refused: "unreachable"}
	}

	r := n.routes[i]
	hop := ruleset.Hop{Link: r.Link, Gateway: r.Gateway, Address: r.Source}
	for _, a := range n.local {
		if !hop.Address.IsValid() && a.Link == r.Link && a.Prefix.Addr().Is4() == to.Is4() {
			hop.Address = a.Prefix.Addr()
		}
	}

	return hop
}

// compare checks count random connections of a world.
func (c *compiledCluster) compare(name string, w *modelWorld, seed uint64, count int) {
	c.follow(w)
	g := worldGenerator{rand.New(rand.NewPCG(seed, 1)), w.pods}

	for range count {
		conn, target, class := c.randomConnection(g)
		want := w.allows(conn)

		if got, paths := c.passes(conn, target); got != want {
			c.t.Fatalf("%s: %s, sent to %s: allowed by the model: %t, by the rules: %t\n%+v\n%s",
				name, conn, target, want, got, paths, w.documents())
		}

		for _, class := range []string{class, conn.protocol, schema.FamilyOf(target.Addr()).String()} {
			counts := c.verdicts[class]
			if want {
				counts[1]++
			} else {
				counts[0]++
			}
			c.verdicts[class] = counts
		}
	}
}

// randomConnection returns a connection, the address to which the client sends it, and its class.
func (c *compiledCluster) randomConnection(g worldGenerator) (_ modelConnection, target netip.AddrPort, class string) {
	family, node := g.IntN(2), 1+g.IntN(modelNodes)
	pods, hostPod := g.pods[:len(g.pods)-1], g.pods[len(g.pods)-1]

	conn := modelConnection{from: pick(g, pods...).end(family), to: pick(g, pods...).end(family)}
	conn.protocol = pick(g, "TCP", "TCP", "UDP", "UDP", "SCTP", "ICMP")
	conn.port = pick(g, 1, 52, 53, 79, 80, 80, 80, 81, 81, 81, 82, 255, 256, 257, 65535)

	class = pick(g, "pod", "pod", "pod", "service", "to host", "to outside", "to resolver", "from node", "from outside")
	switch class {
	case "pod":
		for conn.to.pod == conn.from.pod { // that packet would stay in the pod
			conn.to = pick(g, pods...).end(family)
		}
	case "service":
		conn.protocol, conn.port = pick(g, "TCP", "UDP"), pick(g, 80, 81)
		return conn, netip.AddrPortFrom(conn.to.pod.clusterIPs[family], uint16(conn.port+servicePortOffset)), class
	case "to host":
		host := modelEnd{address: pick(g, nodeAddresses(node), gatewayAddresses(node))[family], node: node}
		conn.to = pick(g, hostPod.end(family), host, host)
	case "to outside":
		conn.to = modelEnd{address: outsideAddresses[family]}
	case "to resolver":
		conn.to = modelEnd{address: resolverAddresses[family], node: conn.from.node}
		conn.protocol, conn.port = pick(g, "TCP", "UDP"), pick(g, 53, 53, 80)
	case "from node":
		conn.from = modelEnd{address: c.nodes[node-1].route(conn.to.address).Address, node: node}
	case "from outside":
		conn.from = modelEnd{address: outsideAddresses[family]}
	}

	if conn.protocol == "ICMP" {
		conn.port = 0
	}

	return conn, netip.AddrPortFrom(conn.to.address, uint16(conn.port)), class
}

// passes traces the first packet through the nodes of both ends. It returns the path on each.
func (c *compiledCluster) passes(conn modelConnection, target netip.AddrPort) (bool, []ruleset.Path) {
	const icmp, icmpv6 = 1, 58
	protocols := map[string]schema.Protocol{"TCP": schema.TCP, "UDP": schema.UDP, "SCTP": schema.SCTP, "ICMP": icmp}
	family := 0
	if target.Addr().Is6() {
		family, protocols["ICMP"] = 1, icmpv6
	}

	packet := ruleset.Packet{Protocol: protocols[conn.protocol], Source: conn.from.address, Destination: target}
	var paths []ruleset.Path

	for _, node := range slices.Compact([]int{conn.from.node, conn.to.node}) {
		if node == 0 {
			continue
		}
		packet.Sent = node == conn.from.node && conn.from.pod == nil

		n := c.nodes[node-1]
		trace, err := n.tables[family].Trace(packet, n.route)
		if err != nil || len(trace.Paths) != 1 {
			c.t.Fatalf("%s: %v, %+v", conn, err, trace)
		}

		path := trace.Paths[0]
		paths = append(paths, path)
		if path.Outcome == ruleset.Dropped {
			return false, paths
		}
		if path.Outcome != ruleset.Forwarded && path.Outcome != ruleset.Delivered || path.Destination.Addr() != conn.to.address {
			c.t.Fatalf("%s is neither dropped nor passed on: %+v", conn, path)
		}

		packet.Source, packet.Destination = path.Source, path.Destination
	}

	return true, paths
}

// checkShares fails if the generator has rarely produced one of the verdicts for a class of connections.
func (c *compiledCluster) checkShares() {
	const classes, minShare = 7 + 4 + 2, 0.1
	c.t.Logf("denied and allowed: %v", c.verdicts)

	if len(c.verdicts) != classes {
		c.t.Errorf("%d classes, want %d", len(c.verdicts), classes)
	}
	for class, counts := range c.verdicts {
		if float64(min(counts[0], counts[1])) < minShare*float64(counts[0]+counts[1]) {
			c.t.Errorf("%s: %d denied, %d allowed", class, counts[0], counts[1])
		}
	}
}
