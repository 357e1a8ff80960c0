// Package access says in words who gains and who loses access when NetworkPolicy documents, labels or
// the mode change. It is pure.
//
//	ends.go        groups the pods and addresses that no policy tells apart
//	table.go       computes what one revision allows between these groups
//	access.go      compares two tables
//	pairs.go       finds the pairs of groups whose ports differ
//	openings.go    finds the restrictions that a change lifts
//	guests.go      finds the endpoints that policies cut off because they are no pods
//	words.go       names groups, ports and the policies of a pod
//	typos.go       finds selectors that match nothing, and repairs of ports
//	containers.go  derives the kinds of containers from the documents, for a plan without a node
package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// Revision is one side of a comparison.
type Revision struct {
	Config *schema.Config
	// Addresses has those of the pods, as far as they are known.
	Addresses map[schema.Name][]netip.Addr
	// Guessed has the pods that may be new although both revisions have them. See GuessedContainers.
	Guessed map[schema.Name]bool
}

// Kind is the kind of a Change.
type Kind string

// The kinds, the most important first.
const (
	DNS       Kind = "dns"
	Lost      Kind = "lost"
	Unmatched Kind = "unmatched"
	Isolation Kind = "isolation"
	Opened    Kind = "opened"
	Gained    Kind = "gained"
)

// Change is a sentence about access.
type Change struct {
	Kind Kind
	What string
	// Omitted is the number of sentences that this one stands for, or 0.
	Omitted int
	// IsHarmful says that connections which work now will fail, or that a restriction is lifted.
	IsHarmful bool
}

const (
	// maxSentences limits the sentences about lost access, and those about gained access.
	maxSentences = 100
	// maxPairs limits the pairs of groups to compare. Each takes up to 16 bytes.
	maxPairs = 8_000_000
	// maxSeparate is up to how many destinations with the same change get a sentence each.
	maxSeparate = 3
)

// comparison has the groups of two revisions, and what each revision allows.
type comparison struct {
	*ends
	ports         *portSets
	before, after *table
	// changed has the ends that may allow other connections in the two revisions. It is by direction, and sorted.
	changed [2][]int
	// audit says that the changes take effect only once the policies are enforced.
	audit bool
	// hasContainers says that the second revision has runtimePods.
	hasContainers bool
	// services are those of the first revision.
	services []*schema.Service

	// policyNamespaces are the namespaces of the first revision's policies, sorted.
	policyNamespaces []string
	// sameNamespaces says that no Namespace document changes.
	sameNamespaces bool

	allPods, wholeNamespaces, outside []audience
}

// Compare returns the changes of access from one revision to the next. Connections of pods that are
// added or removed are no changes. Two pods count as connected if one IP family connects them.
func Compare(before, after Revision) []Change {
	c := newComparison(before, after)
	if c == nil {
		return nil
	}

	out := slices.Concat(c.compareDNS(), c.compareGuests(before, after))
	isolation := slices.Concat(c.compareIsolation(), c.compareHostNetwork(before.Config, after.Config), c.compareDefaults(),
		c.compareOpenings())

	if len(c.groups)*len(c.list) > maxPairs {
		what := fmt.Sprintf("who gains or loses access is not known: the policies tell too many groups of pods (%d) and "+
			"of addresses (%d) apart", len(c.groups), len(c.list)-len(c.groups))
		return slices.Concat(out, []Change{{Kind: Lost, What: what, IsHarmful: !c.audit}}, isolation)
	}

	lost, gained := c.comparePairs()
	return slices.Concat(out, c.describe(Lost, lost), isolation, c.describe(Gained, gained))
}

// newComparison returns nil if no access can change.
func newComparison(before, after Revision) *comparison {
	was, will := before.Config.PolicyMode(), after.Config.PolicyMode()
	restricted := was == schema.PolicyEnforce && len(before.Config.Policies) > 0
	c := &comparison{ports: newPortSets(), audit: will == schema.PolicyAudit && !restricted}

	// While one revision enforces its policies, those that the other only audits restrict nothing.
	inEffect := func(r Revision) *schema.Config {
		if mode := r.Config.PolicyMode(); mode == schema.PolicyEnforce || mode == schema.PolicyAudit && c.audit {
			return r.Config
		}
		return &schema.Config{}
	}
	first, second := inEffect(before), inEffect(after)
	if len(first.Policies)+len(second.Policies) == 0 {
		return nil
	}

	c.services = before.Config.Services
	c.hasContainers = len(after.Config.Cluster.RuntimePods) > 0
	c.ends = newEnds(before, after, slices.Concat(first.Policies, second.Policies))
	c.before = newTable(policy.NewRules(first), c.ends, c.ports, func(e *end) state { return e.before })
	c.after = newTable(policy.NewRules(second), c.ends, c.ports, func(e *end) state { return e.after })
	c.findChanged()

	for _, p := range first.Policies {
		c.policyNamespaces = append(c.policyNamespaces, p.Namespace)
	}
	c.policyNamespaces = slices.Compact(c.policyNamespaces)
	c.sameNamespaces = slices.Equal(first.Namespaces, second.Namespaces)
	c.findAudiences(after.Config.Cluster)
	return c
}

