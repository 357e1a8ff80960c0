package explain

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// routesWithOwnAddresses is packetRoutes with the addresses of the bridge and of the DNS server.
func routesWithOwnAddresses(to netip.Addr) linux.NextHop {
	if slices.Contains(goldentest.Addresses("10.244.1.1", "10.96.0.10"), to) {
		return linux.NextHop{Local: true, Source: to}
	}
	return packetRoutes(to)
}

// TestExplainPolicies traces the packets of the section queries, "MODE FROM TO", through the compiled rules.
func TestExplainPolicies(t *testing.T) {
	goldentest.Run(t, "testdata/explain_policies.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		policies, _ := c.Section("policies")
		queries, _ := c.Section("queries")

		var out strings.Builder
		for line := range strings.Lines(queries) {
			words := strings.Fields(line)
			to, err := api.ParsePacketTarget(words[2])
			if err != nil {
				t.Fatal(err)
			}

			p := explainerOf(t, roundtest.WithPolicies(words[0], policies), record.Alive)
			p.Hop = routesWithOwnAddresses
			p.Query = api.PacketQuery{From: words[1], To: to}
			trace, err := p.Explain()
			if err != nil {
				t.Fatal(err)
			}

			out.WriteString(line)
			fmt.Fprintf(&out, "  verdict: %s %s\n", trace.Reach.Verdict, trace.Warnings)
			for _, path := range trace.Paths {
				fmt.Fprintln(&out, strings.TrimRight(fmt.Sprintf("  %s %s %s", path.Outcome, path.Destination, path.Reason), " "))
				for _, c := range path.Policies {
					fmt.Fprintf(&out, "    %s %s on %s, from the documents %t: %s\n",
						c.Verdict, c.Direction, c.End.Node, c.FromDocuments, c.Message)
					if c.Remedy != "" {
						fmt.Fprintf(&out, "      %s\n", c.Remedy)
					}
				}
			}
			for _, n := range trace.Notes {
				fmt.Fprintf(&out, "  note: %s\n", n)
			}
		}
		return map[string]string{"answers": out.String()}
	})
}

// TestExplainStaleKernel checks the note for a kernel that does not have the policies of the documents.
func TestExplainStaleKernel(t *testing.T) {
	p := explainerOf(t, roundtest.WithPolicies("enforce", roundtest.IngressPolicy("")), record.Alive)
	p.Tables = newTracer(t, record.Alive).Tables
	p.Query.From = "default/b"
	p.Query.To, _ = api.ParsePacketTarget("10.244.1.11:80")

	trace, err := p.Explain()
	const want = "the kernel and the documents disagree about ingress of default/a; see `poplin status`"
	if err != nil || trace.Paths[0].Outcome != "forwarded" || !slices.Contains(trace.Notes, want) {
		t.Errorf("%v\n%s", err, packetLines(trace))
	}
}

func TestServiceNamesPolicies(t *testing.T) {
	p := explainerOf(t, roundtest.WithPolicies("enforce", roundtest.IngressPolicy("")), record.Alive)
	for name, want := range map[string]bool{"web": true, "nobody": false} {
		e, err := Service(p.Snapshot, schema.Name{Namespace: "default", Name: name}, ServiceFacts{Observed: p.Tables})
		if got := strings.Contains(fmt.Sprint(e.Notes), "NetworkPolicy allows: default/p (all.yaml:"); err != nil || got != want {
			t.Errorf("%s: %v %v", name, e.Notes, err)
		}
	}
}

// TestExplainOtherEnd checks the notes about a node whose answer comes from the documents.
func TestExplainOtherEnd(t *testing.T) {
	documents := roundtest.WithPolicies("enforce", roundtest.IngressPolicy("{}"))
	behind := explainerOf(t, documents, record.Alive)
	behind.Result.View.Peer("node-2").Digest = "earlier"

	if got := packetLines(behind.mustExplain(t, "a", "10.244.2.11:80")); !strings.Contains(got, "note: node-2 follows another revision") {
		t.Error(got)
	}
	if got := explainerOf(t, documents, record.Failed).mustExplain(t, "a", "10.244.2.11:80").Reach; got.Verdict != api.Fails {
		t.Errorf("with a failed node: %+v", got)
	}
}

// TestExplainUnmasqueradedPod checks that a pod keeps its address on the way to a node that is exempt from masquerading.
func TestExplainUnmasqueradedPod(t *testing.T) {
	p := explainerOf(t, roundtest.WithPolicies("enforce", roundtest.IngressPolicy("{from: [{podSelector: {}}]}")), record.Alive)
	verdict := func() string { return p.mustExplain(t, "b", "192.0.2.1:30080").Paths[0].Policies[1].Verdict }

	masqueraded := verdict()
	p.Inputs.Revision.Config.Cluster.Masquerade.Exclude = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	if exempt := verdict(); masqueraded != verdictDenied || exempt != verdictAllowed {
		t.Errorf("ingress is %s with masquerading, and %s without", masqueraded, exempt)
	}
}
