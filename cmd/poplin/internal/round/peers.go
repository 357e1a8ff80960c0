package round

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// MergePeers combines what the documents and gossip say about other nodes:
// underlay addresses (members has those of the Node document, or else the published
// ones), pinned subnets, claims as resolved by the ledger, liveness and pods. A node
// that has not published its backend yet is assumed to use the Cluster's, so that
// pinned subnets need no gossip.
func MergePeers(c *schema.Config, self string, members peerlist.Snapshot) []record.Peer {
	return mergePeers(c, self, members, nil)
}

// mergePeers is MergePeers with the addresses of the names that nodes advertise.
func mergePeers(c *schema.Config, self string, members peerlist.Snapshot, resolved map[string][]netip.Addr) []record.Peer {
	initial := record.Failed
	if !members.Joined {
		initial = record.Alive // before gossip is joined, no peer counts as failed
	}
	peers := make(map[string]*record.Peer, len(members.Peers)+1)
	peer := func(name string) *record.Peer {
		if peers[name] == nil {
			peers[name] = &record.Peer{Name: name, State: initial, Info: record.Info{Backend: ConfiguredBackend(c.Cluster, name)}}
		}
		return peers[name]
	}
	for _, n := range c.Nodes {
		p := peer(n.Meta.Name.Name)
		p.Underlay = UnderlayAddresses(n)
		if n.External {
			p.State, p.Backend.MAC = record.Alive, n.VTEPMAC
		}
	}
	// Gossip learns of a removal a moment after the documents.
	isRemoved := func(name string) bool { return len(c.Nodes) > 0 && peers[name] == nil }

	for _, m := range members.Peers {
		hasInfo := m.Underlay != nil || m.Backend.Kind != ""
		if isRemoved(m.Name) || (!hasInfo && peers[m.Name] == nil) {
			continue
		}
		p := peer(m.Name)
		if m.State == record.Alive {
			p.State = record.Alive
		}
		if hasInfo {
			configured := p.Backend
			p.Info, p.Pods = m.Info, m.Pods
			p.Backend = cmp.Or(m.Backend, configured)
		}
		if c.Cluster.NodeKeys && !m.External && p.Backend.MAC != [6]byte{} {
			p.Backend.MAC = compile.VTEP(c.Cluster, m.Name) // the address of another node would cut that one off
		}
	}
	for _, s := range c.Subnets {
		if s.Node != "" {
			p := peer(s.Node)
			p.Subnets = append(p.Subnets, s.CIDRs...)
		}
	}
	for _, o := range members.Owners {
		if o.Node != self && !isRemoved(o.Node) {
			p := peer(o.Node)
			p.Subnets = append(p.Subnets, o.Prefix)
		}
	}
	delete(peers, self)
	out := make([]record.Peer, 0, len(peers))
	for _, name := range slices.Sorted(maps.Keys(peers)) { // a peer is too large to be sorted quickly
		p := peers[name]
		slices.SortFunc(p.Subnets, netip.Prefix.Compare)
		p.Subnets = slices.Compact(p.Subnets) // gossip may not have noticed yet that a claim is pinned
		if c.Cluster.Overlay.Mesh {
			joinMesh(c, p, resolved)
		}
		out = append(out, *p)
	}
	return out
}

// assumeForwards gives all peers the forwards of the documents. Without gossip, no record will ever confirm them.
//
// A peer that lacks a forward would not apply the egress policies for its device. So `run --once` assumes nothing if any is enforced.
func assumeForwards(in Inputs, peers []record.Peer) []record.Problem {
	c := in.Revision.Config
	limitsEgress := c.PolicyMode() == schema.PolicyEnforce &&
		slices.ContainsFunc(c.Policies, func(p *schema.NetworkPolicy) bool { return p.Egress.Isolates })
	isOwnDevice := func(e schema.SliceEndpoint) bool {
		return e.NodeName == in.Node && !view.Owns(c.Cluster.PodCIDRs, e.Address)
	}
	isForwarded := func(s *schema.EndpointSlice) bool {
		return s.ThroughNode && slices.ContainsFunc(s.Endpoints, isOwnDevice)
	}

	if in.NoDaemon && limitsEgress && len(peers) > 0 && slices.ContainsFunc(c.Slices, isForwarded) {
		return []record.Problem{record.Problem{
			Code: "device-needs-gossip", Subject: "host",
			What:   "other nodes cannot reach the devices of this one: only gossip shows whether they apply the egress policies for them",
			Remedy: "run the daemon on all nodes instead of `poplin run --once`",
		}.WithSeverity()}
	}

	forwards := services.PublishedForwards(c)
	for i := range peers {
		peers[i].Forwards = forwards
	}
	return nil
}

// addStaticPods adds the pods of other nodes that have static addresses in the
// documents. Without gossip, no other pods are known.
func addStaticPods(c *schema.Config, peers []record.Peer) {
	for i := range peers {
		for _, p := range c.Pods {
			if p.NodeName == peers[i].Name && len(p.StaticIPs) > 0 {
				peers[i].Pods = append(peers[i].Pods, record.Pod{Namespace: p.Namespace, Name: p.Meta.Name.Name, Addresses: p.StaticIPs, Ready: true})
			}
		}
	}
}
