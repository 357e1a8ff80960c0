package rules

import (
	"cmp"
	"math"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// podsWith returns the pods of a namespace that have some labels.
func (w *world) podsWith(namespace string, labels map[string]string) []*schema.Pod {
	return lists.Filter(w.config.Pods, func(p *schema.Pod) bool { return p.Namespace == namespace && p.HasLabels(labels) })
}

// clientsFor returns everybody who exists: pods, nodes, and one address for each piece of the outside that the documents
// and the Expectation tell apart. A pod in the host's network is no client of its own, because it has its node's address.
func (w *world) clientsFor(e *schema.Expectation) []reach.Client {
	var cuts []netip.Prefix
	for _, entry := range slices.Concat(e.Allow, e.Deny) {
		if entry.Range.IsValid() {
			cuts = append(cuts, entry.Range)
		}
	}

	if len(cuts) == 0 && w.everybody != nil {
		return w.everybody
	}

	var out []reach.Client
	for _, family := range schema.Families() {
		for _, piece := range w.network.Outsiders(netip.PrefixFrom(family.Wildcard(), 0), cuts...) {
			out = append(out, reach.Client{Address: reach.Sample(piece)})
		}
	}

	// The best example for a failure is a stranger.
	stranger := reach.Sample(schema.RangeOf(netip.PrefixFrom(netip.IPv4Unspecified(), 0)))
	if i := slices.Index(out, reach.Client{Address: stranger}); i >= 0 {
		out[0], out[i] = out[i], out[0]
	}

	for _, p := range w.config.Pods {
		if !p.HostNetwork {
			out = append(out, reach.Client{Pod: p.Meta.Name})
		}
	}
	for _, name := range w.network.Hosts() {
		out = append(out, reach.Client{Node: name})
	}

	if len(cuts) == 0 {
		w.everybody = out
	}
	return out
}

// entry is an entry of allow or deny.
type entry struct {
	schema.Clients
	// node is set if the entry names one, and namespace is that of its pods.
	node, namespace string
	// hasOutsiders says that its range has hosts outside of the cluster. In allow, it then stands for those, and not for
	// the pods whose addresses it also has.
	hasOutsiders bool
}

func (w *world) entriesOf(e *schema.Expectation, list []schema.Clients, clients []reach.Client) []entry {
	return lists.Map(list, func(c schema.Clients) entry {
		out := entry{Clients: c, namespace: cmp.Or(c.Namespace, e.Namespace)}
		out.hasOutsiders = slices.ContainsFunc(clients, func(client reach.Client) bool { return c.Range.Contains(client.Address) })
		if c.Namespace == "" && w.network.HasNode(c.Name) {
			out.node = c.Name
		}
		return out
	})
}

// hasPod reports whether the entry names a pod, or selects it by its labels.
func (e entry) hasPod(p *schema.Pod) bool {
	if e.Labels != nil {
		return p.Namespace == e.namespace && p.HasLabels(e.Labels)
	}
	return e.node == "" && p.Meta.Name == schema.Name{Namespace: e.namespace, Name: e.Name}
}

// matches reports whether an entry stands for a client. It is api.Unknown if that depends on the client's address.
func (w *world) matches(e entry, c reach.Client) api.Verdict {
	pod, is := cmp.Or(c.Future, w.pods[c.Pod]), false

	switch {
	case e.Range.IsValid() && !c.Address.IsValid():
		return w.network.Covers(e.Range, c)
	case e.Range.IsValid():
		is = e.Range.Contains(c.Address)
	case e.Group != "":
		is = e.Group == schema.Everybody || e.Group == schema.Internet && schema.IsPublic(c.Address) ||
			e.Group == schema.AllNodes && c.Node != "" || e.Group == schema.AllPods && pod != nil
	case pod != nil:
		is = e.hasPod(pod)
	case c.Node != "":
		is = e.node == c.Node || slices.ContainsFunc(w.hostPods[c.Node], e.hasPod)
	}

	if is {
		return api.Passes
	}
	return api.Fails
}

// narrowness orders entries from everybody to a single client. A narrower entry of one list is an exception to a wider
// entry of the other.
func (e entry) narrowness() int {
	const afterRanges = 256

	switch {
	case e.Group == schema.Everybody:
		return 0
	case e.Group != "", e.Range.IsValid() && changes.IsWide(e.Range):
		return 1
	case e.Range.IsValid():
		return 2 + e.Range.Bits()
	case e.Labels != nil:
		return afterRanges + len(e.Labels)
	}
	return math.MaxInt
}

// isException reports whether one of some entries stands for a client, and is narrower than another entry.
func (w *world) isException(others []entry, to entry, c reach.Client) bool {
	return slices.ContainsFunc(others, func(e entry) bool {
		return e.narrowness() > to.narrowness() && (c.Address.IsValid() || !e.hasOutsiders) && w.matches(e, c) == api.Passes
	})
}
