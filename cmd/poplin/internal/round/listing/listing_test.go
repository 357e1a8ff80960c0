//gate:norace The package has no goroutines.

package listing

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/report"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

const documents = `
--- {apiVersion: v1, kind: Pod, metadata: {name: web-1, labels: {app: web}}, spec: {nodeName: node-1}}
--- {apiVersion: v1, kind: Pod, metadata: {name: web-2, labels: {app: web}}, spec: {nodeName: node-2}}
--- {apiVersion: v1, kind: Pod, metadata: {name: web-3, labels: {app: web}}, spec: {nodeName: node-3}}
--- {apiVersion: v1, kind: Pod, metadata: {name: web-4, labels: {app: web}}, spec: {nodeName: node-4}}
--- {apiVersion: v1, kind: Pod, metadata: {name: new}, spec: {nodeName: node-2}}
--- {apiVersion: v1, kind: Pod, metadata: {name: proxy, namespace: edge}, spec: {nodeName: node-2, hostNetwork: true}}
--- {apiVersion: v1, kind: Service, metadata: {name: alias}, spec: {type: ExternalName, externalName: example.org}}
--- {apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop, labels: {tier: back}},
  spec: {selector: {app: db}, ports: [{port: 5432}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: web},
  spec: {type: NodePort, clusterIP: 10.96.7.7, selector: {app: web}, ports: [{name: http, port: 80, nodePort: 30080}]}}`

func addresses(text string) []netip.Addr { return []netip.Addr{netip.MustParseAddr(text)} }

func peer(number int, state record.Liveness, pods ...record.Pod) peerlist.Peer {
	info := record.Info{Underlay: addresses(fmt.Sprint("192.0.2.", number)), HasHostPods: true}
	name := fmt.Sprint("node-", number)
	return peerlist.Peer{ID: "1", Peer: record.Peer{Name: name, State: state, Info: info, Pods: record.NormalizePods(pods)}}
}

// lastRound returns the snapshot of node-1 in a cluster with some nodes and more documents.
func lastRound(t testing.TB, nodes int, more string, in round.Inputs) round.Snapshot {
	text := `--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman]}}`
	for n := 1; n <= nodes; n++ {
		text += fmt.Sprintf(`
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [192.0.2.%[1]d]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: s%[1]d}, spec: {node: node-%[1]d, cidrs: [10.244.%[1]d.0/24]}}`, n)
	}

	files := []schema.File{{Path: "cluster.yaml", Content: []byte(text)}}
	for i, part := range strings.Split(more, "\f") {
		files = append(files, schema.File{Path: fmt.Sprintf("more-%05d.yaml", i), Content: []byte(part)})
	}
	c, diagnostics := parser.New().Parse(files)
	if c == nil {
		t.Fatal(diagnostics)
	}

	in.Host = compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", MTU: 1500, Addresses: addresses("192.0.2.1")}}
	in.Gossip, in.Members.Joined = true, true
	in.Revision = &revision.Revision{Config: c}
	in.Revision = new(round.RuntimePods).AddTo(in.Revision, in)
	return round.Snapshot{Inputs: in, Result: round.Compute(in, compile.New())}
}

// sample has node-2 with containers, node-3 of release 0.1.0 that has failed, and node-4 that has never run.
func sample(t *testing.T) round.Snapshot {
	container := func(name, address string) record.Pod {
		return record.Pod{Namespace: "default", Name: name, Engine: "podman", Addresses: addresses(address), Ready: true}
	}
	job := container("job-node-2", "10.244.2.9")
	job.Labels, job.Digests = map[string]string{"team": policy.OtherValue}, record.DigestLabels(map[string]string{"team": "Blue"})

	return lastRound(t, 4, documents, round.Inputs{
		PodsUp:     map[string]bool{"default_web-1": true},
		Containers: []round.Container{{Pod: container("job-node-1", "10.244.1.9")}},
		Members: peerlist.Snapshot{Peers: []peerlist.Peer{
			peer(2, record.Alive, job, record.Pod{Namespace: "edge", Name: "proxy"},
				record.Pod{Namespace: "default", Name: "web-2", Addresses: addresses("10.244.2.2"), Ready: true}),
			peer(3, record.Failed, container("job-node-3", "10.244.3.9"),
				record.Pod{Namespace: "default", Name: "web-3", Addresses: addresses("10.244.3.2"), Ready: true}),
		}},
	})
}

