package listing

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// unreadyOnPeer is the reason for a pod of which its node has told no more.
const unreadyOnPeer = "its node reports that it is not ready"

// AddReasons replaces the general reason for pods of other nodes. read is called only if the list has such a pod.
func AddReasons(list []api.ClusterPod, read func() services.Reasons) {
	reasons := sync.OnceValue(read)
	for i, p := range list {
		if p.Reason == unreadyOnPeer {
			list[i].Reason = cmp.Or(reasons()[schema.Name{Namespace: p.Namespace, Name: p.Name}], p.Reason)
		}
	}
}

// Pods returns a page of the pods of all nodes. ownLabels has all labels of this node's containers.
func Pods(snap round.Snapshot, ownLabels map[schema.Name]map[string]string, q api.ListQuery) (api.Pods, error) {
	selector, err := ParseSelector(q.Selector)
	if err != nil {
		return api.Pods{}, err
	}

	out := api.Pods{APIVersion: api.APIVersion, Kind: "Pods", Node: snap.Inputs.Node, Pods: []api.ClusterPod{}}
	if snap.Inputs.Revision == nil {
		out.Incomplete = []string{"this node is not configured yet"}
		return out, nil
	}

	l := &podList{
		config: snap.Inputs.Revision.Config, query: q, selector: newMatcher(selector), words: parseSearch(q.Search),
		undecided: map[string]bool{},
	}
	l.addOwn(snap, ownLabels)
	l.addPeers(snap)

	slices.SortFunc(l.found, func(a, b *pod) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name), strings.Compare(a.Node, b.Node))
	})
	for _, p := range pageOf(l.found, q) {
		if p.place != (schema.Place{}) {
			p.Origin = p.place.String()
		}
		out.Pods = append(out.Pods, p.ClusterPod)
	}

	out.Total, out.Incomplete = len(l.found), l.incomplete(snap)
	return out, nil
}

// pod is a row of the list.
type pod struct {
	api.ClusterPod
	place schema.Place
	known labels
}

// podList collects the pods that match a query.
type podList struct {
	config   *schema.Config
	query    api.ListQuery
	selector matcher
	words    []word

	found     []*pod
	undecided map[string]bool // the nodes with pods that the selector may match
	silent    []string        // the nodes that have published nothing
}

func (l *podList) includes(node string) bool { return l.query.Node == "" || l.query.Node == node }

func (l *podList) add(p pod) {
	if l.query.Namespace != "" && p.Namespace != l.query.Namespace {
		return
	}

	p.known.node = p.Node
	if value, isSet := p.Labels[schema.NodeLabel]; isSet && value != p.Node {
		p.Labels = maps.Clone(p.Labels)
		delete(p.Labels, schema.NodeLabel)
	}

	v := l.selector.judge(p.known)
	switch {
	case v == fails || !p.hasWords(l.words):
	case v == undecided:
		l.undecided[p.Node] = true
	default:
		l.found = append(l.found, new(p))
	}
}

// documented returns what a document says about a pod.
func documented(d *schema.Pod) pod {
	return pod{
		ClusterPod: api.ClusterPod{
			Namespace: d.Namespace, Name: d.Meta.Name.Name, Node: d.NodeName, HostNetwork: d.HostNetwork, Engine: d.Engine, Labels: d.Labels,
			IsClient: d.IsClient(),
		},
		place: d.Place, known: labels{clear: d.Labels, complete: true},
	}
}

// addOwn adds the pods of this node. The revision has its containers as documents.
func (l *podList) addOwn(snap round.Snapshot, ownLabels map[schema.Name]map[string]string) {
	if !l.includes(snap.Inputs.Node) {
		return
	}

	states := map[schema.Name]api.Pod{}
	for _, p := range round.LocalPods(snap) {
		states[schema.Name{Namespace: p.Namespace, Name: p.Name}] = p
	}

	for _, d := range l.config.PodsOn(snap.Inputs.Node) {
		p := documented(d)
		p.Reason = "has no address yet"
		if s, found := states[d.Meta.Name]; found {
			p.Addresses, p.Ready, p.Reason = s.Addresses, s.Ready, s.Reason
		}

		if d.Engine != "" {
			all, found := ownLabels[d.Meta.Name]
			if found { // otherwise it has ended since the round
				p.known.clear = all
			}
			p.Labels, p.known.complete = shownLabels(d.Labels), !d.LabelsPending
		}
		l.add(p)
	}
}

// addPeers adds the pods of all other nodes, also of those that only a Pod document names.
func (l *podList) addPeers(snap round.Snapshot) {
	peers := map[string]record.Peer{}
	for name := range l.config.PodsByNode {
		peers[name] = record.Peer{Name: name}
	}
	for _, peer := range round.MergePeers(l.config, snap.Inputs.Node, snap.Inputs.Members) {
		peers[peer.Name] = peer
	}
	delete(peers, snap.Inputs.Node)

	for _, name := range slices.Sorted(maps.Keys(peers)) {
		if !l.includes(name) {
			continue
		}

		member := snap.Inputs.Members.Peer(name)
		n := remoteNode{Peer: peers[name], external: round.IsExternal(l.config, name), hasPublished: member != nil && member.ID != ""}
		if !n.hasPublished && !n.external {
			l.silent = append(l.silent, name)
		}
		l.addRemote(n)
	}
}

