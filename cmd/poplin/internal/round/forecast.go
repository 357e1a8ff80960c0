package round

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Forecast returns the inputs as they will be once all live nodes follow
// in.Revision. Nodes that have failed, or that follow it already and not on
// probation, keep what they publish. before are the documents that the others follow now.
func Forecast(before *schema.Config, in Inputs) Inputs {
	c := in.Revision.Config
	if before != c {
		in.Backends = nil // other documents are planned for the end, when no peer uses a former backend
	}
	var pinned []netip.Prefix
	needsClaim := true
	for _, s := range c.Subnets {
		if s.Node != "" {
			pinned = append(pinned, s.CIDRs...)
		}
		needsClaim = needsClaim && s.Node != in.Node
	}
	members := &in.Members
	members.Owners = slices.DeleteFunc(slices.Clone(members.Owners), func(o ledger.Owner) bool {
		return !rollout.IsMember(c, o.Node) || slices.ContainsFunc(pinned, o.Prefix.Overlaps)
	})
	members.Claims = slices.Clone(members.Claims)
	for i, claim := range members.Claims {
		if slices.ContainsFunc(pinned, claim.Prefix.Overlaps) {
			members.Claims[i].Stage = ledger.Lost
		}
	}
	members.Claims = slices.DeleteFunc(members.Claims, func(claim ledger.ClaimStatus) bool {
		return (claim.Stage == ledger.Lost || !needsClaim) && !in.hasPodIn(claim.Prefix)
	})
	if c.Cluster.NodeKeys && in.Revision.Fallback == nil {
		members.Owners, members.Claims = nil, nil
	}
	if n := c.Node(in.Node); n != nil && in.NextKey != "" && n.PublicKey == in.NextKey {
		in.PublicKey = in.NextKey
	}

	for _, pod := range c.PodsOn(in.Node) {
		if in.Health != nil && hasNewProbes(before, pod) {
			in.Health = maps.Clone(in.Health)
			in.Health[pod.Meta.Name] = view.Readiness{Ready: true}
		}
	}

	forwards := services.PublishedForwards(c)
	peers := members.Peers
	members.Peers = nil
	for _, p := range peers {
		switch {
		case !rollout.IsMember(c, p.Name):
			continue
		case p.Backend.Kind == "":
			p.Info = record.Info{} // it has published nothing: the documents describe it
		case p.State == record.Alive && (p.Digest != in.Revision.Digest || p.Rollout.Phase.Applied() && in.Revision.Fallback == nil):
			p.Peer = in.forecastPeer(before, p.Peer)
			p.Forwards = forwards
		}
		members.Peers = append(members.Peers, p)
	}
	return in
}

// hasNewProbes reports whether a revision changes the probes of a pod. Their former results then say nothing, so a
// forecast takes the pod as ready, like a new one.
func hasNewProbes(before *schema.Config, pod *schema.Pod) bool {
	former := lists.Search(before.Pods, pod.Meta.Name)
	return former != nil && former != pod && !changes.Same(&former.Probes, &pod.Probes)
}

// forecastPeer returns what a live peer will publish.
func (in Inputs) forecastPeer(before *schema.Config, p record.Peer) record.Peer {
	c := in.Revision.Config
	p.MTU = in.forecastMTU(before, p)
	p.Underlay = PublishedAddresses(c, p.Name, p.Underlay)
	if n := c.Node(p.Name); n != nil && p.NextKey != "" && n.PublicKey == p.NextKey {
		p.PublicKey = p.NextKey
	} else if n != nil {
		p.PublicKey = cmp.Or(p.PublicKey, n.PublicKey)
	}
	// The peer will publish a WireGuard key if it has none yet, but which one is not
	// known. Its old routes remain in the plan.
	if b := ConfiguredBackend(c.Cluster, p.Name); schema.Backend(b.Kind) != schema.BackendWireGuard || p.PublicKey != "" {
		p.Backend = b
	}
	known := map[schema.Name]record.Pod{}
	addresses := map[schema.Name][]netip.Addr{}
	for _, pod := range p.Pods {
		name := schema.Name{Namespace: pod.Namespace, Name: pod.Name}
		known[name], addresses[name] = pod, pod.Addresses
	}
	var claims []netip.Prefix
	for _, o := range in.Members.Owners {
		if o.Node == p.Name {
			claims = append(claims, o.Prefix)
		}
	}
	addresses, _ = compile.Assign(c, p.Name, compile.OwnSubnets(c, p.Name, claims), addresses, usedAddresses(c, nil, addresses))
	p.Pods = nil
	for _, pod := range c.PodsOn(p.Name) {
		if name := pod.Meta.Name; pod.HostNetwork || len(addresses[name]) > 0 {
			published, exists := known[name]
			if !exists || published.Engine != pod.Engine {
				published = record.Pod{Namespace: name.Namespace, Name: name.Name, Ready: true}
			}

			published.Addresses = addresses[name]
			published.Ready = published.Ready || !published.Draining && hasNewProbes(before, pod)
			p.Pods = append(p.Pods, published)
		}
	}
	return p
}