func listPods(t *testing.T, q api.ListQuery) api.Pods {
	t.Helper()
	list, err := Pods(sample(t), map[schema.Name]map[string]string{{Namespace: "default", Name: "job-node-1"}: {"team": "Blue"}}, q)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestPodsOfAllNodes(t *testing.T) {
	var got []string
	for _, p := range listPods(t, api.ListQuery{}).Pods {
		got = append(got, fmt.Sprintf("%s/%s %s %v %t %q %v: %s",
			p.Namespace, p.Name, p.Node, p.Addresses, p.Ready, p.Origin, p.Labels, p.Reason))
	}

	want := []string{
		`default/job-node-1 node-1 [10.244.1.9] false "podman:job" map[]: has no interface yet`,
		`default/job-node-2 node-2 [10.244.2.9] true "" map[]: `,
		`default/job-node-3 node-3 [10.244.3.9] false "" map[]: its node has failed`,
		`default/new node-2 [] false "more-00000.yaml:6" map[]: its node has not published it`,
		`default/web-1 node-1 [10.244.1.2] true "more-00000.yaml:2" map[app:web]: `,
		`default/web-2 node-2 [10.244.2.2] true "more-00000.yaml:3" map[app:web]: `,
		`default/web-3 node-3 [10.244.3.2] false "more-00000.yaml:4" map[app:web]: its node has failed`,
		`default/web-4 node-4 [] false "more-00000.yaml:5" map[app:web]: its node has published nothing`,
		`edge/proxy node-2 [192.0.2.2] false "more-00000.yaml:7" map[]: its node reports that it is not ready`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestPodQueries(t *testing.T) {
	for q, want := range map[api.ListQuery]string{
		{Namespace: "edge"}:                          "1: proxy",
		{Namespace: "none"}:                          "0:",
		{Node: "node-3"}:                             "2: job-node-3 web-3",
		{Selector: "team=Blue"}:                      "2: job-node-1 job-node-2",
		{Selector: "!app,!team"}:                     "2: new proxy",
		{Search: "WEB node-2"}:                       "1: web-2",
		{Search: "edge/ 192.0.2."}:                   "1: proxy",
		{Search: "APP=w 10.244"}:                     "3: web-1 web-2 web-3",
		{Search: "team=Blue"}:                        "2: job-node-1 job-node-2",
		{Search: "team=B"}:                           "0:",
		{Search: "team=*"}:                           "0:",
		{Selector: "app=web", Offset: 1, Limit: 2}:   "4: web-2 web-3",
		{Selector: "app=web", Offset: 3, Limit: 100}: "4: web-4",
		{Offset: 100}:                                "9:",
	} {
		list := listPods(t, q)
		got := fmt.Sprint(list.Total, ":")
		for _, p := range list.Pods {
			got += " " + p.Name
		}
		if got != want || list.Pods == nil {
			t.Errorf("%+v: %q, want %q", q, got, want)
		}
	}
}

func TestIncompleteLists(t *testing.T) {
	const silent, old = "nothing is known about containers on node-4", "the selector needs labels that are not known for some pods on node-3"
	for q, want := range map[api.ListQuery][]string{
		{}:                                    {silent},
		{Selector: "team"}:                    {silent, old},
		{Selector: "team", Namespace: "edge"}: {silent},
		{Selector: "team", Node: "node-2"}:    nil,
	} {
		if got := listPods(t, q).Incomplete; !cmp.Equal(got, want) {
			t.Errorf("%+v: %q, want %q", q, got, want)
		}
	}
}

func TestServiceQueries(t *testing.T) {
	snap := sample(t)
	for q, want := range map[api.ListQuery]string{
		{}:                          "3, 1 unavailable: db alias web",
		{Offset: 1, Limit: 1}:       "3, 1 unavailable: alias",
		{Offset: 3}:                 "3, 1 unavailable:",
		{Namespace: "default"}:      "2, 0 unavailable: alias web",
		{Search: "nodeport"}:        "1, 0 unavailable: web",
		{Search: "30080 10.96.7.7"}: "1, 0 unavailable: web",
		{Search: "80/tcp app=web"}:  "1, 0 unavailable: web",
		{Search: "Tier=back shop/"}: "1, 1 unavailable: db",
		{Search: "web 5432"}:        "0, 0 unavailable:",
	} {
		list, page := Services(snap, q)
		got := fmt.Sprintf("%d, %d unavailable:", list.Total, list.Unavailable)
		for _, s := range list.Services {
			got += " " + s.Name
		}
		if got != want || list.Services == nil || len(page) != len(list.Services) {
			t.Errorf("%+v: %q, want %q", q, got, want)
		}
	}
}

// BenchmarkPage measures the answers for a page, with 10,000 services and 10,000 pods on 50 nodes.
func BenchmarkPage(b *testing.B) {
	var text strings.Builder
	pods := make([][]record.Pod, 51)
	for i := range 10000 {
		node := 2 + i%49
		fmt.Fprintf(&text, `--- {apiVersion: v1, kind: Service, metadata: {name: s%d},
  spec: {clusterIP: 10.96.%d.%d, selector: {app: s%[1]d}, ports: [{port: 80}]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: s%[1]d, labels: {app: s%[1]d}},
  spec: {nodeName: node-%[4]d}}`+"\f", i, 1+i/200, 1+i%200, node)

		address := addresses(fmt.Sprintf("10.244.%d.%d", node, 2+i/49))
		pods[node] = append(pods[node], record.Pod{Namespace: "default", Name: fmt.Sprint("s", i), Addresses: address, Ready: true})
	}

	var in round.Inputs
	for node := 2; node <= 50; node++ {
		in.Members.Peers = append(in.Members.Peers, peer(node, record.Alive, pods[node]...))
	}
	snap := lastRound(b, 50, text.String(), in)
	summary := report.Summarize(snap)
	snap.Result.State = reconciler.State{}

	for name, answer := range map[string]func(){
		"summary":         func() { report.Summarize(snap) },
		"status":          func() { report.BriefStatus("node-1", revision.State{}, snap, summary) },
		"pods":            func() { _, _ = Pods(snap, nil, api.ListQuery{Limit: 100}) },
		"pods-search":     func() { _, _ = Pods(snap, nil, api.ListQuery{Limit: 100, Search: "s77"}) },
		"services":        func() { Services(snap, api.ListQuery{Limit: 100}) },
		"services-search": func() { Services(snap, api.ListQuery{Limit: 100, Search: "s77"}) },
		"explain": func() {
			_, _ = explain.Service(snap, schema.Name{Namespace: "default", Name: "s77"}, explain.ServiceFacts{})
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				answer()
			}
		})
	}
}
