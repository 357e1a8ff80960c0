package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

var siteKey = ingress.RouteKey{Document: "default/site", Host: "site.example", Match: schema.MatchPrefix, Path: "/"}

func failingSite(cause ingress.Cause) ingress.RouteState {
	fault := ingress.Fault{Cause: cause, Endpoint: netip.MustParseAddrPort("10.244.2.3:8080"), Status: 500}
	return ingress.RouteState{RouteKey: siteKey, Requests: 4, Errors: 3, LastError: fault, LastErrorTime: time.Now(), Outage: fault}
}

func reportRoutes(t *testing.T, p *Proxies, routes ...ingress.RouteState) {
	t.Helper()

	body, _ := json.Marshal(ingress.Report{Fingerprint: "key", Routes: routes, HasRoutes: true})
	if code := put(p, string(body)); code != 200 {
		t.Fatalf("status %d", code)
	}
}

func TestRequestProblems(t *testing.T) {
	const policy = "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: wall}, spec: {podSelector: {}, %s}}\n"

	for _, c := range []struct {
		cause  ingress.Cause
		policy string
		code   record.ProblemCode
		words  string
	}{
		{ingress.ServerError, "", "route-failing", "nearly all requests with 500"},
		{ingress.ConnectionRefused, "", "route-unreachable", "refused on port 8080"},
		{ingress.HandshakeFailed, "", "route-unreachable", "TLS handshake"},
		{ingress.NoResponse, "", "route-unreachable", "hangs"},
		{"of-a-later-release", "", "route-unreachable", "requests to the endpoint 10.244.2.3:8080 fail"},
		{ingress.ConnectTimeout, "ingress: [{ports: [{port: 8080}]}]", "route-unreachable", "timeout"},
		{ingress.ConnectTimeout, "ingress: [{ports: [{port: 81}]}]", "route-unreachable", "NetworkPolicy default/wall denies"},
		{ingress.ConnectTimeout, "policyTypes: [Egress]", "route-unreachable", "10.244.2.3:8080, at egress"},
	} {
		snap := testRound(t)
		if c.policy != "" {
			enforcing := strings.Replace(documents, "spec:\n", "spec:\n  networkPolicy: "+string(schema.PolicyEnforce)+"\n", 1)
			snap.Inputs.Revision.Config = goldentest.Config(t, enforcing+fmt.Sprintf(policy, c.policy))
		}

		p, _ := prepared(t, snap)
		reportRoutes(t, p, failingSite(c.cause))

		got := p.RequestProblems(snap)
		if len(got) != 1 || got[0].Code != c.code || got[0].Subject != "route default/site" || !strings.Contains(got[0].What, c.words) {
			t.Errorf("%+v: got %+v", c, got)
		}

		snap.Result.View.Self.Broken = []string{"b"}
		if got := p.RequestProblems(snap); len(got) != 1 || !got[0].Unsure {
			t.Errorf("behind a broken path: %+v", got)
		}

		snap.Result.View.Self.Broken = nil
		snap.Result.Services = nil
		if got := p.RequestProblems(snap); len(got) != 1 || !got[0].Unsure {
			t.Errorf("without endpoints: %+v", got)
		}
	}
}

// addSite adds a document with the backend of the first site, and returns the state of its route with an outage.
func addSite(c *schema.Config, cause ingress.Cause) (*schema.Route, ingress.RouteState) {
	second := *c.Routes[slices.IndexFunc(c.Routes, func(r *schema.Route) bool { return keyOf(r).RouteKey == siteKey })]
	second.Document.Name = "www"
	second.Host = "www.example"
	c.Routes = append(c.Routes, &second)

	www := failingSite(cause)
	www.RouteKey = keyOf(&second).RouteKey
	return &second, www
}

func TestClosedPortOfTwoSitesIsOneProblem(t *testing.T) {
	snap := testRound(t)
	_, www := addSite(snap.Inputs.Revision.Config, ingress.ConnectionRefused)
	p, _ := prepared(t, snap)

	reportRoutes(t, p, www)
	first := problems.SumUp(p.RequestProblems(snap))

	reportRoutes(t, p, www, failingSite(ingress.ConnectionRefused))
	got := problems.SumUp(p.RequestProblems(snap))
	if len(got) != 1 || !slices.Equal(got, first) || !strings.Contains(got[0].What, "www.example") {
		t.Errorf("got %+v, then %+v", first, got)
	}
}

func TestOneCauseOfTwoSitesIsOneProblem(t *testing.T) {
	const wall = "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: wall}, spec: {podSelector: {}}}\n"
	const otherService = "---\n{apiVersion: v1, kind: Service, metadata: {name: www}, " +
		"spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}}\n"

	for _, c := range []struct {
		cause           ingress.Cause
		service, policy string
		want            int
	}{
		{ingress.ServerError, "web", "", 1},
		{ingress.NoResponse, "web", "", 1},
		{ingress.HandshakeFailed, "web", "", 1},
		{ingress.ConnectionRefused, "web", "", 1},
		{ingress.ConnectTimeout, "www", wall, 1},
		{ingress.ConnectTimeout, "www", "", 2},
		{ingress.ServerError, "www", wall, 2},
	} {
		snap := roundOf(t, strings.Replace(documents, "spec:\n", "spec:\n  networkPolicy: enforce\n", 1)+otherService+c.policy)
		route, www := addSite(snap.Inputs.Revision.Config, c.cause)
		route.Backend.Service.Name = c.service

		p, _ := prepared(t, snap)
		reportRoutes(t, p, www, failingSite(c.cause))

		// The second problem stays in the list, so that an alert which was told does not seem to have ended.
		all := p.RequestProblems(snap)
		if got := problems.SumUp(all); len(all) != 2 || len(got) != c.want || !strings.Contains(fmt.Sprint(got), "www.example") {
			t.Errorf("%+v: got %+v", c, all)
		}
	}
}

