package policy

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Input has everything that the elements of policies depend on.
type Input struct {
	Config   *schema.Config // with the containers of all nodes as pods
	Revision string
	View     view.View
	// Subnets are those of this node, and Addresses those of its pods.
	Subnets   []netip.Prefix
	Addresses map[schema.Name][]netip.Addr
	// Resolvers are the addresses of the node's DNS server.
	Resolvers []netip.Addr
	// Forwards are those of all nodes.
	Forwards []schema.Forward
	// Families are those of the node's tables.
	Families []schema.Family
	// NoGossipYet says that View has the pods from the state directory, which may be outdated.
	// Then the pods of peers keep the identities that they have in Observed.
	NoGossipYet bool
	Observed    reconciler.State
}

// Result is the part of the desired state that enforces policies.
type Result struct {
	Groups   []*reconciler.Group
	Problems []record.Problem
}

// Compiler computes the elements of policies, and reuses what a change does not affect. The zero
// value is ready for use. It must not be used concurrently.
type Compiler struct {
	policies   []*schema.NetworkPolicy
	namespaces []*schema.Namespace
	identities *identities

	nodes  map[string]*nodePods
	local  localInputs
	grants []*reconciler.Group          // for local
	size   size                         // of grants
	groups map[string]*reconciler.Group // of the last result
}

// localInputs has the inputs of the grants of this node's pods.
type localInputs struct {
	pods      *nodePods
	live      map[*identity]bool
	resolvers []netip.Addr
	forwards  []schema.Forward
}

// Compile returns the groups for an input. There are none unless a policy isolates a direction.
func (c *Compiler) Compile(in Input) Result {
	if len(in.Config.Policies) == 0 || !in.Config.PolicyMode().Active() {
		*c = Compiler{}
		return Result{}
	}
	if len(in.Subnets) == 0 { // the engine deletes grants even while it leaves the pods alone
		return Result{Groups: []*reconciler.Group{keepAll(in.Observed)}}
	}

	if !slices.Equal(c.policies, in.Config.Policies) || !slices.Equal(c.namespaces, in.Config.Namespaces) {
		*c = Compiler{
			policies: in.Config.Policies, namespaces: in.Config.Namespaces, identities: newIdentities(in.Config),
			groups: c.groups,
		}
	}

	changed := c.updateNodes(in)
	c.updateGrants(in, changed)

	groups := append(slices.Clone(c.grants), c.checks(in), c.nodes[in.View.Self.Name].group)
	if in.NoGossipYet {
		groups = append(groups, keepPeers(in, groups, c.local.live))
	} else {
		for _, p := range in.View.Peers {
			groups = append(groups, c.nodes[p.Name].group)
		}
	}

	c.reuse(groups, in.Revision)
	return Result{Groups: groups, Problems: c.size.problems()}
}

// updateGrants computes the grants again if one of their inputs has changed. changed says that the
// pods of a node have.
func (c *Compiler) updateGrants(in Input, changed bool) {
	now := localInputs{pods: c.nodes[in.View.Self.Name], live: c.local.live, resolvers: in.Resolvers, forwards: in.Forwards}
	if changed {
		now.live = make(map[*identity]bool, len(c.local.live))
		for _, n := range c.nodes {
			for _, id := range n.identities {
				now.live[id] = true
			}
		}
	}

	if now.pods == c.local.pods && slices.Equal(now.resolvers, c.local.resolvers) && slices.Equal(now.forwards, c.local.forwards) &&
		(!changed || maps.Equal(now.live, c.local.live)) {
		return
	}

	c.local = now
	w := newGrantWriter(c.identities, now.live, now.resolvers)
	w.forwards = now.forwards
	c.grants = w.groups(now.pods.known)

	// Earlier grants would go to whichever pod gets an address next, so isolated pods get none.
	if c.size = w.size(); c.size.tooLarge() {
		w = newGrantWriter(c.identities, nil, nil)
		w.closed = true
		c.grants = w.groups(now.pods.known)
	}
	c.grants = append(c.grants, &reconciler.Group{Name: "policy lists", Origin: originOf(in.Config.Cluster), Objects: w.lists})
}

func originOf(c *schema.Cluster) reconciler.Origin {
	return reconciler.Origin{File: c.Place.File, Line: c.Place.Line}
}

// checks returns the chains and elements that make packets pass the checks.
func (c *Compiler) checks(in Input) *reconciler.Group {
	g := &reconciler.Group{Name: "policies", Origin: originOf(in.Config.Cluster)}

	var sets []object.SetName
	if in.Config.PolicyMode() == schema.PolicyEnforce {
		sets = append(sets, object.SetEnforced)
	}
	for _, d := range Directions() {
		if c.identities.rules.Closes(d) {
			sets = append(sets, d.sets().Subnets)
		}
	}

	for _, f := range in.Families {
		g.Objects = append(g.Objects,
			object.Chain{Family: f, Method: object.MethodPolicyForward},
			object.Chain{Family: f, Method: object.MethodPolicyInput},
			object.Element{Family: f, Set: object.IngressSets.Denials, Address: f.Wildcard()},
			object.Element{Family: f, Set: object.EgressSets.Denials, Address: f.Wildcard()})

		if in.Config.PolicyMode() == schema.PolicyEnforce {
			g.Objects = append(g.Objects,
				object.Chain{Family: f, Method: object.MethodIngressReplies},
				object.Chain{Family: f, Method: object.MethodEgressReplies},
				object.Chain{Family: f, Method: object.MethodHostReplies},
				object.Chain{Family: f, Method: object.MethodPinnedFlows})
		}
	}

	for _, subnet := range schema.Outermost(in.Subnets) {
		for _, set := range sets {
			if f := schema.FamilyOf(subnet.Addr()); slices.Contains(in.Families, f) {
				g.Objects = append(g.Objects, object.Element{Family: f, Set: set, Prefix: subnet.Masked()})
			}
		}
	}
	return g
}

// reuse replaces each group by that of the last result if it is equal, so that Diff skips it. Other
// groups get the revision as their origin.
func (c *Compiler) reuse(groups []*reconciler.Group, revision string) {
	last := c.groups
	c.groups = make(map[string]*reconciler.Group, len(groups))

	for i, g := range groups {
		switch old := last[g.Name]; {
		case old == g:
		case old != nil && old.Origin.String() == g.Origin.String() && sameObjects(old, g):
			g.Objects = old.Objects // the caches hold g, so the next comparison is free
			groups[i] = old
		default:
			g.Origin.Revision = revision
		}
		c.groups[g.Name] = groups[i]
	}
}

func sameObjects(a, b *reconciler.Group) bool {
	return lists.Same(a.Objects, b.Objects) || slices.Equal(a.Objects, b.Objects)
}
