package web

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/metrics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

const documents = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  ingress:
    classes: [{name: public}, {name: private, challenge: none}]
    acme: {server: "https://ca.example/dir"}
---
apiVersion: v1
kind: List
items:
- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a, labels: {edge: "1"}}, spec: {addresses: [192.0.2.1]}}
- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b, labels: {edge: "1"}}, spec: {addresses: [192.0.2.2]}}
- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: c, labels: {edge: "1"}}, spec: {addresses: [192.0.2.3]}}
- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: d, labels: {edge: "1"}}, spec: {addresses: [192.0.2.4]}}
- {apiVersion: v1, kind: Pod, metadata: {name: proxy, labels: {poplin/ingress-class: public}}, spec: {nodeSelector: {edge: "1"}}}
- {apiVersion: v1, kind: Pod, metadata: {name: inner, labels: {poplin/ingress-class: private}}, spec: {nodeName: a}}
- {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {nodeName: b}}
- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: site, annotations: {poplin/source-ranges: 10.0.0.0/8}}
  spec:
    ingressClassName: public
    tls: [{hosts: [site.example]}]
    rules: [{host: site.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}]}}]
`

const own = "default_proxy-a"

var compareAddresses = cmpopts.EquateComparable(netip.Addr{}, netip.AddrPort{})

// testRound is a round on node a. Node b publishes its proxy, and one that no document has. Node c publishes a container
// with the name of its proxy, node d an address of node b, and the removed node e all that it used to.
func testRound(t *testing.T) round.Snapshot { return roundOf(t, documents) }

// roundOf is testRound with other documents.
func roundOf(t *testing.T, documents string) round.Snapshot {
	pod := func(name, address string) record.Pod {
		return record.Pod{Namespace: "default", Name: name, Addresses: goldentest.Addresses(address), Ready: true, ProxyKey: "key-" + name}
	}
	peer := func(name, subnet string, pods ...record.Pod) record.Peer {
		return record.Peer{Name: name, State: record.Alive, Subnets: []netip.Prefix{netip.MustParsePrefix(subnet)}, Pods: pods}
	}

	container := pod("proxy-c", "10.244.3.2")
	container.Engine = schema.Docker

	v := view.View{
		Self: view.Self{Name: "a", Subnets: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")}},
		Peers: []record.Peer{
			peer("b", "10.244.2.0/24", pod("other", "10.244.2.4"), pod("proxy-b", "10.244.2.2"), pod("web", "10.244.2.3")),
			peer("c", "10.244.3.0/24", container),
			peer("d", "10.244.4.0/24", pod("proxy-d", "10.244.2.9")),
			peer("e", "10.244.5.0/24", pod("proxy-e", "10.244.5.2")),
		},
	}
	v.Peers[0].Sources = goldentest.Addresses("192.0.2.102")

	config := goldentest.Config(t, documents)
	snap := round.Snapshot{Inputs: round.Inputs{Revision: &revision.Revision{Config: config}}}
	snap.Inputs.Node = "a"
	snap.Result.View = v
	snap.Result.Services = services.NewResolver(config).Resolve(v, nil)
	snap.Result.PodAddresses = map[schema.Name][]netip.Addr{{Namespace: "default", Name: "proxy-a"}: goldentest.Addresses("10.244.1.2")}
	return snap
}

// prepared returns Proxies that have the tables of a round, and the number of rounds that they request.
func prepared(t *testing.T, snap round.Snapshot) (*Proxies, *atomic.Int32) {
	kicks := new(atomic.Int32)
	p := New(Options{RunDir: t.TempDir(), Kick: func() { kicks.Add(1) }, Log: slog.New(slog.DiscardHandler)})

	p.Prepare(snap.Inputs, snap.Result, map[string]uint64{own: 7})
	p.update()
	return p, kicks
}

func TestTable(t *testing.T) {
	p, _ := prepared(t, testRound(t))
	table := p.nextTable(t.Context(), own, "")

	peers := []ingress.Peer{
		{Node: "b", Address: netip.MustParseAddrPort("10.244.2.2:7443"), Fingerprint: "key-proxy-b", Alive: true},
		{Node: "c", Alive: true},
		{Node: "d", Alive: true},
	}
	if diff := cmp.Diff(peers, table.Peers, compareAddresses); diff != "" {
		t.Errorf("peers: %s", diff)
	}

	endpoints := []ingress.Endpoint{{Address: netip.MustParseAddrPort("10.244.2.3:8080"), Weight: 1}}
	if diff := cmp.Diff(endpoints, table.Backends[table.Routes[0].Backend], compareAddresses); diff != "" {
		t.Errorf("endpoints: %s", diff)
	}

	for _, a := range goldentest.Addresses("192.0.2.1", "192.0.2.4", "192.0.2.102", "10.244.1.1", "10.244.2.0", "10.244.2.1") {
		if !slices.Contains(table.Hidden, a) {
			t.Errorf("%s is not hidden", a)
		}
	}
	if slices.Contains(table.Hidden, netip.MustParseAddr("10.244.2.3")) {
		t.Error("the address of a pod is hidden")
	}

	for _, pod := range []string{"default_inner", "default_web"} {
		if other := p.nextTable(t.Context(), pod, ""); len(other.Routes)+len(other.Peers)+len(other.Certificates)+len(other.ACME.Server) > 0 {
			t.Errorf("%s gets what belongs to another class: %+v", pod, other)
		}
	}
}

// TestNoTableBeforeGossip matters after a restart of the daemon: a table without the pods of other nodes would fail requests.
func TestNoTableBeforeGossip(t *testing.T) {
	snap := testRound(t)
	p := New(Options{RunDir: t.TempDir(), Kick: func() {}, Log: slog.New(slog.DiscardHandler)})

	snap.Inputs.Gossip = true
	p.Prepare(snap.Inputs, snap.Result, nil)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if table := p.nextTable(ended, own, ""); table != nil || len(p.prepared) > 0 {
		t.Errorf("got the table %+v", table)
	}
}

func TestSilentProxy(t *testing.T) {
	snap := testRound(t)

	synctest.Test(t, func(t *testing.T) {
		p, kicks := prepared(t, snap)
		published := func() string { return p.WithKeys([]record.Pod{{Namespace: "default", Name: "proxy-a"}})[0].ProxyKey }
		isDown := func(problem record.Problem) bool {
			return problem.Code == "proxy-down" && problem.Subject == "class public"
		}

		p.receive(own, ingress.Report{Fingerprint: "key"})
		p.receive(own, ingress.Report{Fingerprint: "key"})
		synctest.Wait()
		if published() != "key" || kicks.Load() != 1 || slices.ContainsFunc(p.Problems(snap), isDown) {
			t.Errorf("after two reports: key %q, %d rounds, problems %v", published(), kicks.Load(), p.Problems(snap))
		}

		time.Sleep(2 * silence) // of the simulated clock
		if published() != "" || kicks.Load() != 2 || !slices.ContainsFunc(p.Problems(snap), isDown) {
			t.Errorf("after silence: key %q, %d rounds, problems %v", published(), kicks.Load(), p.Problems(snap))
		}
	})
}

func put(p *Proxies, report string) int {
	response := httptest.NewRecorder()
	p.handler().ServeHTTP(response, httptest.NewRequest("PUT", "/v1/proxies/"+own+"/report", strings.NewReader(report)))
	return response.Code
}

// TestProxyCannotLoadTheDaemon matters because a proxy faces the internet, and the daemon runs the network.
func TestProxyCannotLoadTheDaemon(t *testing.T) {
	snap := testRound(t)

	synctest.Test(t, func(t *testing.T) {
		p, kicks := prepared(t, snap)

		put(p, `{"fingerprint": "key", "certificates": [`+strings.Repeat("{},", 10_000)+`{"name": "site.example"}]}`)
		if kept := p.snapshot()[own].report.Certificates; len(kept) != 1 || cap(kept) > 2 {
			t.Errorf("the daemon keeps %d certificates, with room for %d", len(kept), cap(kept))
		}

		for _, invalid := range []string{`{"certificates": {}}`, `{"traffic": [1]}`, `{"fingerprint": "` + strings.Repeat("x", 100) + `"}`} {
			if code := put(p, invalid); code != 400 {
				t.Errorf("%s: status %d", invalid, code)
			}
		}

		for i := range 200 {
			put(p, fmt.Sprintf(`{"fingerprint": "key-%d"}`, i))
			time.Sleep(10 * time.Millisecond) // of the simulated clock
		}
		if rounds := kicks.Load(); rounds < 2 || rounds > 4 {
			t.Errorf("200 keys in two seconds cause %d rounds", rounds)
		}
	})
}

func TestCertificateProblems(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()

	for _, c := range []struct {
		origin      ingress.Origin
		age, left   time.Duration
		failure     string
		wantProblem record.ProblemCode
	}{
		{"", 0, 0, "", ""},
		{"", 0, 0, "no such host", "certificate-missing"},
		{ingress.Ordered, 61 * day, 29 * day, "", ""},
		{ingress.Ordered, 61 * day, 29 * day, "rate limited", "certificate-expiring"},
		{ingress.Copied, 77 * day, 13 * day, "", "certificate-expiring"},
		{ingress.Copied, day, 5 * day, "", ""},
		{ingress.FromFiles, day, 5 * day, "", "certificate-expiring"},
		{ingress.FromFiles, day, 15 * day, "", ""},
		{ingress.FromFiles, day, -time.Second, "", "certificate-missing"},
	} {
		state := ingress.CertificateState{Origin: c.origin, NotBefore: now.Add(-c.age), NotAfter: now.Add(c.left), Failure: c.failure}
		if got, _ := certificateProblem(state, now); got.Code != c.wantProblem || !strings.Contains(got.What, c.failure) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

// TestMetrics also checks that a proxy cannot invent series, and that the manual has all metrics and no others.
func TestMetrics(t *testing.T) {
	snap := testRound(t)
	p, _ := prepared(t, snap)

	traffic := ingress.Traffic{Document: "default/site", Responses: [5]uint64{1: 3}}
	body, _ := json.Marshal(ingress.Report{
		Fingerprint:  "key",
		Traffic:      []ingress.Traffic{traffic, traffic, {Document: "invented"}},
		Certificates: []ingress.CertificateState{{Name: "site.example", Failure: "timeout"}, {Name: "invented", Failure: "timeout"}},
	})

	put(p, string(body))

	m := metrics.New(func() metrics.Node { return metrics.Node{} })
	m.Register(p.Collector(func() round.Snapshot { return snap }))
	response := httptest.NewRecorder()
	m.ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))
	text := response.Body.String()

	for line, want := range map[string]bool{
		`poplin_ingress_up{class="public"} 1`:                                                       true,
		`poplin_ingress_up{class="private"} 0`:                                                      true,
		`poplin_ingress_requests_total{class="public",code="2xx",ingress="default/site"} 3`:         true,
		`poplin_ingress_endpoints{class="public",ingress="default/site"} 1`:                         true,
		`poplin_ingress_certificate_expiry_timestamp_seconds{class="public",name="site.example"} 0`: true,
		`invented`: false,
	} {
		if strings.Contains(text, line) != want {
			t.Errorf("has %s: %t\n%s", line, !want, text)
		}
	}

	page, err := os.ReadFile("../../../../../docs/reference/proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	names := func(pattern, text string) (out []string) {
		for _, match := range regexp.MustCompile(pattern+`(poplin_ingress_\w+)`).FindAllStringSubmatch(text, -1) {
			out = append(out, match[1])
		}
		return slices.Compact(slices.Sorted(slices.Values(out)))
	}
	if diff := cmp.Diff(names("# TYPE ", text), names("`", string(page))); diff != "" {
		t.Errorf("metrics (-exported +documented): %s", diff)
	}
}
