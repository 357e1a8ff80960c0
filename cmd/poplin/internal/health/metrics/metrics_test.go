package metrics

import (
	"errors"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// troubled returns a scrape of a node that has a sample of every metric.
func troubled() string {
	service := func(name string, port uint16, ready int) *services.Service {
		s := &services.Service{Document: &schema.Service{}, Frontends: make([]services.Frontend, 1)}
		s.Document.Meta.Name = schema.Name{Namespace: "shop", Name: name}
		f := &s.Frontends[0]
		f.Kind, f.Port, f.Ready, f.Total = services.ClusterIP, port, ready, 2
		return s
	}
	n := Node{
		Status: api.Status{
			Services: 3,
			Policies: &api.PolicySummary{Dropped: api.DenialCounts{Egress: 5}},
			Sync:     &syncstate.Status{Error: "no route to host"},
			Revision: "caf\xe9@4f2c9e1",
			Peers: []api.Peer{
				{Name: "beta", State: "alive", Silent: true, PathMTU: 1300, Path: &api.Path{Kind: "direct", RoundTrip: 0.02}},
			},
			Pods:    []api.Pod{{Namespace: "shop", Name: "a"}},
			Overlay: api.Overlay{Peers: []api.TunnelPeer{{Node: "beta", SentBytes: 1}, {Node: "beta", SentBytes: 2}}},
			Dropped: map[string]int{"pod shop/a foreign-source": 1, "tunnel foreign-source": 2},
			DNS:     &api.DNS{Stats: discovery.Stats{Replies: map[discovery.Outcome]uint64{{Type: "A", Rcode: "SERVFAIL"}: 4}}},
		},
		Alerts:   map[string]int{"peer-failed": 1},
		Selected: SelectServices([]*services.Service{service("a", 1, 2), service("b", 2, 2), service("down", 3, 0)}, 2),
	}
	n.Counters = map[object.Element]nft.Count{round.CounterKey(n.Selected[1].Frontends[0], object.SetConnections): {Packets: 7}}
	m, target := New(func() Node { return n }), &nft.Target{}
	m.RecordRound(reconciler.Round{Err: errors.New("failed"), Failed: map[reconciler.Target]bool{target: true}}, map[reconciler.Target]string{target: "nftables"})
	response := httptest.NewRecorder()
	m.ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))
	return response.Body.String()
}

func TestScrape(t *testing.T) {
	text := troubled()
	for line, want := range map[string]bool{
		`poplin_revision_info{digest="",revision="caf?@4f2c9e1"} 1`:          true,
		`poplin_apply_failures_total{target="nftables"} 1`:                   true,
		`poplin_drift_repaired_total{kind="table"} 0`:                        true,
		`poplin_policy_denials_total{action="dropped",direction="egress"} 5`: true,
		`poplin_policy_denials_total{action="audited",direction="egress"} 0`: true,
		`poplin_sync_up 0`:                                                          true,
		`poplin_sync_last_fetch_timestamp_seconds 0`:                                true,
		`poplin_peer_up{node="beta"} 0`:                                             true,
		`poplin_overlay_bytes_total{direction="transmit",node="beta"} 3`:            true,
		`poplin_dropped_packets_total{reason="foreign-source"} 3`:                   true,
		`poplin_service_connections_total{namespace="shop",service="a"} 7`:          true,
		`poplin_service_connections_total{namespace="shop",service="down"}`:         false,
		`poplin_service_endpoints{namespace="shop",service="down",state="ready"} 0`: true,
		`poplin_services_omitted 1`:                                                 true,
		`service="b"`:                                                               false,
	} {
		if strings.Contains(text, line) != want {
			t.Errorf("has %s: %t", line, !want)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

// TestNames checks that the documentation has all metrics, and that it and the alert
// rules have no others.
func TestNames(t *testing.T) {
	page, pageErr := os.ReadFile("../../../../../docs/reference/metrics.md")
	rules, rulesErr := os.ReadFile("../../../../../systemd/prometheus/alerts.yaml")
	ofProxies, proxiesErr := os.ReadFile("../../../../../docs/reference/proxy.md") // a test of package web compares it with their metrics
	if err := errors.Join(pageErr, rulesErr, proxiesErr); err != nil {
		t.Fatal(err)
	}
	text := troubled()
	for _, m := range regexp.MustCompile(`# TYPE (poplin_\w+)`).FindAllStringSubmatch(text, -1) {
		if !strings.Contains(string(page), "`"+m[1]+"`") {
			t.Errorf("%s is not documented", m[1])
		}
	}
	for _, name := range regexp.MustCompile(`\bpoplin_\w+`).FindAllString(string(page)+string(rules), -1) { // not __meta_poplin_…
		if !strings.Contains(text, "# TYPE "+name+" ") && !strings.Contains(string(ofProxies), "| `"+name+"` |") {
			t.Errorf("%s does not exist", name)
		}
	}
}

// TestPanicFailsTheScrape matters because collectors run on goroutines of their own.
func TestPanicFailsTheScrape(t *testing.T) {
	response := httptest.NewRecorder()
	New(func() Node { panic("defect") }).ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))
	if response.Code != 500 || !strings.Contains(response.Body.String(), "defect") {
		t.Errorf("status %d: %s", response.Code, response.Body)
	}
}
