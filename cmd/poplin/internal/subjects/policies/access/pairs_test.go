package access

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// TestSmallChangesAgreeWithAllPairs compares the differences among the changed groups with those among all.
func TestSmallChangesAgreeWithAllPairs(t *testing.T) {
	edits := map[string]func(generator, Revision){
		"label":     func(g generator, r Revision) { r.Config.Pods[g.IntN(g.pods)].Labels["app"] = "v0" },
		"pending":   func(g generator, r Revision) { r.Config.Pods[g.IntN(g.pods)].LabelsPending = true },
		"port":      func(g generator, r Revision) { r.Config.Pods[g.IntN(g.pods)].Ports[0].Port = 83 },
		"rule":      func(g generator, r Revision) { r.Config.Policies[0].Ingress.Rules[0] = g.rule() },
		"egress":    func(_ generator, r Revision) { r.Config.Policies[0].Egress = schema.PolicyRules{} },
		"namespace": func(_ generator, r Revision) { r.Config.Namespaces[0].Labels = nil },
		"address": func(_ generator, r Revision) {
			r.Addresses[r.Config.Pods[0].Meta.Name] = []netip.Addr{netip.MustParseAddr("10.244.1.200")}
		},
	}

	for name, edit := range edits {
		found := 0
		for seed := range uint64(40) {
			revision := func() (generator, Revision) {
				g := generator{rand.New(rand.NewPCG(seed, 0)), shape{namespaces: 2, apps: 4, pods: 16, policies: 6}}
				r := g.revision()
				namespace := schema.Meta{Name: schema.Name{Name: "n0"}, Labels: map[string]string{"team": "v0"}}
				r.Config.Namespaces = []*schema.Namespace{{Meta: namespace}}
				r.Config.Policies[1].Ingress.Rules[0].Peers = []schema.PolicyPeer{{Namespaces: new(g.selector("team"))}}
				return g, r
			}
			_, before := revision()
			g, after := revision()
			edit(g, after)

			all := newComparison(before, after)
			all.changed = [2][]int{policy.Ingress: all.after.all, policy.Egress: all.after.all}
			all.before.setChanged(all.ends, all.changed)
			all.after.setChanged(all.ends, all.changed)

			got, want := wordsOf(newComparison(before, after)), wordsOf(all)
			if found += len(want); !slices.Equal(got, want) {
				t.Fatalf("%s, seed %d: got %v, want %v", name, seed, got, want)
			}
		}

		if found == 0 {
			t.Errorf("%s: no differences", name)
		}
	}
}

func wordsOf(c *comparison) (out []string) {
	lost, gained := c.comparePairs()
	for i, list := range [][]*difference{lost, gained} {
		for _, d := range list {
			out = append(out, fmt.Sprint(i, d.from, d.to, c.ports.sets[d.ports]))
		}
	}
	return out
}

// TestCostOfSmallChange has a policy for each pod, with a selector that no index helps. One pod gets another label.
func TestCostOfSmallChange(t *testing.T) {
	goldentest.CheckGrowth(t, 50, func(n int) func() {
		revision := func() Revision {
			r := generator{shape: shape{namespaces: 1, apps: n, pods: n}}.revision()
			for _, pod := range r.Config.Pods {
				selector := func(o schema.LabelOperator) schema.LabelSelector {
					return schema.LabelSelector{{Key: "app", Operator: o, Values: []string{pod.Labels["app"]}}}
				}

				rule := schema.PolicyRule{Peers: []schema.PolicyPeer{{Pods: new(selector(schema.LabelNotIn))}}}
				p := &schema.NetworkPolicy{Meta: pod.Meta, Pods: selector(schema.LabelIn)}
				p.Ingress = schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{rule}}
				r.Config.Policies = append(r.Config.Policies, p)
			}
			return r
		}

		before, after := revision(), revision()
		after.Config.Pods[0].Labels = map[string]string{"app": "v1"}
		return func() { Compare(before, after) }
	})
}
