package compile

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// segment is a VXLAN network. Nodes in the same segment can communicate. Each segment has
// its own link, because the VNI and port of a link cannot be changed (vxlan_nl2conf in
// drivers/net/vxlan/vxlan_core.c), and both links must exist while nodes move from one
// segment to another.
type segment struct {
	vni  uint32
	port uint16
}

func segmentOf(b record.Backend) segment {
	return segment{cmp.Or(b.VNI, schema.DefaultVNI), cmp.Or(b.Port, schema.BackendVXLAN.DefaultPort())}
}

// link returns the name of a segment's link: poplin.1, like flannel.1. If the port is not
// the default, the name includes it, and is hexadecimal because names have at most 15
// characters.
func (s segment) link() string {
	if s.port == schema.BackendVXLAN.DefaultPort() {
		return fmt.Sprintf("poplin.%d", s.vni)
	}
	return fmt.Sprintf("pop.%x.%x", s.vni, s.port)
}

// VTEP returns the link-layer address of a node's VXLAN links. It is derived from the
// node's name, which is unique in a cluster, so that peers know it before they receive any
// gossip from the node.
func VTEP(c *schema.Cluster, node string) object.MAC {
	return deriveMAC(c.Meta.Name.Name, "vtep", node)
}

// segments returns the segments that this node or a peer uses.
func (b *builder) segments() []segment {
	var segments []segment
	add := func(o record.Backend) {
		if s := segmentOf(o); o.Kind == string(schema.BackendVXLAN) && !slices.Contains(segments, s) {
			segments = append(segments, s)
		}
	}
	for _, a := range b.acceptedBackends() {
		add(a)
	}
	for _, p := range b.View.Peers {
		add(p.Backend)
	}
	return segments
}

// vxlans returns a link for each segment.
func (b *builder) vxlans() []*reconciler.Group {
	var out []*reconciler.Group
	for _, s := range b.segments() {
		out = append(out, b.device("tunnel "+s.link(), object.Link{
			Name: s.link(), Type: object.LinkVXLAN, MAC: VTEP(b.cluster, b.Host.Node), MTU: min(b.mtu, b.tunnelMTU(schema.BackendVXLAN)),
			VNI: s.vni, Port: s.port, SourcePort: object.VXLANSourcePort, Local: b.tunnelEndpoint(), ChecksumOffload: b.cluster.Overlay.ChecksumOffload != "off",
		}))
	}
	return out
}

// vtepEntries returns the neighbour and FDB entries for a peer's VXLAN link. The neighbour
// address is the network address of the peer's first subnet of each family. flannel uses
// that address, too, and no pod has it.
func (b *builder) vtepEntries(p record.Peer) []reconciler.Object {
	underlay := b.underlayOf(p)
	if p.Backend.Kind != string(schema.BackendVXLAN) || !underlay.IsValid() {
		return nil
	}
	link, mac := segmentOf(p.Backend).link(), object.MAC(BackendOf(b.cluster, p).MAC)
	key := object.FDBEntry{MAC: mac, Link: link}
	if other, taken := b.vteps[key]; taken || mac == VTEP(b.cluster, b.Host.Node) {
		b.report(record.Problem{
			Code: "peer-mac-duplicate", Subject: "peer " + p.Name,
			What:   fmt.Sprintf("%s and %s have the same MAC address %s for their VXLAN devices", p.Name, cmp.Or(other, "this node"), mac),
			Remedy: b.duplicateMACRemedy(p.Name, other),
		})
		return nil
	}
	b.vteps[key] = p.Name
	var out []reconciler.Object
	for _, f := range b.families {
		if a := b.vtepAddress(p, f); a.IsValid() {
			out = append(out, object.Neighbour{Address: a, Link: link, MAC: mac})
		}
	}
	if len(out) == 0 {
		return nil
	}
	return append(out, object.FDBEntry{MAC: mac, Link: link, Destination: underlay})
}

// duplicateMACRemedy says how to separate nodes with one MAC address. An external node has that of its document.
// Other nodes derive theirs from their names.
func (b *builder) duplicateMACRemedy(names ...string) string {
	var external []string
	for _, name := range names {
		if n := b.node(name); n != nil && n.External {
			external = append(external, name)
		}
	}

	if len(external) == 0 {
		return "start one of them with another --node"
	}
	return "correct spec.vtepMAC of Node " + strings.Join(external, " or ") +
		"; if the hosts do have the same address, change it on one of them first"
}

// BackendOf returns a peer's backend. If the peer does not announce the MAC address of its
// VXLAN link, it is derived from the peer's name.
func BackendOf(c *schema.Cluster, p record.Peer) record.Backend {
	out := p.Backend
	if out.Kind == string(schema.BackendVXLAN) && out.MAC == [6]byte{} {
		out.MAC = VTEP(c, p.Name)
	}
	return out
}

// vtepAddress returns the address of a peer's neighbour entry, which routes use as their
// gateway. It is the zero value if no subnet of the family is reached through VXLAN.
func (b *builder) vtepAddress(p record.Peer, f schema.Family) netip.Addr {
	for _, subnet := range p.Subnets {
		direct := p.Backend.Direct && b.onLinkAddress(p, subnet).IsValid()
		if schema.FamilyOf(subnet.Addr()) == f && !b.usesSubnet(subnet) && !direct {
			return subnet.Masked().Addr()
		}
	}
	return netip.Addr{}
}

// vxlanRoute returns the route to a subnet of a peer.
func (b *builder) vxlanRoute(p record.Peer, subnet netip.Prefix) reconciler.Object {
	f := schema.FamilyOf(subnet.Addr())
	return object.Route{
		Destination: subnet, Gateway: b.vtepAddress(p, f), Link: segmentOf(p.Backend).link(), Onlink: true,
		Source: b.tunnelSource(f), MTU: b.pathMTU(p, schema.BackendVXLAN),
	}
}
