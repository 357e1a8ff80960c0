package containers

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

func TestLabelsOfPoliciesArePublished(t *testing.T) {
	c := &schema.Config{Policies: []*schema.NetworkPolicy{{
		Pods: schema.LabelSelector{
			{Key: "tier", Operator: schema.LabelIn, Values: []string{"front"}}, {Key: "note", Operator: schema.LabelExists},
		},
	}}}
	all := map[string]string{"tier": "front", "note": strings.Repeat("x", 600), "secret": "hunter2"}
	containers := []round.Container{{Pod: record.Pod{Labels: all}}}

	containers = new(labelFilter).apply(containers, c)
	if got := containers[0].Labels; !maps.Equal(got, map[string]string{"tier": "front", "note": policy.OtherValue}) {
		t.Errorf("labels %v", got)
	}

	// Labels that do not fit would keep the container out of its Services.
	many := map[string]string{}
	for i := range 12 {
		key := fmt.Sprint("key-", i)
		many[key] = strings.Repeat("x", 60)
		c.Policies[0].Pods = append(c.Policies[0].Pods, schema.LabelRequirement{Key: key, Operator: schema.LabelExists})
	}
	containers = []round.Container{{Pod: record.Pod{Namespace: "shop", Name: "web", Labels: many}}}

	containers = new(labelFilter).apply(containers, c)
	if err := containers[0].Check(); err != nil || len(containers[0].Labels) != len(many) {
		t.Errorf("labels %v: %v", containers[0].Labels, err)
	}
}

func TestContainerCannotClaimAnotherNode(t *testing.T) {
	containers := []round.Container{{Pod: record.Pod{Labels: map[string]string{schema.NodeLabel: "beta"}}}}
	c := &schema.Config{Services: []*schema.Service{{Selector: map[string]string{schema.NodeLabel: "beta"}}}}

	if got := new(labelFilter).apply(containers, c)[0]; len(got.Labels) > 0 || got.Digests != record.DigestLabels(nil) {
		t.Errorf("labels %v, digests %s", got.Labels, got.Digests)
	}
	if containers[0].Labels[schema.NodeLabel] != "beta" {
		t.Error("the labels of the engine were changed")
	}
}