// compareDNS finds the pods that lose or get the cluster's DNS server.
func (c *comparison) compareDNS() []Change {
	const remedy = ": allow egress to kube-dns on port 53"

	var lost, lacking, gained []int
	for i, g := range c.groups {
		if len(c.resolvers) == 0 || !g.usesDNS {
			continue
		}

		switch had, has := c.before.resolves(i), c.after.resolves(i); {
		case g.isNew && !has:
			lacking = append(lacking, i)
		case g.isNew:
		case had && !has:
			lost = append(lost, i)
		case has && !had:
			gained = append(gained, i)
		}
	}

	var out []Change
	if len(lost) > 0 {
		out = append(out, c.sentence(DNS, "%s can no longer reach the cluster's DNS"+remedy, c.podNames(lost)))
		out[0].IsHarmful = !c.audit
	}
	if len(lacking) > 0 {
		out = append(out, c.sentence(DNS, "%s cannot reach the cluster's DNS"+remedy, c.podNames(lacking)))
	}
	if len(gained) > 0 {
		out = append(out, c.sentence(DNS, "%s can now reach the cluster's DNS", c.podNames(gained)))
	}
	return out
}

// compareIsolation finds the pods that the first policy of a direction selects, or the last one leaves.
func (c *comparison) compareIsolation() []Change {
	var out []Change
	for _, d := range policy.Directions() {
		var closed, opened, unrestricted []int
		for i, g := range c.groups {
			was, is := !g.isNew && c.before.isolates(d, i), c.after.isolates(d, i)
			switch {
			case is && !was:
				closed = append(closed, i)
			case was && !is && restricts(d, c.before.isolating[d][i]):
				opened = append(opened, i)
			case was && !is:
				unrestricted = append(unrestricted, i)
			}
		}

		if len(closed) > 0 {
			out = append(out, c.sentence(Isolation, "%s will be isolated for %s", c.podNames(closed), d))
		}
		if len(opened) > 0 {
			out = append(out, c.harmful(Isolation, "%s will no longer be isolated for %s", c.podNames(opened), d))
		}
		if len(unrestricted) > 0 {
			out = append(out, c.sentence(Isolation, "%s will no longer be isolated for %s, of which no policy denied any",
				c.podNames(unrestricted), d))
		}
	}

	var closed []string
	for _, d := range policy.Directions() {
		if c.after.rules.Closes(d) && !c.before.rules.Closes(d) {
			closed = append(closed, d.String())
		}
	}
	if len(closed) > 0 && c.hasContainers {
		out = append(out, c.sentence(Isolation, "containers in a pod subnet will have no %s unless `poplin status pods` lists them",
			strings.Join(closed, " or ")))
	}
	return out
}

// describe returns the sentences for differences. Those about ports that a pod is known to use come first.
func (c *comparison) describe(kind Kind, merged []*difference) []Change {
	var list []*difference
	for _, d := range merged {
		if len(d.to) > maxSeparate || !c.list[d.to[0]].isPod() || c.isOneWorkload(d.to) {
			list = append(list, d)
			continue
		}
		for _, to := range d.to {
			list = append(list, &difference{d.from, []int{to}, d.ports})
		}
	}

	ranks := map[*difference]int{}
	for _, d := range list {
		if c.isUnused(d) {
			ranks[d] = 1
		}
	}
	slices.SortStableFunc(list, func(a, b *difference) int { return cmp.Compare(ranks[a], ranks[b]) })

	var out []Change
	for _, d := range list[:min(len(list), maxSentences)] {
		change := c.describePair(kind, d)
		change.IsHarmful = change.IsHarmful && !c.correctsPort(d)
		out = append(out, change)
	}
	if n := len(list) - maxSentences; n > 0 {
		what := fmt.Sprintf("access is %s in %d more cases", kind, n)
		out = append(out, Change{Kind: kind, What: what, Omitted: n, IsHarmful: kind == Lost && !c.audit})
	}
	return out
}

// isUnused reports whether a difference has all ports but some, and none that a destination declares.
func (c *comparison) isUnused(d *difference) bool {
	ports := c.ports.sets[d.ports]
	return ports.Contains(policy.OtherProtocols, 0) && !ports.IsAll() && len(c.declared(d)) == 0
}

// declared returns the ports of a difference that its destinations declare.
func (c *comparison) declared(d *difference) policy.Ports {
	var out policy.Ports
	for _, to := range d.to {
		out = out.Union(c.list[to].declared)
	}
	return out.Intersect(c.ports.sets[d.ports])
}
