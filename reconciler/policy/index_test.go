package policy

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// TestIndexesAgreeWithScan compares Rules with a scan of all policies and peers.
func TestIndexesAgreeWithScan(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	word := func() string { return fmt.Sprint("w", r.IntN(3)) }
	address := func() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(r.IntN(256))}) }
	prefix := func() netip.Prefix { return netip.PrefixFrom(address(), 27+r.IntN(6)).Masked() }

	c := &schema.Config{}
	for range 50 {
		p := &schema.NetworkPolicy{Ingress: schema.PolicyRules{Isolates: true, Rules: make([]schema.PolicyRule, 1)}}
		p.Namespace = word()
		for range r.IntN(3) {
			operator := []schema.LabelOperator{schema.LabelIn, schema.LabelNotIn}[r.IntN(2)]
			p.Pods = append(p.Pods, schema.LabelRequirement{Key: word(), Operator: operator, Values: []string{word(), word()}})
		}
		for range 1 + r.IntN(3*maxScannedPeers) {
			block := &schema.IPBlock{CIDR: prefix(), Except: []netip.Prefix{prefix()}[:r.IntN(2)]}
			p.Ingress.Rules[0].Peers = append(p.Ingress.Rules[0].Peers, schema.PolicyPeer{Block: block})
		}
		c.Policies = append(c.Policies, p)
	}

	rules := NewRules(c)
	for range 500 {
		pod := &schema.Pod{Meta: schema.Meta{Name: schema.Name{Namespace: word()}, Labels: map[string]string{word(): word()}}}
		want := lists.Filter(c.Policies, func(p *schema.NetworkPolicy) bool {
			return p.Namespace == pod.Namespace && p.Pods.MatchesPod(pod)
		})
		if got := rules.Isolating(Ingress, pod); !slices.Equal(got, want) {
			t.Fatalf("%v: %d policies, want %d", pod.Meta, len(got), len(want))
		}

		a := address()
		want = lists.Filter(want, func(p *schema.NetworkPolicy) bool {
			return slices.ContainsFunc(p.Ingress.Rules[0].Peers, func(peer schema.PolicyPeer) bool { return peer.Block.Contains(a) })
		})
		got := lists.Map(rules.Grants(Ingress, pod, End{Address: a}), func(g Grant) *schema.NetworkPolicy { return g.Policy })
		if !slices.Equal(got, want) {
			t.Fatalf("%v from %s: %d grants, want %d", pod.Meta, a, len(got), len(want))
		}
	}
}

// TestQuestionTriesFewPoliciesAndPeers bounds the steps of one question, whatever the number of policies and ipBlocks.
func TestQuestionTriesFewPoliciesAndPeers(t *testing.T) {
	for _, n := range []int{100, 1000} {
		var peers []schema.PolicyPeer
		c := &schema.Config{}
		for i := range n {
			block := netip.PrefixFrom(netip.AddrFrom4([4]byte{172, byte(i >> 8), byte(i), 0}), 25)
			peers = append(peers, schema.PolicyPeer{Block: &schema.IPBlock{CIDR: block}})

			selector := schema.LabelSelector{{Key: "app", Operator: schema.LabelIn, Values: []string{fmt.Sprint(i)}}}
			c.Policies = append(c.Policies, &schema.NetworkPolicy{Pods: selector})
		}
		c.Policies[0].Egress = schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{{Peers: peers}}}

		rules := NewRules(c)
		policies := rules.candidates(&schema.Pod{Meta: schema.Meta{Labels: map[string]string{"app": "0"}}})
		found, others := rules.searchPeers(&c.Policies[0].Egress.Rules[0], netip.MustParseAddr("172.0.7.1"))
		if len(policies) != 1 || !found || len(others) > 0 {
			t.Errorf("size %d: %d policies and %d peers to try, found: %t", n, len(policies), len(others), found)
		}
	}
}