// remoteNode is another node.
type remoteNode struct {
	record.Peer
	external, hasPublished bool
}

// addRemote adds the pods that the documents place on a node, and those that it publishes.
func (l *podList) addRemote(n remoteNode) {
	hasDocument := make([]bool, len(n.Pods))
	for _, d := range l.config.PodsOn(n.Name) {
		if d.Engine != "" {
			continue // gossip is newer than the revision's copy of a container
		}

		var published *record.Pod
		wanted := record.Pod{Namespace: d.Namespace, Name: d.Meta.Name.Name}
		if i, found := slices.BinarySearchFunc(n.Pods, wanted, record.ComparePods); found {
			published, hasDocument[i] = &n.Pods[i], true
		}
		l.add(n.withState(documented(d), published))
	}

	// The others are containers, or pods of a revision that this node does not have.
	for i, published := range n.Pods {
		if hasDocument[i] {
			continue
		}

		p := pod{
			ClusterPod: api.ClusterPod{
				Namespace: published.Namespace, Name: published.Name, Node: n.Name, HostNetwork: len(published.Addresses) == 0,
				Engine: published.Engine, Labels: shownLabels(published.Labels),
			},
			known: labels{clear: published.Labels, digests: published.Digests, complete: published.Digests.Complete()},
		}
		l.add(n.withState(p, &n.Pods[i]))
	}
}

// withState adds the addresses and the readiness of a pod. published may be nil.
func (n remoteNode) withState(p pod, published *record.Pod) pod {
	if p.HostNetwork {
		p.Addresses = n.HostAddresses()
	} else if published != nil {
		p.Addresses = published.Addresses
	}

	p.Reason = n.whyUnready(p, published)
	p.Ready = p.Reason == ""
	return p
}

// whyUnready returns why a pod is no ready endpoint, or "". It follows package services.
func (n remoteNode) whyUnready(p pod, published *record.Pod) string {
	switch {
	case n.State == record.Failed && n.hasPublished:
		return "its node has failed"
	case published == nil && p.HostNetwork && n.State == record.Alive && !n.HasHostPods:
		return "" // external nodes publish no such pods, and neither do those that are starting
	case n.external:
		return "its node does not run poplin"
	case !n.hasPublished:
		return "its node has published nothing"
	case published == nil:
		return "its node has not published it"
	case !published.Ready:
		return unreadyOnPeer
	}

	for _, a := range p.Addresses {
		if !p.HostNetwork && !view.Owns(n.Subnets, a) {
			return a.String() + " is in no subnet of its node"
		}
	}
	return ""
}

// shownLabels returns the labels of a container without those whose value its node keeps private.
func shownLabels(published map[string]string) map[string]string {
	isPrivate := func(_, value string) bool { return value == policy.OtherValue }
	for key, value := range published {
		if isPrivate(key, value) {
			out := maps.Clone(published)
			maps.DeleteFunc(out, isPrivate)
			return out
		}
	}
	return published
}

// incomplete returns the reasons why pods may be missing.
func (l *podList) incomplete(snap round.Snapshot) []string {
	var out []string
	if !snap.Inputs.Members.Joined && l.query.Node != snap.Inputs.Node {
		out = append(out, "this node has not joined gossip yet")
	} else if len(l.silent) > 0 && len(l.config.Cluster.RuntimePods) > 0 {
		out = append(out, "nothing is known about containers on "+record.JoinNames(l.silent))
	}

	if len(l.undecided) > 0 {
		nodes := slices.Sorted(maps.Keys(l.undecided))
		out = append(out, "the selector needs labels that are not known for some pods on "+record.JoinNames(nodes))
	}
	return out
}

// word is a word of a search.
type word struct {
	lower string
	// label is set for KEY=VALUE. It finds the labels of containers that are not shown, but only as a whole.
	label matcher
}

func parseSearch(text string) []word {
	var out []word
	for field := range strings.FieldsSeq(text) {
		w := word{lower: strings.ToLower(field)}
		if key, value, found := strings.Cut(field, "="); found && value != policy.OtherValue {
			w.label = newMatcher(schema.LabelSelector{{Key: key, Operator: schema.LabelIn, Values: []string{value}}})
		}
		out = append(out, w)
	}
	return out
}

func (p pod) hasWords(words []word) bool {
	if len(words) == 0 {
		return true
	}

	text := searchText([]string{p.Namespace + "/" + p.Name, p.Node}, p.Addresses, p.Labels)
	return !slices.ContainsFunc(words, func(w word) bool {
		return !strings.Contains(text, w.lower) && (w.label == nil || w.label.judge(p.known) != matches)
	})
}
