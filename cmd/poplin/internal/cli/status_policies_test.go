package cli

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	policies "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/view"
	"github.com/poplin-net/poplin/schema"
)

func TestPoliciesText(t *testing.T) {
	now := time.Date(2026, 3, 2, 8, 0, 0, 0, time.UTC)
	end := func(address, pod, node string) api.PacketEnd {
		return api.PacketEnd{Address: netip.MustParseAddr(address), Pod: pod, Node: node}
	}
	policy := func(name string, pods ...string) api.Policy {
		reference := api.PolicyReference{Namespace: "shop", Name: name, Origin: api.Origin{File: name + ".yaml", Line: 1}}
		return api.Policy{PolicyReference: reference, Directions: []string{"ingress"}, Pods: pods}
	}

	db := end("10.244.1.3", "shop/db", "alpha")
	p := api.Policies{
		Node: "alpha", Mode: schema.PolicyEnforce, Policies: []api.Policy{policy("cache"), policy("db", "shop/db")},
		Denials: []api.Denial{
			{
				From: end("10.244.2.0", "", "beta"), To: db, Protocol: "icmp",
				Direction: "ingress", Action: "dropped", Packets: 1, Last: now,
			},
			{
				From: db, To: end("203.0.113.9", "", ""), Protocol: "tcp", Port: 443, Direction: "egress", Action: "audited", Packets: 12,
				Last: now.Add(-5 * time.Hour),
			},
		},
		Incomplete: []string{"the kernel's set of denials was full, last at 2026-03-02 03:00:00"},
	}

	var out strings.Builder
	must(t, policies.WritePolicies(&out, p, now))
	golden(t, "status-policies", out.String())
}

// TestLossesHideNoGains checks that each kind of access has its own limit in a plan.
func TestLossesHideNoGains(t *testing.T) {
	var list []api.Consequence
	for range plan.MaxHarmful + 2 {
		list = append(list, api.Consequence{What: "loss", Severity: api.Harmful, Access: "lost"})
	}
	list = append(list, api.Consequence{What: "40 more", Severity: api.Harmful, Access: "lost", Omitted: 40})
	list = append(list, api.Consequence{What: "gain", Severity: api.Harmful, Access: "gained"})

	var out strings.Builder
	plan.WriteConsequences(&out, list, false)
	want := "Harmful:\n" + strings.Repeat("loss\n", plan.MaxHarmful) + "and 42 more harmful effects; -v lists more\ngain\n\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

func TestOpenConnectionsText(t *testing.T) {
	now := time.Date(2026, 3, 2, 8, 0, 0, 0, time.UTC)
	from, to := api.PacketEnd{Pod: "shop/replica", Node: "alpha"}, api.PacketEnd{Pod: "shop/db", Node: "beta"}
	open := []api.OpenConnection{
		{From: from, To: to, Protocol: "tcp", Port: 5432, Directions: []string{"egress", "ingress"}, Connections: 2},
	}
	p := api.Policies{Node: "gamma", Mode: schema.PolicyAudit, Cluster: &api.ClusterDenials{
		Nodes: []string{"alpha", "beta", "gamma"}, Open: open, Incomplete: []string{"delta: the node has failed"},
		Denials: []api.Denial{
			{From: from, To: to, Protocol: "tcp", Port: 22, Direction: "ingress", Action: "audited", Packets: 1, Last: now},
		},
	}}

	var out strings.Builder
	must(t, policies.WritePolicies(&out, p, now))
	must(t, plan.Write(&out, api.Plan{Revision: "r1", OpenConnections: open}, false))
	must(t, plan.WriteMarkdown(&out, api.Plan{Revision: "r1", OpenConnections: open}, false))
	golden(t, "open-connections", out.String())
}
