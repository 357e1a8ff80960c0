package round

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
)

// nodeChange has the pods that the containers of a node stood for, and stand for now.
type nodeChange struct {
	node          string
	before, after []*schema.Pod
}

// rebuild merges the pods of all nodes into a revision.
func (r *RuntimePods) rebuild(next *revision.Revision) {
	pods := slices.Clone(r.own)
	for _, name := range slices.Sorted(maps.Keys(r.peers)) {
		pods = append(pods, r.peers[name].pods...)
	}
	if next.Config.Cluster.NodeKeys {
		// Both node-1 and a node named 1 may publish web-node-1. The longer name has the better right to it.
		slices.SortStableFunc(pods, func(a, b *schema.Pod) int { return len(b.NodeName) - len(a.NodeName) })
	}
	slices.SortStableFunc(pods, schema.ComparePods)

	all := len(pods)
	pods = slices.CompactFunc(pods, func(a, b *schema.Pod) bool { return a.Meta.Name == b.Meta.Name })
	r.before, r.after, r.shadowed = next, next, len(pods) < all
	if len(pods) == 0 {
		return
	}

	pods = slices.SortedFunc(slices.Values(slices.Concat(next.Config.Pods, pods)), schema.ComparePods)
	r.setPods(pods, rollout.PodsByNode(pods))
}

// patch applies changes to the last result. It returns false if that needs rebuild: when two containers have the same name,
// and for the first and the last container. With 100,000 containers, rebuild takes 100 ms; see
// BenchmarkRoundAfterContainer in package daemon.
func (r *RuntimePods) patch(changes []nodeChange) bool {
	if r.after == r.before || r.shadowed {
		return false
	}

	c := r.after.Config
	byNode := maps.Clone(c.PodsByNode)
	var removed, added []*schema.Pod
	for _, change := range changes {
		left, came := without(change.before, change.after), without(change.after, change.before)
		removed, added = append(removed, left...), append(added, came...)

		byNode[change.node], _ = replacePods(byNode[change.node], left, came)
		if len(byNode[change.node]) == 0 {
			delete(byNode, change.node)
		}
	}

	pods, distinct := replacePods(c.Pods, removed, added)
	if !distinct || len(pods) == len(r.before.Config.Pods) {
		return false
	}

	r.setPods(pods, byNode)
	return true
}

// setPods makes the result a copy of the revision with other pods.
func (r *RuntimePods) setPods(pods []*schema.Pod, byNode map[string][]*schema.Pod) {
	r.after = new(*r.before)
	r.after.Config = new(*r.before.Config)
	r.after.Config.Pods = pods
	r.after.Config.PodsByNode = byNode
}

// without returns the pods that are not among the others, by their pointers.
func without(pods, others []*schema.Pod) []*schema.Pod {
	isOther := make(map[*schema.Pod]bool, len(others))
	for _, p := range others {
		isOther[p] = true
	}
	return slices.DeleteFunc(slices.Clone(pods), func(p *schema.Pod) bool { return isOther[p] })
}

// replacePods returns a copy of a sorted list without some pods and with others, and whether all names are distinct.
// It reads only the few pods that a binary search meets.
func replacePods(sorted, removed, added []*schema.Pod) (out []*schema.Pod, distinct bool) {
	// The sort is stable, so a pod is removed before its successor of the same name is added.
	edits := slices.SortedStableFunc(slices.Values(slices.Concat(removed, added)), schema.ComparePods)
	isAdded := make(map[*schema.Pod]bool, len(added))
	for _, p := range added {
		isAdded[p] = true
	}

	out = make([]*schema.Pod, 0, len(sorted)+len(added))
	for _, p := range edits {
		i, found := slices.BinarySearchFunc(sorted, p, schema.ComparePods)
		out, sorted = append(out, sorted[:i]...), sorted[i:]

		switch {
		case !isAdded[p] && found:
			sorted = sorted[1:]
		case found, len(out) > 0 && schema.ComparePods(out[len(out)-1], p) == 0:
			return nil, false
		case isAdded[p]:
			out = append(out, p)
		}
	}
	return append(out, sorted...), true
}
