package policy

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// size is the number of elements for the pods of a node. It grows with the product of these pods and the
// identities or ranges that their policies allow, so the parser's limits do not bound it.
type size struct{ grants, ranges int }

// The kernel takes seconds to load many elements, and ranges are much slower than grants.
const (
	manyGrants, maxGrants = 100_000, 500_000
	manyRanges, maxRanges = 20_000, 100_000
)

func (s size) tooLarge() bool { return s.grants > maxGrants || s.ranges > maxRanges }

const sizeRemedy = "select fewer pods with policies that have many peers; or give peers one label, and use wider ipBlocks"

var beyondLimits = fmt.Sprintf("the policies of this node's pods need more than %d grants or %d ranges", maxGrants, maxRanges)

// problems reports a size that is slow to change, or that is not applied.
func (s size) problems() []record.Problem {
	switch {
	case s.tooLarge():
		return []record.Problem{record.Problem{
			Code: "policies-too-large", Subject: "policies", Remedy: sizeRemedy,
			What: beyondLimits + ", so they allow isolated pods nothing",
		}.WithSeverity()}
	case s.grants > manyGrants || s.ranges > manyRanges:
		return []record.Problem{{
			Code: "policies-large", Subject: "policies", Remedy: sizeRemedy,
			What: fmt.Sprintf("changes of policies take seconds: this node's pods need %d grants and %d ranges", s.grants, s.ranges),
		}}
	}
	return nil
}

// CheckSize returns an error for users if the policies would exceed the limits of a node while all pods
// run. c has the containers of all nodes among its pods.
func CheckSize(c *schema.Config, node string) error {
	if estimate(c, node, true).tooLarge() && estimate(c, node, false).tooLarge() {
		return fmt.Errorf("%s (%s)", beyondLimits, sizeRemedy)
	}
	return nil
}

// estimate returns the size on a node if all pods of a revision run.
//
// With isBound, the result may be too high. It then takes each profile for an identity, and tries only the selectors that the
// node's pods need. Finding the real identities costs profiles times all selectors: 1.5 s for 2,000 of each.
func estimate(c *schema.Config, node string, isBound bool) size {
	var addresses []netip.Addr // one of each family
	for _, f := range schema.Families() {
		if slices.ContainsFunc(c.Cluster.PodCIDRs, func(p netip.Prefix) bool { return schema.FamilyOf(p.Addr()) == f }) {
			addresses = append(addresses, f.Wildcard())
		}
	}

	x := newIdentities(c)
	if isBound {
		x.keepSelectorsOf(lists.Filter(c.Pods, func(p *schema.Pod) bool { return p.NodeName == node }))
	}

	live := map[*identity]bool{}
	profiles := map[string]bool{}
	var local []addressedPod
	for _, p := range c.Pods {
		if p.HostNetwork {
			continue
		}

		if !isBound {
			live[x.of(p, netip.Addr{})] = true
		} else if profile := x.profile(p) + x.namedPorts(p); !profiles[profile] {
			profiles[profile], live[new(*x.of(p, netip.Addr{}))] = true, true
		}
		if p.NodeName == node {
			local = append(local, addressedPod{p, addresses})
		}
	}

	w := newGrantWriter(x, live, nil)
	w.groups(local)
	return w.size()
}

// keepSelectorsOf drops the selectors that no policy of some pods has.
func (x *identities) keepSelectorsOf(pods []*schema.Pod) {
	isUsed := map[*selector]bool{}
	for _, d := range Directions() {
		policies := map[*schema.NetworkPolicy]bool{}
		for _, pod := range pods {
			for _, p := range x.rules.Isolating(d, pod) {
				policies[p] = true
			}
		}

		for p := range policies {
			for i := range d.Of(p).Rules {
				for _, s := range x.byRule[&d.Of(p).Rules[i]] {
					isUsed[s] = true
				}
			}
		}
	}

	isUnused := func(s *selector) bool { return !isUsed[s] }
	x.across = slices.DeleteFunc(x.across, isUnused)
	for namespace, list := range x.inNamespace {
		x.inNamespace[namespace] = slices.DeleteFunc(list, isUnused)
	}
}
