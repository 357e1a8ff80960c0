package explain

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// sender returns the sender of the packet and its address.
func (p Tracer) sender() (api.PacketEnd, ruleset.Packet, error) {
	from := p.Query.From
	if from == "" || from == p.Inputs.Node {
		return p.hostSender()
	}
	if a, err := netip.ParseAddr(from); err == nil {
		return p.addressSender(a.Unmap())
	}
	for _, peer := range p.Result.View.Peers {
		if peer.Name == from {
			a, err := p.firstOfFamily(peer.HostAddresses(), "node "+from)
			return api.PacketEnd{Address: a, Node: from}, ruleset.Packet{Source: a}, err
		}
	}
	name, err := schema.ParseName(from)
	if err != nil {
		return unknownSender("--from %q is not a pod (NAMESPACE/NAME), a node or an address", from)
	}
	for _, pod := range p.allPods() {
		if pod.Namespace != name.Namespace || pod.Name != name.Name {
			continue
		}
		if len(pod.Addresses) == 0 && pod.node == p.Inputs.Node {
			end, packet, err := p.hostSender()
			end.Pod = name.String()
			return end, packet, err
		}
		if len(pod.Addresses) == 0 {
			pod.Addresses = p.Result.View.Peer(pod.node).HostAddresses()
		}
		a, err := p.firstOfFamily(pod.Addresses, "pod "+name.String())
		return api.PacketEnd{Address: a, Pod: name.String(), Node: pod.node}, ruleset.Packet{Source: a}, err
	}
	return unknownSender("--from %q: there is no such pod or node", from)
}

// managedPeer returns another node that runs the daemon, or nil.
func (p Tracer) managedPeer(name string) *record.Peer {
	if slices.ContainsFunc(p.Inputs.Members.Peers, func(m peerlist.Peer) bool { return m.Name == name && m.External }) {
		return nil
	}
	return p.Result.View.Peer(name)
}

func unknownSender(format, from string) (api.PacketEnd, ruleset.Packet, error) {
	return api.PacketEnd{}, ruleset.Packet{}, &api.UnknownError{Message: fmt.Sprintf(format, from)}
}

// hostSender returns this host as the sender, with the address that routing
// selects.
func (p Tracer) hostSender() (api.PacketEnd, ruleset.Packet, error) {
	var source netip.Addr
	if to := p.Query.To.Address; to.IsValid() {
		source = p.Hop(to.Addr()).Source
	}
	if !source.IsValid() {
		var err error
		if source, err = p.firstOfFamily(p.Result.Host.Underlay.Addresses, "this node"); err != nil {
			return api.PacketEnd{}, ruleset.Packet{}, err
		}
	}
	return api.PacketEnd{Address: source, Node: p.Inputs.Node}, ruleset.Packet{Source: source, Sent: true}, nil
}

// addressSender returns the sender with an address.
func (p Tracer) addressSender(a netip.Addr) (api.PacketEnd, ruleset.Packet, error) {
	if _, err := p.firstOfFamily([]netip.Addr{a}, a.String()); err != nil {
		return api.PacketEnd{}, ruleset.Packet{}, err
	}
	return p.addressOwner(a), ruleset.Packet{Source: a, Sent: p.Hop(a).Local}, nil
}

// firstOfFamily returns the first address of the destination's IP family, or of any if the destination has no address.
func (p Tracer) firstOfFamily(list []netip.Addr, owner string) (netip.Addr, error) {
	if len(list) > 0 && !p.Query.To.Address.IsValid() {
		return list[0], nil
	}

	want := schema.FamilyOf(p.Query.To.Address.Addr())
	for _, a := range list {
		if schema.FamilyOf(a) == want {
			return a, nil
		}
	}
	name := map[schema.Family]string{schema.IPv4: "IPv4", schema.IPv6: "IPv6"}[want]
	return netip.Addr{}, fmt.Errorf("%s has no %s address to reach %s", owner, name, p.Query.To.Address.Addr())
}

// nodePod is a pod and its node.
type nodePod struct {
	record.Pod
	node string
}

// allPods returns the pods of all nodes.
func (p Tracer) allPods() []nodePod {
	var out []nodePod
	add := func(node string, pods []record.Pod) {
		for _, pod := range pods {
			out = append(out, nodePod{pod, node})
		}
	}
	add(p.Inputs.Node, p.Result.View.Self.Pods)
	for _, peer := range p.Result.View.Peers {
		add(peer.Name, peer.Pods)
	}
	return out
}

// addressOwner returns the owner of an address.
func (p Tracer) addressOwner(a netip.Addr) api.PacketEnd {
	out := api.PacketEnd{Address: a}
	for _, pod := range p.allPods() {
		if slices.Contains(pod.Addresses, a) {
			out.Pod, out.Node = pod.Namespace+"/"+pod.Name, pod.node
			return out
		}
	}

	config := p.Inputs.Revision.Config
	for _, n := range config.Nodes {
		if schema.MeshRange().Contains(a) && slices.Contains(config.PathAddresses(n.Meta.Name.Name), a) {
			out.Node = n.Meta.Name.Name
		}
	}

	contains := func(s netip.Prefix) bool { return s.Contains(a) }
	for _, peer := range p.Result.View.Peers {
		if slices.Contains(peer.Underlay, a) || slices.ContainsFunc(peer.Subnets, contains) {
			out.Node = peer.Name
		}
	}
	for _, s := range p.Result.Subnets {
		if slices.ContainsFunc(s.Prefixes, contains) {
			out.Node = p.Inputs.Node
		}
	}
	if slices.Contains(p.Result.Host.Underlay.Addresses, a) {
		out.Node = p.Inputs.Node
	}
	return out
}

// podUp reports whether a pod of this node has an interface.
func (p Tracer) podUp(pod string) bool {
	namespace, name, _ := strings.Cut(pod, "/")
	return p.Result.PodsUp[object.NamespaceName(namespace, name)]
}