func TestRouteThatHasOnlyErrors(t *testing.T) {
	snap := testRound(t)
	p, _ := prepared(t, snap)

	for counts, want := range map[[2]uint32]int{{10, 10}: 1, {9, 9}: 0, {100, 99}: 0} {
		s := failingSite(ingress.ServerError)
		s.Requests, s.Errors, s.Outage = counts[0], counts[1], ingress.Fault{}
		reportRoutes(t, p, s)

		got := p.RequestProblems(snap)
		if len(got) != want || (want == 1 && (got[0].Code != "route-only-errors" || got[0].WithSeverity().IsAlert())) {
			t.Errorf("%d: got %+v", counts, got)
		}
	}
}

func TestServiceMissesPortOfProxies(t *testing.T) {
	const service = "---\n{apiVersion: v1, kind: Service, metadata: {name: door}, spec: {selector: {poplin/ingress-class: public}, %s}}\n"

	for spec, want := range map[string]bool{
		"ports: [{port: 80}]":                                                  false,
		"ports: [{port: 8443, targetPort: 443}]":                               false,
		"ports: [{port: 80, targetPort: 8000}]":                                true,
		"ports: [{port: 8080}]":                                                true,
		"ports: [{name: a, port: 80}, {name: b, port: 443, targetPort: 8443}]": true,
		"ports: [{name: a, port: 80}, {name: metrics, port: 10254}]":           false,
	} {
		snap := testRound(t)
		tree := strings.Replace(documents, "spec:\n", "spec:\n  externalIPCIDRs: [192.0.2.200/32]\n", 1)
		snap.Inputs.Revision.Config = goldentest.Config(t, tree+fmt.Sprintf(service, "externalIPs: [192.0.2.200], "+spec))

		if got := fmt.Sprint(ClassProblems(snap)); strings.Contains(got, "service default/door") != want {
			t.Errorf("%s: got %s", spec, got)
		}
	}
}

func TestProxyCannotWordProblems(t *testing.T) {
	snap := testRound(t)
	p, _ := prepared(t, snap)

	known, unknown := failingSite("invented"), failingSite(ingress.NoResponse)
	known.Outage.Endpoint = netip.MustParseAddrPort("[fe80::1%invented]:80")
	unknown.Path = "/invented"
	reportRoutes(t, p, unknown, known, known)

	got := fmt.Sprintf("%+v %+v", p.RequestProblems(snap), p.ownAnswer())
	if len(p.ownAnswer().Routes) != 1 || strings.Contains(got, "invented") {
		t.Error(got)
	}
}

func TestRequestsOfAllProxies(t *testing.T) {
	snap := testRound(t)

	synctest.Test(t, func(t *testing.T) {
		p, _ := prepared(t, snap)
		peer, _ := prepared(t, snap)
		reportRoutes(t, p, ingress.RouteState{RouteKey: siteKey, Requests: 6})
		reportRoutes(t, peer, failingSite(ingress.NoResponse))

		// Node c sends nonsense, and node d nothing.
		var questions atomic.Int32
		p.o.Ask = func(ctx context.Context, _ []string, question json.RawMessage) map[string]json.RawMessage {
			questions.Add(1)
			<-ctx.Done()
			return map[string]json.RawMessage{"b": peer.Answer(ctx, question), "c": json.RawMessage(`{"routes": 1}`)}
		}

		class := p.Routes(t.Context(), snap).Classes[0]
		route := class.Routes[0]
		if r := route.Requests; r.Total != 10 || r.Errors != 3 || r.LastErrorNode != "b" || !strings.Contains(route.Failure, "hangs") {
			t.Errorf("got %+v", route)
		}
		for _, proxy := range class.Proxies {
			if isCounted := proxy.Node == "a" || proxy.Node == "b"; isCounted != (proxy.Uncounted == "") {
				t.Errorf("got %+v", proxy)
			}
		}

		for range 20 {
			start := <-time.After(200 * time.Millisecond) // of the simulated clock
			if p.Routes(t.Context(), snap); time.Since(start) > 200*time.Millisecond {
				t.Errorf("a poll takes %v", time.Since(start))
			}
		}
		if questions.Load() != 2 {
			t.Errorf("%d questions", questions.Load())
		}

		put(p, `{"fingerprint": "key"}`)
		if got := p.Routes(t.Context(), snap).Classes[0].Proxies[0]; !strings.Contains(got.Uncounted, "it is starting") {
			t.Errorf("a proxy that reports no routes: %+v", got)
		}
	})
}

func TestUnreachablePeerIsOneProblem(t *testing.T) {
	snap := testRound(t)
	p, _ := prepared(t, snap)

	put(p, `{"fingerprint": "key", "peerFailure": "cannot share certificates with the proxy on b"}`)
	if got := problems.SumUp(p.Problems(snap)); len(got) != 1 || got[0].Subject != "class public" || !strings.Contains(got[0].What, "proxy on b") {
		t.Errorf("got %+v", got)
	}

	put(p, `{"fingerprint": "key"}`)
	if got := problems.SumUp(p.Problems(snap)); got != nil {
		t.Errorf("after the repair: %+v", got)
	}
}
