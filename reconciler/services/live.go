package services

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// live is the current state of the nodes and their pods.
type live struct {
	self  string // this node
	nodes map[string]*node
}

// node is the state of one node: first what the documents say, then what it announces.
type node struct {
	zone              string
	drain             bool
	documentAddresses []netip.Addr // underlay; used if announcedAddresses is empty

	announcedAddresses []netip.Addr // underlay
	subnets            []netip.Prefix
	broken, paused     bool // see view.Self
	failed             bool
	leaving            bool // see record.Info
	fault              record.Fault
	announcesHostPods  bool // it announces pods in the host's network, too
	hasRecord          bool // it is a peer, and has published a revision
	forwards           record.ForwardSet
	pods               []record.Pod // sorted by namespace and name
}

// get returns the state of a node, which is empty if the node is unknown.
func (l *live) get(name string) *node {
	if n := l.nodes[name]; n != nil {
		return n
	}
	return &node{}
}

// getOrCreate returns the state of a node for changing it.
func (l *live) getOrCreate(name string) *node {
	n := l.nodes[name]
	if n == nil {
		n = &node{}
		l.nodes[name] = n
	}
	return n
}

// setAnnounced records what a node announces about itself. It reports whether that
// affects all endpoints on the node.
func (n *node) setAnnounced(p record.Peer) bool {
	failed := p.State == record.Failed
	hasRecord := p.Digest != ""
	if slices.Equal(n.announcedAddresses, p.HostAddresses()) && slices.Equal(n.subnets, p.Subnets) &&
		n.failed == failed && n.leaving == p.Leaving && n.announcesHostPods == p.HasHostPods &&
		n.hasRecord == hasRecord && n.fault == p.Fault && n.forwards == p.Forwards {
		return false
	}
	n.leaving = p.Leaving
	n.fault = p.Fault
	n.hasRecord = hasRecord
	n.forwards = p.Forwards
	n.announcedAddresses, n.subnets, n.failed, n.announcesHostPods = p.HostAddresses(), p.Subnets, failed, p.HasHostPods
	return true
}

// affect returns an endpoint of the node with the consequences of the node's state.
func (n *node) affect(c candidate, behindOverlay bool) candidate {
	isCutOff := n.broken && behindOverlay
	hasFault := n.fault == record.FaultConntrack || (n.fault != "" && behindOverlay)

	c.avoided = c.stopping || n.leaving || isCutOff || hasFault
	c.lost = (n.failed || isCutOff) && !n.paused
	c.leaving = n.leaving && !c.terminating
	c.terminating = c.terminating || n.leaving

	wasServing := c.ready && !c.terminating || c.isDraining()
	c.paused = n.paused && wasServing && (n.failed || c.avoided)

	if n.failed {
		c.ready, c.serving = false, false
	}
	return c
}

// isBehindOverlay reports whether other nodes need the overlay to reach an endpoint on the node.
func (n *node) isBehindOverlay(c candidate) bool { return view.Owns(n.subnets, c.target.Addr()) }

// setPods records the pods of a node. It calls changed for each pod that was added or
// removed, or has another readiness or other addresses.
func (n *node) setPods(pods []record.Pod, changed func(schema.Name)) {
	if lists.Same(n.pods, pods) {
		return
	}
	if !slices.IsSortedFunc(pods, record.ComparePods) {
		pods = slices.Clone(pods)
		slices.SortFunc(pods, record.ComparePods)
	}
	old := n.pods
	for _, p := range pods {
		for len(old) > 0 && record.ComparePods(old[0], p) < 0 {
			changed(podName(old[0]))
			old = old[1:]
		}
		if len(old) == 0 || record.ComparePods(old[0], p) != 0 {
			changed(podName(p))
			continue
		}
		if old[0].Ready != p.Ready || old[0].Draining != p.Draining || !slices.Equal(old[0].Addresses, p.Addresses) {
			changed(podName(p))
		}
		old = old[1:]
	}
	for _, p := range old {
		changed(podName(p))
	}
	n.pods = pods
}

func podName(p record.Pod) schema.Name { return schema.Name{Namespace: p.Namespace, Name: p.Name} }

// podAddress returns the address of a pod in one family, and whether the pod is ready or draining.
// The documents place the pod on n. Addresses outside the node's subnets are ignored,
// because packets to them do not arrive. A pod in the host's network has the address
// of its node. Such a pod is ready on a node that announces none, as an external node
// never does. The result does not depend on whether the node has failed.
func (n *node) podAddress(p *schema.Pod, family schema.Family) (_ netip.Addr, ready, draining bool) {
	var known record.Pod
	wanted := record.Pod{Namespace: p.Namespace, Name: p.Meta.Name.Name}
	i, found := slices.BinarySearchFunc(n.pods, wanted, record.ComparePods)
	if found {
		known = n.pods[i]
	}
	addresses, ready := known.Addresses, known.Ready || known.Draining
	if p.HostNetwork {
		addresses, ready = n.announcedAddresses, ready || !found && !n.announcesHostPods
		if len(addresses) == 0 {
			addresses = n.documentAddresses
		}
	}
	for _, a := range addresses {
		if schema.FamilyOf(a) == family && (p.HostNetwork || view.Owns(n.subnets, a)) {
			return a, ready, known.Draining
		}
	}
	return netip.Addr{}, false, false
}
