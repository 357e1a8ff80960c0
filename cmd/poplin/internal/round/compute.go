// Package round computes a round: a node's desired state from documents, gossip and the properties of the host.
// The daemon and all plans use it. It is pure.
//
//	inputs.go      all that the desired state follows from
//	container.go   a container of this node
//	runtime.go     containers as pods
//	compute.go     the desired state, with this node's addresses and peers
//	forecast.go    the inputs as they will be with another revision
//	snapshot.go    what a round leaves for the other parts of the daemon; entries.go and listing/ put that into the API's types
//	questions/     what a part asks the other nodes between rounds
package round

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Result is a desired state with the data and problems found on the way.
type Result struct {
	compile.Result
	View         view.View
	Host         compile.Host
	PodAddresses map[schema.Name][]netip.Addr
	// AddressHistory is that of the inputs, with PodAddresses.
	AddressHistory AddressHistory
	// Released is that of the inputs, with the addresses that this result frees.
	Released []netip.Addr
	PodsUp   map[string]bool // network namespaces of pods that are up
	Problems []record.Problem
	// Complete says that deletions are safe: gossip has been joined, and this
	// node has a subnet and no claim that is still proposed.
	Complete bool
	// Waiting says what the node waits for, or is "".
	Waiting string
	// WithoutTunnel says that State omits what only a running daemon applies.
	WithoutTunnel bool
}

// Compute returns the desired state for inputs. It is pure except for the
// compiler's cache.
func Compute(in Inputs, compiler *compile.Compiler) Result {
	c := in.Revision.Config
	owned, lost, unsettled := classifySubnets(in)
	subnets := compile.OwnSubnets(c, in.Node, slices.Concat(owned, lost))
	before, history := in.AddressHistory.restore(c.PodsOn(in.Node), subnets, in.PodAddresses)
	used := usedAddresses(c, in.Released, in.PodAddresses)
	assigned, problems := compile.Assign(c, in.Node, subnets, before, used)
	if in.NoNewAddresses {
		keepSavedAddresses(assigned, c.PodsOn(in.Node), in.PodAddresses)
	}
	result := Result{PodAddresses: assigned, Problems: problems, PodsUp: podsUp(in)}
	result.Released = released(used, assigned)
	result.AddressHistory = history.record(c.PodsOn(in.Node), before, assigned)
	result.View = view.View{
		Self: view.Self{
			Name: in.Node, Subnets: owned, Lost: lost, Pods: ownPods(in, result),
			Former: formerBackends(in), FormerDNS: formerDNSAddresses(in),
			Relayed: relayedPeers(in), Pools: ownPools(in), Conditions: in.Conditions,
		},
		Peers: mergePeers(c, in.Node, in.Members, in.NodeNames),
	}
	result.View.Self.Unserved = ownUnserved(in)
	if !in.Gossip {
		addStaticPods(c, result.View.Peers)
		result.Problems = append(result.Problems, assumeForwards(in, result.View.Peers)...)
	}
	result.Host = in.Host
	result.Host.PodAddresses = assigned
	result.Result = compiler.Compile(compile.Input{
		Config: c, View: result.View, Host: result.Host, Revision: in.Revision.ID, Observed: in.Observed,
		NoGossipYet: in.Gossip && !in.Members.Joined, Confirmed: confirmedCluster(in),
		DockerDrops: in.DockerDrops, DockerPorts: in.DockerPorts, HasIPv6: in.HasIPv6,
	})
	result.State = withKeptFiles(result.State, in.Observed, in.KeptFiles)
	if in.NoDaemon {
		whole := result.State
		result.State = whole.Only(func(o reconciler.Object) bool { return !onlyDaemonApplies(o) })
		result.WithoutTunnel = result.State.Len() < whole.Len()
	}
	result.Problems = append(result.Problems, result.Result.Problems...)
	result.Complete = (in.Members.Joined || !in.Gossip) && !unsettled && len(subnets) > 0
	switch {
	case in.Members.Waiting != "" && in.Gossip:
		result.Waiting = in.Members.Waiting
	case len(subnets) == 0 && in.Gossip:
		result.Waiting = "a subnet: none is pinned to this node and none is claimed yet"
	case len(subnets) == 0:
		result.Waiting = "a subnet: none is pinned to this node"
	}
	return result
}

