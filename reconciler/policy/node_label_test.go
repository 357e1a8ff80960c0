package policy

import (
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestPoliciesSelectByNode(t *testing.T) {
	onBeta := schema.LabelSelector{{Key: schema.NodeLabel, Operator: schema.LabelIn, Values: []string{"beta"}}}
	x := identities{labels: TestedLabels(&schema.Config{Policies: []*schema.NetworkPolicy{{Pods: onBeta}}})}

	honest := &schema.Pod{NodeName: "beta"}
	liar := &schema.Pod{NodeName: "alpha", Meta: schema.Meta{Labels: map[string]string{schema.NodeLabel: "beta"}}}
	if !onBeta.MatchesPod(honest) || onBeta.MatchesPod(liar) {
		t.Errorf("the pod on beta matches: %t; the one on alpha: %t", onBeta.MatchesPod(honest), onBeta.MatchesPod(liar))
	}
	if x.profile(honest) == x.profile(liar) {
		t.Error("the two pods would share an identity")
	}
}
