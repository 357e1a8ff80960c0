package services

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Forwards use the ports above the ephemeral ones. A node that lacks the revision is unlikely to have a listener there.
const (
	firstForwardPort = 61000
	forwardPortCount = 1<<16 - firstForwardPort
)

// devicePort is a port of a device beside a node.
type devicePort struct {
	node     string
	protocol schema.Protocol
	target   netip.AddrPort
}

func (d devicePort) compare(o devicePort) int {
	return cmp.Or(cmp.Compare(d.node, o.node), cmp.Compare(d.protocol, o.protocol), d.target.Compare(o.target))
}

// forwardPort is the port of a node that leads to a devicePort.
type forwardPort struct {
	number uint16
	digest record.ForwardSet // of the number and the devicePort
	place  schema.Place
}

// assignForwardPorts numbers the ports of all devices. A number is a hash, so that nodes with different revisions
// agree on it; after a collision it is the next free one. Nodes of all releases must compute the same numbers.
func assignForwardPorts(c *schema.Config) map[devicePort]forwardPort {
	places := map[devicePort]schema.Place{}
	for _, s := range c.Slices {
		if !s.ThroughNode {
			continue
		}

		for _, e := range s.Endpoints {
			for _, p := range s.Ports {
				if isDevice(c, s, e) {
					places[devicePort{e.NodeName, p.Protocol, netip.AddrPortFrom(e.Address, p.Port)}] = e.Place
				}
			}
		}
	}

	out := map[devicePort]forwardPort{}
	taken := map[string]map[uint32]bool{}
	for _, d := range slices.SortedFunc(maps.Keys(places), devicePort.compare) {
		if taken[d.node] == nil {
			taken[d.node] = map[uint32]bool{}
		}
		if len(out) == record.MaxForwards {
			break
		}

		h := fnv.New32a()
		_, _ = fmt.Fprintf(h, "%s/%s", d.target, d.protocol) // never fails
		offset := h.Sum32() % forwardPortCount
		for taken[d.node][offset] {
			offset = (offset + 1) % forwardPortCount
		}

		taken[d.node][offset] = true
		number := uint16(firstForwardPort + offset)
		digest := record.ForwardSetOf(fmt.Sprintf("%s %d %s/%s", d.node, number, d.target, d.protocol))
		out[d] = forwardPort{number, digest, places[d]}
	}
	return out
}

// isDevice reports whether an endpoint needs a forward. The overlay already leads to those in the pod ranges.
func isDevice(c *schema.Config, s *schema.EndpointSlice, e schema.SliceEndpoint) bool {
	return s.ThroughNode && !view.Owns(c.Cluster.PodCIDRs, e.Address)
}

// updateForwardPorts numbers the ports again, and marks the services with devices as dirty if that changes any.
func (r *Resolver) updateForwardPorts() {
	ports := assignForwardPorts(r.config)
	if maps.Equal(ports, r.forwardPorts) {
		return
	}

	r.forwardPorts = ports
	for _, s := range r.config.Slices {
		if s.ThroughNode {
			r.dirty[serviceOf(s)] = true
		}
	}
}

// forwardAddresses returns the addresses at which the node forwards to a device, sorted. Peers use the first that they know.
func (n *node) forwardAddresses(device netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, p := range n.subnets {
		if p.Addr().Is4() == device.Is4() {
			out = append(out, p.Masked().Addr())
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// forwards returns the forwards of all nodes.
func (r *Resolver) forwards() []schema.Forward {
	var out []schema.Forward
	for _, d := range slices.SortedFunc(maps.Keys(r.forwardPorts), devicePort.compare) {
		port := r.forwardPorts[d]
		for _, a := range r.live.get(d.node).forwardAddresses(d.target.Addr()) {
			at := netip.AddrPortFrom(a, port.number)
			out = append(out, schema.Forward{Node: d.node, Protocol: d.protocol, At: at, Device: d.target, Place: port.place})
		}
	}
	return out
}

// PublishedForwards returns record.Info.Forwards of a node that has applied some documents.
func PublishedForwards(c *schema.Config) record.ForwardSet {
	var digests []string
	for _, port := range assignForwardPorts(c) {
		digests = append(digests, string(port.digest))
	}

	slices.Sort(digests)
	return record.ForwardSet(strings.Join(digests, ""))
}

// lacks reports whether the node is known not to have a forward.
func (n *node) lacks(port forwardPort) bool { return n.hasRecord && !n.forwards.Contains(port.digest) }

// forwardSources returns the subnets of the nodes that have each forward of this node. Any other node may mean another device
// by that port, and does not apply the egress policies for this one. Records are saved, so they outlast a restart of either daemon.
func (r *Resolver) forwardSources(v view.View) map[uint16][]netip.Prefix {
	var out map[uint16][]netip.Prefix
	for d, port := range r.forwardPorts {
		if d.node != r.live.self {
			continue
		}

		subnets := slices.Clone(v.Self.Subnets)
		for _, p := range v.Peers {
			if n := r.config.Node(p.Name); (n == nil || !n.External) && p.Forwards.Contains(port.digest) {
				subnets = append(subnets, p.Subnets...)
			}
		}

		if out == nil {
			out = map[uint16][]netip.Prefix{}
		}
		out[port.number] = schema.Outermost(subnets)
	}
	return out
}

// throughNode returns a device of another node with its forward as the target. Without a forward the device gets no
// connections, because its address may mean another host here.
func (r *Resolver) throughNode(c candidate, protocol schema.Protocol) candidate {
	n := r.live.get(c.node)
	addresses := n.forwardAddresses(c.target.Addr())
	port, hasPort := r.forwardPorts[devicePort{c.node, protocol, c.target}]
	isExternal := slices.ContainsFunc(r.config.Nodes, func(d *schema.Node) bool { return d.External && d.Meta.Name.Name == c.node })

	switch {
	case len(addresses) == 0:
		c.unusable = fmt.Sprintf("%s has no %s subnet", c.node, schema.FamilyOf(c.target.Addr()))
	case isExternal:
		c.unusable = c.node + " is external, and cannot forward to it"
	case hasPort && n.lacks(port):
		c.unusable = c.node + " does not forward to it yet; wait for the commit"
	case !hasPort && c.target.Port() != 0:
		c.unusable = fmt.Sprintf("a cluster forwards only %d ports", record.MaxForwards)
	case r.live.self != "": // a plan of documents has no real subnets
		c.device = c.target
		c.target = netip.AddrPortFrom(addresses[0], port.number)
	}

	if c.unusable != "" {
		c.ready = false
		c.serving = false
	}
	return c
}