// keepSavedAddresses gives pods with a document the addresses that are saved, or none. Containers keep theirs:
// no container outlives a boot, and Docker chooses the addresses of its own.
func keepSavedAddresses(assigned map[schema.Name][]netip.Addr, pods []*schema.Pod, saved map[schema.Name][]netip.Addr) {
	ofContainers := map[netip.Addr]bool{}
	for _, p := range pods {
		for _, a := range assigned[p.Meta.Name] {
			ofContainers[a] = ofContainers[a] || p.Engine != ""
		}
	}

	for _, p := range pods {
		name := p.Meta.Name
		if _, isAssigned := assigned[name]; !isAssigned || p.Engine != "" {
			continue
		}

		assigned[name] = saved[name]
		if len(saved[name]) == 0 || slices.ContainsFunc(saved[name], func(a netip.Addr) bool { return ofContainers[a] }) {
			delete(assigned, name)
		}
	}
}

// ComputeNext returns the desired state of the round after first. Pods become
// endpoints only once they are up, so a plan needs this round to show them as
// endpoints.
func ComputeNext(in Inputs, first Result, compiler *compile.Compiler) Result {
	in.PodsUp = podsUp(in)
	for _, p := range first.View.Self.Pods {
		in.PodsUp[object.NamespaceName(p.Namespace, p.Name)] = true
		name := schema.Name{Namespace: p.Namespace, Name: p.Name}
		if _, seen := in.Health[name]; !seen && in.Health != nil {
			in.Health = maps.Clone(in.Health)
			in.Health[name] = view.Readiness{Ready: true}
		}
	}
	return Compute(in, compiler)
}

// formerBackends returns the backends that peers may still use besides the
// current one.
func formerBackends(in Inputs) []record.Backend {
	own := ConfiguredBackend(in.Revision.Config.Cluster, in.Node)
	return slices.DeleteFunc(slices.Clone(in.Backends), func(b record.Backend) bool { return b == own })
}

// confirmedCluster returns the confirmed Cluster while the revision is on probation, or nil.
func confirmedCluster(in Inputs) *schema.Cluster {
	if in.Revision.Fallback == nil {
		return nil
	}
	return in.Revision.Fallback.Cluster
}

// formerDNSAddresses returns the addresses of the DNS server that pods may still
// use besides the current ones. It omits addresses in the pod ranges, because
// pods may have them now.
func formerDNSAddresses(in Inputs) []netip.Addr {
	c := in.Revision.Config.Cluster
	podRanges := cmp.Or(confirmedCluster(in), c).PodCIDRs
	return slices.DeleteFunc(slices.Clone(in.DNSAddresses), func(a netip.Addr) bool {
		return slices.Contains(c.DNS.Addresses, a) || view.Owns(podRanges, a)
	})
}

// classifySubnets returns the subnets whose addresses this node uses. owned has the
// pinned subnets and the confirmed claims. lost has claims that were lost, and
// claims that are proposed again while pods use their addresses. unsettled says
// that a claim is still proposed. That of a removed node does not count, because no peer will confirm it.
func classifySubnets(in Inputs) (owned, lost []netip.Prefix, unsettled bool) {
	for _, s := range in.Revision.Config.Subnets {
		if s.Node == in.Node {
			owned = append(owned, s.CIDRs...)
		}
	}
	for _, c := range in.Members.Claims {
		unsettled = unsettled || c.Stage == ledger.Proposed && rollout.IsMember(in.Revision.Config, in.Node)
		switch {
		case slices.Contains(owned, c.Prefix): // it is pinned, too
		case c.Stage == ledger.Confirmed:
			owned = append(owned, c.Prefix)
		case c.Stage == ledger.Lost || in.hasPodIn(c.Prefix):
			lost = append(lost, c.Prefix)
		}
	}
	return owned, lost, unsettled
}