// ForecastUnderlay returns the underlay addresses that this node will use under
// other documents. Addresses that differ from its current document were set with
// --underlay, so they are kept.
func ForecastUnderlay(before, after *schema.Config, node string, addresses []netip.Addr) []netip.Addr {
	usesAddressOf := func(n *schema.Node) bool {
		return n != nil && (len(n.Addresses) == 0 || slices.Contains(addresses, n.Addresses[0]))
	}
	was, will := before.Node(node), after.Node(node)
	isBinding := will != nil && (!after.Roams(node) || slices.ContainsFunc(will.Addresses, will.RelaysAt))
	if isBinding && !usesAddressOf(will) && (was == nil || usesAddressOf(was)) {
		addresses = AppendNewFamilies(slices.Clone(will.Addresses), addresses...)
	}
	return PreferFamily(addresses, after.Cluster.Overlay.UnderlayFamily)
}

// forecastMTU returns the MTU of a peer's pods. If the current documents limit
// it, the MTU of the peer's underlay is not known. Then that of this node's
// underlay is assumed.
func (in Inputs) forecastMTU(before *schema.Config, p record.Peer) int {
	if p.MTU == 0 || len(p.Underlay) == 0 {
		return p.MTU
	}
	v6, now, next := p.Underlay[0].Is6(), before.Cluster.Overlay, in.Revision.Config.Cluster.Overlay
	underlay := in.Underlay.MTU
	if now.MTU == 0 || p.MTU < now.MTU {
		underlay = p.MTU + compile.OuterHeaders(schema.Backend(p.Backend.Kind), v6)
	}
	if n := in.Revision.Config.Node(p.Name); n != nil && n.MTU > 0 {
		underlay = min(underlay, n.MTU)
	}
	return compile.PodMTU(next, underlay, v6)
}

// Lookahead gives admission the containers of a round, for documents that no round has used yet. It must not be used concurrently.
type Lookahead struct {
	// Inputs returns inputs with the containers of all nodes. They may be for another revision than next.
	Inputs func(next *schema.Config) Inputs

	// merged has the last result for each revision that was asked for while the decision was about next.
	next   *schema.Config
	merged map[*schema.Config]*mergedPods
}

type mergedPods struct {
	documents *revision.Revision
	pods      RuntimePods
}

// Containers returns those that run now, for the decision about a revision.
func (l *Lookahead) Containers(next *schema.Config) admission.Containers {
	if next != l.next {
		l.next = next
		l.merged = map[*schema.Config]*mergedPods{}
	}

	in := l.Inputs(next)
	out := admission.Containers{AddTo: func(documents *schema.Config) *schema.Config { return l.merge(documents, in) }}
	for _, c := range in.Containers {
		out.HostPorts = append(out.HostPorts, c.HostPorts...)
	}
	return out
}

func (l *Lookahead) merge(documents *schema.Config, in Inputs) *schema.Config {
	m := l.merged[documents]
	if m == nil {
		m = &mergedPods{documents: &revision.Revision{Config: documents}}
		l.merged[documents] = m
	}

	in.Revision = m.documents
	in.Containers = RestoreLabels(in.Containers, documents)
	return m.pods.AddTo(m.documents, in).Config
}
