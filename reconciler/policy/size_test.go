package policy

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// allButOne returns n pods, five on each node. The policy of each admits all pods but one, so each is an identity of its own.
func allButOne(n int) *schema.Config {
	c := &schema.Config{Cluster: &schema.Cluster{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}}}
	for i := range n {
		name := fmt.Sprint("p", i)
		meta := schema.Meta{Name: schema.Name{Namespace: "default", Name: name}, Labels: map[string]string{"app": name}}
		selector := func(o schema.LabelOperator) schema.LabelSelector {
			return schema.LabelSelector{{Key: "app", Operator: o, Values: []string{name}}}
		}

		rules := []schema.PolicyRule{{Peers: []schema.PolicyPeer{{Pods: new(selector(schema.LabelNotIn))}}}}
		p := &schema.NetworkPolicy{Meta: meta, Pods: selector(schema.LabelIn), Ingress: schema.PolicyRules{Isolates: true, Rules: rules}}
		c.Pods, c.Policies = append(c.Pods, &schema.Pod{Meta: meta, NodeName: fmt.Sprint("node-", i/5)}), append(c.Policies, p)
	}
	return c
}

func TestCostOfCheckSize(t *testing.T) {
	goldentest.CheckGrowth(t, 50, func(n int) func() {
		c := allButOne(n)
		return func() {
			if err := CheckSize(c, "node-0"); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestBoundIsNeverTooLow takes the policies away one by one, so that more and more pods share an identity.
func TestBoundIsNeverTooLow(t *testing.T) {
	for c := allButOne(20); len(c.Policies) > 0; c.Policies = c.Policies[1:] {
		for _, node := range []string{"node-0", "node-3"} {
			bound, exact := estimate(c, node, true), estimate(c, node, false)
			if bound.grants < exact.grants || bound.ranges < exact.ranges {
				t.Fatalf("%d policies, %s: the bound is %v, and the size %v", len(c.Policies), node, bound, exact)
			}
		}
	}
}