// podsUp returns the network namespaces of pods whose interface is up now, or
// was up after the last round.
func podsUp(in Inputs) map[string]bool {
	out := maps.Clone(in.PodsUp)
	if out == nil {
		out = map[string]bool{}
	}
	links := in.Links
	if links.Len() == 0 {
		links = in.Observed
	}
	for _, c := range in.Containers {
		if c.Engine == schema.Docker { // the others have links like all pods
			out[c.NetnsName()] = true
		}
	}
	for g := range links.Groups() {
		if g.Objects[0].Kind() >= reconciler.KindTable {
			continue // objects of nftables are no links, and there are many
		}
		for _, o := range g.Objects {
			if l, ok := o.(object.Link); ok && l.Netns != "" && !l.Down {
				out[l.Netns] = true
			}
		}
	}
	maps.DeleteFunc(out, func(netns string, _ bool) bool { return in.PodsFailed[netns] })
	return out
}

// ownPods returns this node's pods that have an address or use the host network.
// A pod is ready if its interface is up and its probes succeed. A client has neither, and is always ready.
func ownPods(in Inputs, result Result) []record.Pod {
	var out []record.Pod
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		pod := record.Pod{Namespace: p.Namespace, Name: p.Meta.Name.Name, Ready: in.Health == nil || in.Health[p.Meta.Name].Ready}
		if p.Engine != "" {
			pod.Engine, pod.Labels = p.Engine, p.Labels
			pod.Digests = in.container(p.Meta.Name).Digests
			pod.Ready = pod.Ready && in.EngineHealth(p.Meta.Name) == ""
		}
		if !p.HostNetwork {
			pod.Addresses = in.UsableAddresses(in.Revision.Config.Cluster.Overlay, result.PodAddresses[p.Meta.Name])
			pod.Ready = pod.Ready && result.PodsUp[NetnsName(p)] || p.IsClient()
			if len(pod.Addresses) == 0 {
				continue
			}
		}
		pod.Draining = pod.Ready && slices.Contains(in.Draining, p.Meta.Name)
		out = append(out, pod)
	}
	return out
}

// PublishedPods returns those of this node's pods that other nodes may know. With policies, these would take
// a container whose labels are pending for one without labels.
func PublishedPods(in Inputs, own []record.Pod) []record.Pod {
	if len(in.Draining) > 0 {
		own = slices.Clone(own)
		for i, p := range own {
			own[i].Ready = p.Ready && !p.Draining // see record.Pod
		}
	}

	if !compile.Isolates(in.Revision.Config) {
		return own
	}

	pending := map[schema.Name]bool{}
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		if p.LabelsPending {
			pending[p.Meta.Name] = true
		}
	}
	if len(pending) == 0 {
		return own
	}

	isPending := func(p record.Pod) bool { return pending[schema.Name{Namespace: p.Namespace, Name: p.Name}] }
	return slices.DeleteFunc(slices.Clone(own), isPending)
}

// SameAddresses reports whether two assignments are equal.
func SameAddresses(a, b map[schema.Name][]netip.Addr) bool {
	return maps.EqualFunc(a, b, slices.Equal[[]netip.Addr])
}

// onlyDaemonApplies reports whether only a running daemon applies an object.
func onlyDaemonApplies(o reconciler.Object) bool {
	switch o.Kind() {
	case reconciler.KindTunnel, reconciler.KindTunnelPeer, reconciler.KindWireGuard, reconciler.KindWireGuardPeer:
		return true
	}
	return false
}
