package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// planNotes says what a plan does not include.
func planNotes(current *revision.Revision, in round.Inputs, result round.Result) []string {
	var late, withoutKey []string
	for _, p := range in.Members.Peers {
		if p.External || p.State != record.Alive || p.Digest == in.Revision.Digest {
			continue
		}
		late = append(late, p.Name)
		if p.PublicKey == "" {
			withoutKey = append(withoutKey, p.Name)
		}
	}
	var notes []string
	if len(late) > 0 && current.Digest == in.Revision.Digest {
		notes = append(notes, "nodes that do not follow this revision yet: "+countAndName(late))
	}
	if len(withoutKey) > 0 && in.Revision.Config.Cluster.Overlay.Backend == schema.BackendWireGuard {
		notes = append(notes, "nodes without a WireGuard key yet, whose new routes are not shown: "+countAndName(withoutKey))
	}
	if !slices.Equal(current.Config.Cluster.PodCIDRs, in.Revision.Config.Cluster.PodCIDRs) {
		notes = append(notes, "the plan does not have the subnets that nodes will claim in the new pod ranges")
	}
	if in.Revision.Fallback != nil {
		notes = append(notes, "the revision is on probation, so the plan does not have its changes of pods, subnets and resolv.conf")
	}
	if result.WithoutTunnel {
		notes = append(notes, "the daemon is not running, so changes to the tunnel are not shown")
	}
	return notes
}

// unknownOfPeers says what a change needs to know about other nodes that they do not publish. in has what
// they publish now, and result what the plan expects of them.
func unknownOfPeers(current *revision.Revision, in round.Inputs, result round.Result) []string {
	c := in.Revision.Config
	var guessed, unlabelled, smallMTU []string
	hasLatePeers := false

	for _, p := range in.Members.Peers {
		expected := result.View.Peer(p.Name)
		if p.External || p.State != record.Alive || p.Digest == in.Revision.Digest && !p.Rollout.Phase.Applied() || expected == nil {
			continue
		}

		hasLatePeers = true
		guessed = append(guessed, guessedAddresses(c, p.Pods, expected)...)
		if p.Digest != current.Digest && expected.MTU < c.Cluster.Overlay.MTU { // its link may limit it, or its documents
			smallMTU = append(smallMTU, p.Name)
		}
		for _, pod := range p.Pods {
			if pod.Engine != "" && !pod.Digests.Complete() {
				unlabelled = append(unlabelled, pod.Namespace+"/"+pod.Name)
			}
		}
	}

	var notes []string
	if len(guessed) > 0 {
		notes = append(notes, "pods whose nodes will select their addresses, which may differ from the plan: "+countAndName(guessed))
	}
	if len(unlabelled) > 0 {
		notes = append(notes, "containers whose nodes do not publish all labels, so that new selectors may differ: "+countAndName(unlabelled))
	}

	if len(smallMTU) > 0 {
		notes = append(notes, "nodes with a revision that this one does not know, whose MTU may differ: "+countAndName(smallMTU))
	}
	if joining := joiningNodes(current.Config, in); len(joining) > 0 {
		notes = append(notes, "new nodes, whose pods are not shown until they join: "+countAndName(joining))
	}

	for _, engine := range c.Cluster.RuntimePods {
		if hasLatePeers && !slices.Contains(current.Config.Cluster.RuntimePods, engine) {
			notes = append(notes, "containers of "+engine+" that already run on other nodes are not shown")
		}
	}
	return notes
}

// joiningNodes returns the other nodes that a revision adds, and that will run Poplin.
func joiningNodes(current *schema.Config, in round.Inputs) []string {
	if len(current.Nodes) == 0 { // the node has no revision, or the cluster admits every host already
		return nil
	}

	return slices.DeleteFunc(changes.Nodes(current, in.Revision.Config).Added, func(name string) bool {
		return name == in.Node || round.IsExternal(in.Revision.Config, name)
	})
}

// guessedAddresses returns the pods to which a peer will give new addresses. Its choice depends on the
// addresses that it has used before.
func guessedAddresses(c *schema.Config, published []record.Pod, expected *record.Peer) []string {
	have := map[schema.Name][]netip.Addr{}
	var out []string
	for _, pod := range published {
		have[schema.Name{Namespace: pod.Namespace, Name: pod.Name}] = pod.Addresses

		// Poplin renumbers the containers that it has connected, if their subnet goes.
		isAttached := pod.Engine != schema.Docker && slices.Contains(c.Cluster.RuntimePods, pod.Engine)
		if isAttached && slices.ContainsFunc(pod.Addresses, func(a netip.Addr) bool { return !view.Owns(expected.Subnets, a) }) {
			out = append(out, pod.Namespace+"/"+pod.Name)
		}
	}

	isAutomatic := map[schema.Name]bool{}
	for _, pod := range c.PodsOn(expected.Name) {
		isAutomatic[pod.Meta.Name] = len(pod.StaticIPs) == 0
	}
	for _, pod := range expected.Pods {
		if name := (schema.Name{Namespace: pod.Namespace, Name: pod.Name}); isAutomatic[name] && !slices.Equal(have[name], pod.Addresses) {
			out = append(out, name.String())
		}
	}
	return out
}

// countAndName returns the number of names, with the first ones.
func countAndName(names []string) string {
	const shown = 5
	return fmt.Sprintf("%d (%s)", len(names), strings.Join(names[:min(len(names), shown)], ", "))
}
