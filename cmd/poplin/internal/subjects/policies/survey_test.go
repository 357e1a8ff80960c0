package policies

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// surveyText lets only web reach db, and lets web reach only db and DNS. db is on node-2.
const surveyText = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: test}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], networkPolicy: audit, alerts: {deniedFor: 10m}}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop, labels: {app: web}}, spec: {nodeName: node-1}}
- {apiVersion: v1, kind: Pod, metadata: {name: replica, namespace: shop, labels: {app: replica}}, spec: {nodeName: node-1}}
- {apiVersion: v1, kind: Pod, metadata: {name: db, namespace: shop, labels: {app: db}}, spec: {nodeName: node-2}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: db, namespace: shop}
  spec: {podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 5432}]}]}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: web, namespace: shop}
  spec:
    podSelector: {matchLabels: {app: web}}
    policyTypes: [Egress]
    egress:
    - {to: [{podSelector: {matchLabels: {app: db}}}], ports: [{port: 5432}]}
    - to: [{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]
`

// trackedFlows is a table of connections whose read ends with err.
type trackedFlows struct {
	flows []nft.Flow
	err   error
}

func (k *trackedFlows) VisitOpen(_ context.Context, visit func(nft.Flow)) error {
	for _, f := range k.flows {
		visit(f)
	}
	return k.err
}

func tcpFlow(from, to string) nft.Flow {
	return nft.Flow{Source: netip.MustParseAddr(from), Destination: netip.MustParseAddrPort(to), Protocol: schema.TCP}
}

// surveyBench has three nodes whose questions reach each other.
type surveyBench struct {
	nodes  map[string]*Survey
	tables map[string]*trackedFlows
	peers  []peerlist.Peer
}

func newSurveyBench(t *testing.T) *surveyBench {
	pod := func(name, address string) record.Pod {
		return record.Pod{Namespace: "shop", Name: name, Addresses: goldentest.Addresses(address)}
	}
	pods := [][]record.Pod{{pod("replica", "10.244.1.3"), pod("web", "10.244.1.2")}, {pod("db", "10.244.2.2")}, nil}

	var all []record.Peer
	for i, own := range pods {
		all = append(all, record.Peer{
			Name: fmt.Sprint("node-", i+1), State: record.Alive, Pods: own, Info: record.Info{Digest: "1"},
			Subnets: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", i+1))},
		})
	}

	b := &surveyBench{nodes: map[string]*Survey{}, tables: map[string]*trackedFlows{}}
	b.peers = []peerlist.Peer{{Peer: all[0]}, {Peer: all[1]}}
	current := &revision.Revision{Config: goldentest.Config(t, surveyText), Digest: "1"}
	for i, n := range all {
		var snap round.Snapshot
		snap.Inputs.Node, snap.Inputs.Revision = n.Name, current
		snap.Result.View.Self = view.Self{Name: n.Name, Subnets: n.Subnets, Pods: n.Pods}
		snap.Result.View.Peers = slices.Delete(slices.Clone(all), i, i+1)

		b.tables[n.Name] = &trackedFlows{}
		b.nodes[n.Name] = &Survey{
			Denials: NewDenials(nil, slog.New(slog.DiscardHandler)), Kernel: b.tables[n.Name], Ask: b.ask,
			LastRound: func() round.Snapshot { return snap },
			Members:   func() peerlist.Snapshot { return peerlist.Snapshot{Peers: b.peers} },
		}
	}
	return b
}

func (b *surveyBench) ask(ctx context.Context, peers []string, question json.RawMessage) map[string]json.RawMessage {
	out := map[string]json.RawMessage{}
	for _, name := range peers {
		if n := b.nodes[name]; n != nil {
			out[name] = n.Answer(ctx, question)
		}
	}
	return out
}

// connect adds a connection to the tables of both nodes with pods.
func (b *surveyBench) connect(f nft.Flow) {
	for _, name := range []string{"node-1", "node-2"} {
		b.tables[name].flows = append(b.tables[name].flows, f)
	}
}

func wantConnections(t *testing.T, list []api.OpenConnection, want ...string) {
	t.Helper()

	var got []string
	for _, c := range list {
		got = append(got, fmt.Sprintf("%s@%s %s:%d %s %d", c.From.Pod, c.From.Node, c.To.Pod, c.Port, c.Directions, c.Connections))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestThirdNodeListsOpenConnections(t *testing.T) {
	b := newSurveyBench(t)
	b.connect(tcpFlow("10.244.1.3", "10.244.2.2:5432"))
	b.connect(tcpFlow("10.244.1.3", "10.244.2.2:5432"))
	b.connect(tcpFlow("10.244.1.2", "10.244.2.2:5432"))
	b.connect(tcpFlow("10.244.1.2", "10.244.2.2:22"))
	b.connect(tcpFlow("10.244.1.2", "10.96.0.10:53"))
	b.connect(tcpFlow("10.244.1.2", "10.244.1.2:80")) // to itself, through a Service
	b.connect(tcpFlow("10.244.1.2", "203.0.113.9:443"))
	b.connect(tcpFlow("10.244.1.0", "10.244.2.2:9187"))
	b.tables["node-1"].flows[7].FromHost = true

	own := tcpFlow("10.244.2.1", "10.244.2.2:5432")
	own.FromHost = true
	b.tables["node-2"].flows = append(b.tables["node-2"].flows, own)

	got := b.nodes["node-3"].Cluster(t.Context())
	wantConnections(t, got.Open, "shop/replica@node-1 shop/db:5432 [ingress] 2", "shop/web@node-1 shop/db:22 [egress ingress] 1",
		"shop/web@node-1 :443 [egress] 1", "@node-1 shop/db:9187 [ingress] 1")
	if len(got.Nodes) != 3 || len(got.Incomplete) > 0 {
		t.Errorf("nodes %q, incomplete: %q", got.Nodes, got.Incomplete)
	}
}

func TestPlanJudgesOpenConnectionsByItsRevision(t *testing.T) {
	b := newSurveyBench(t)
	b.connect(tcpFlow("10.244.1.2", "10.244.2.2:5432"))
	b.connect(tcpFlow("10.244.1.3", "10.244.2.2:5432"))

	plan := func(edits ...string) []api.OpenConnection {
		var p api.Plan
		b.nodes["node-3"].AddToPlan(t.Context(), &p, goldentest.Config(t, strings.NewReplacer(edits...).Replace(surveyText)))
		return p.OpenConnections
	}

	wantConnections(t, plan("labels: {app: web}", "labels: {app: old}", "labels: {app: replica}", "labels: {app: web}"),
		"shop/web@node-1 shop/db:5432 [ingress] 1")
	wantConnections(t, plan("name: replica", "name: another"))
	wantConnections(t, plan("networkPolicy: audit", `networkPolicy: "off"`))
}

func TestSurveyNamesWhatIsMissing(t *testing.T) {
	b := newSurveyBench(t)
	b.peers[0].Digest = "2"
	b.tables["node-2"].err = os.ErrDeadlineExceeded
	b.peers = append(b.peers,
		peerlist.Peer{Peer: record.Peer{Name: "dead", State: record.Failed}},
		peerlist.Peer{Peer: record.Peer{Name: "silent", State: record.Alive, Info: record.Info{Digest: "1"}}},
		peerlist.Peer{Peer: record.Peer{Name: "router", State: record.Alive}, External: true},
		peerlist.Peer{Peer: record.Peer{Name: "starting", State: record.Alive}})

	got := b.nodes["node-3"].Cluster(t.Context()).Incomplete
	want := []string{"dead: the node has failed", "node-1: the answer is for the policies of another revision",
		"node-2: only the open connections that could be read", "silent: no answer", "starting: the daemon is starting"}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q", got)
	}
}

func TestOutsideClientsHideNoPod(t *testing.T) {
	b := newSurveyBench(t)
	f, denials := tcpFlow("198.18.0.0", "10.244.2.2:5432"), map[api.Denial]api.Denial{}
	table := b.tables["node-2"]
	for range maxFlows + 1 {
		f.Source = f.Source.Next()
		table.flows = append(table.flows, f)
	}
	b.connect(tcpFlow("10.244.1.3", "10.244.2.2:5432"))

	var plan api.Plan
	b.nodes["node-3"].AddToPlan(t.Context(), &plan, b.nodes["node-3"].LastRound().Inputs.Revision.Config)
	wantConnections(t, plan.OpenConnections[:1], "shop/replica@node-1 shop/db:5432 [ingress] 1")
	if len(plan.OpenConnections) > maxEntries || !strings.Contains(fmt.Sprint(plan.Notes), "node-2: only 2000 of 20001 groups") {
		t.Errorf("%d connections, notes: %q", len(plan.OpenConnections), plan.Notes)
	}

	table.flows = nil
	for port := range uint16(maxEntries + 1) {
		d := api.Denial{Port: port, Last: time.Now()}
		if port == 0 { // the oldest
			d.From.Pod = "shop/replica"
		}
		denials[d] = d
	}
	b.nodes["node-2"].Denials.denials.entries = denials

	got := b.nodes["node-3"].Cluster(t.Context()).Denials
	if len(got) != maxEntries || !slices.ContainsFunc(got, func(d api.Denial) bool { return d.From.Pod != "" && d.Node == "node-2" }) {
		t.Errorf("%d denials, or that of the pod is missing", len(got))
	}
}

func TestConnectionsToLinkLocalServicesAreListed(t *testing.T) {
	b := newSurveyBench(t)
	b.connect(tcpFlow("10.244.1.2", "169.254.169.254:80"))
	b.connect(tcpFlow("10.244.1.2", "224.0.0.251:5353"))

	wantConnections(t, b.nodes["node-3"].Cluster(t.Context()).Open, "shop/web@node-1 :80 [egress] 1")
}

func TestAnswerWithLongNamesFitsIntoAStream(t *testing.T) {
	n := newSurveyBench(t).nodes["node-2"]
	end := api.PacketEnd{Pod: "shop/" + strings.Repeat("p", 250), Node: "node-2"}
	n.Denials.denials.entries = map[api.Denial]api.Denial{}
	for port := range uint16(maxEntries) {
		d := api.Denial{From: end, To: end, Port: port, Last: time.Now()}
		n.Denials.denials.entries[d] = d
	}

	encoded := n.Answer(t.Context(), fmt.Appendf(nil, `{"topic": "denials", "limit": %d}`, maxEntries))
	var a surveyAnswer
	if err := json.Unmarshal(encoded, &a); err != nil || len(encoded) > 1<<20 {
		t.Fatalf("%d bytes, %v", len(encoded), err)
	}
	if want := fmt.Sprintf("only %d of 2000 denials", len(a.Denials)); len(a.Incomplete) != 1 || !strings.HasPrefix(a.Incomplete[0], want) {
		t.Errorf("%d denials, incomplete: %q", len(a.Denials), a.Incomplete)
	}
}

func TestAnswersBeyondTheLimitsAreRefused(t *testing.T) {
	for name, a := range map[string]surveyAnswer{
		"rows":       {Open: make([]api.OpenConnection, maxEntries+1)},
		"reasons":    {Incomplete: make([]string, 100)},
		"directions": {Open: []api.OpenConnection{{Directions: make([]string, 3)}}},
		"bytes":      {Incomplete: []string{strings.Repeat("x", 1<<20)}},
	} {
		n := newSurveyBench(t).nodes["node-3"]
		n.Ask = func(context.Context, []string, json.RawMessage) map[string]json.RawMessage {
			encoded, _ := json.Marshal(a)
			return map[string]json.RawMessage{"node-1": encoded, "node-2": json.RawMessage("{}")}
		}

		got := n.Cluster(t.Context())
		if !slices.Equal(got.Nodes, []string{"node-2", "node-3"}) || !slices.Equal(got.Incomplete, []string{"node-1: an invalid answer"}) {
			t.Errorf("too many %s: nodes %q, %d reasons", name, got.Nodes, len(got.Incomplete))
		}
	}
}

func TestConcurrentRequestsShareOneQuestion(t *testing.T) {
	b := newSurveyBench(t)
	b.connect(tcpFlow("10.244.1.3", "10.244.2.2:5432"))

	synctest.Test(t, func(t *testing.T) {
		var questions atomic.Int32
		n, answered := b.nodes["node-3"], make(chan struct{})
		n.Ask = func(ctx context.Context, peers []string, question json.RawMessage) map[string]json.RawMessage {
			questions.Add(1)
			select {
			case <-answered:
				return b.ask(ctx, peers, question)
			case <-ctx.Done():
				return nil
			}
		}

		first, giveUp := context.WithCancel(t.Context())
		go n.Cluster(first)
		synctest.Wait()

		for range 20 {
			go func() {
				wantConnections(t, n.Cluster(t.Context()).Open, "shop/replica@node-1 shop/db:5432 [ingress] 1")
			}()
		}
		synctest.Wait()

		giveUp()
		synctest.Wait()
		close(answered)
		synctest.Wait()

		if got := questions.Load(); got != 1 {
			t.Errorf("the peers got %d questions", got)
		}
	})
}
