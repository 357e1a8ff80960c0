package discovery

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/lists"
)

// nodeTable has the names of the pods of one node. Each node has its own, because one table for 100,000 pods
// took 90 ms to build after each change; see BenchmarkRoundAfterContainer in package daemon.
type nodeTable struct {
	pods     []record.Pod
	underlay []netip.Addr // for pods in the host's network
	*Table
}

// isFor reports whether the pods of a node certainly have the names in the table.
func (n nodeTable) isFor(pods []record.Pod, underlay []netip.Addr) bool {
	isShared := lists.Same(pods, n.pods) // gossip replaces a list that changes
	sameName := func(a, b record.Pod) bool {
		return a.Namespace == b.Namespace && slices.Equal(a.Addresses, b.Addresses)
	}

	return n.Table != nil && slices.Equal(underlay, n.underlay) && (isShared || slices.EqualFunc(pods, n.pods, sameName))
}

// updatePods sets the names of pods. It reuses those of the nodes that have not changed, and reports whether any has.
func (t *Table) updatePods(in Input) (changed bool) {
	last := t.nodes
	t.nodes = make(map[string]nodeTable, len(in.View.Peers)+1)

	update := func(node string, pods []record.Pod, underlay []netip.Addr) {
		part := last[node].Table
		if !last[node].isFor(pods, underlay) {
			part = &Table{domain: t.domain, apex: t.apex, names: map[string][]entry{"pod." + t.domain: nil}, children: map[string]int{}}
			part.addPods(pods, underlay)
			changed = true
		}
		t.nodes[node] = nodeTable{pods, underlay, part}
	}

	update("", in.View.Self.Pods, in.Underlay)
	for i := range in.View.Peers {
		p := &in.View.Peers[i]
		update(p.Name, p.Pods, p.HostAddresses())
	}
	return changed || len(last) != len(t.nodes)
}

// find returns the records of a name in lower case, and whether the name exists.
func (t *Table) find(name string) (list []entry, exists bool) {
	if list, exists = t.names[name]; exists || !strings.HasSuffix(name, ".pod."+t.domain) {
		return list, exists
	}

	for _, n := range t.nodes {
		if list, exists = n.names[name]; exists {
			return list[:min(len(list), 1)], true // the name spells its only address
		}
	}
	return nil, false
}
