package web

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

const wallText = "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: wall}, spec: {podSelector: {}}}\n"

// withOneProxy is roundOf with a proxy only on this node, so that nobody is asked.
func withOneProxy(t *testing.T, more string, replacements ...string) round.Snapshot {
	replacements = append(replacements, "{name: proxy,", "{name: proxy-a,", `nodeSelector: {edge: "1"}`, "nodeName: a")
	return roundOf(t, strings.NewReplacer(replacements...).Replace(documents)+more)
}

func TestRoutesTellWhatTheDocumentsKnow(t *testing.T) {
	const pod = "{app: web}}, spec: {nodeName: b"

	for _, c := range []struct {
		name, more, container string
		reach                 api.Verdict
		failure, doubt        string
		isProbed              bool
	}{
		{name: "nothing is known", reach: api.Passes},
		{name: "a policy", more: wallText, reach: api.Fails, failure: "default/wall"},
		{name: "another port", container: "ports: [{containerPort: 80}]", reach: api.Unknown, doubt: "declares no port 8080"},
		{name: "a probe", container: "readinessProbe: {httpGet: {port: 8080}}", reach: api.Passes, isProbed: true},
		{name: "a probe of another port", container: "readinessProbe: {httpGet: {port: 9090}}", reach: api.Passes},
	} {
		snap := withOneProxy(t, c.more, pod, pod+", containers: [{"+c.container+"}]")
		p, _ := prepared(t, snap)

		r := p.Routes(t.Context(), snap).Classes[0].Routes[0]
		if r.Reach != c.reach || r.Probed != c.isProbed || (r.Failure == "") != (c.failure == "") ||
			!strings.Contains(r.Failure, c.failure) || !strings.Contains(r.Doubt, c.doubt) {
			t.Errorf("%s: got %+v", c.name, r)
		}
	}
}

func TestDeniedProxyIsAProblemWithoutVisitors(t *testing.T) {
	snap := withOneProxy(t, wallText)
	p, _ := prepared(t, snap)
	reportRoutes(t, p)

	before := p.RequestProblems(snap)
	if len(before) != 1 || before[0].Unsure || !strings.Contains(before[0].What, "NetworkPolicy default/wall denies") {
		t.Fatalf("got %+v", before)
	}

	reportRoutes(t, p, failingSite(ingress.ConnectTimeout))
	if after := p.RequestProblems(snap); len(after) != 1 || after[0] != before[0] {
		t.Errorf("after a visit: got %+v", after)
	}
}

func TestOnlyCurrentEndpointsAreEvidence(t *testing.T) {
	snap := withOneProxy(t, "")
	p, _ := prepared(t, snap)

	for endpoint, want := range map[string]bool{"10.244.2.3:8080": true, "10.244.2.3:80": false} {
		reportRoutes(t, p, ingress.RouteState{RouteKey: siteKey, Requests: 1, Succeeded: netip.MustParseAddrPort(endpoint)})
		if got := p.Routes(t.Context(), snap).Classes[0].Routes[0].Requests.Succeeded; got != want {
			t.Errorf("a success at %s: got %t", endpoint, got)
		}
	}
}

func TestMistypedClassIsAProblem(t *testing.T) {
	typo := []string{"ingressClassName: public", "ingressClassName: pubilc"}
	snap := withOneProxy(t, "", typo...)

	got := classlessProblems(snap)
	if len(got) != 1 || got[0].Code != "route-refused" || got[0].Subject != "route default/site" ||
		!strings.Contains(got[0].What, "pubilc") {
		t.Errorf("got %+v", got)
	}

	p, _ := prepared(t, snap)
	classes := p.Routes(t.Context(), snap).Classes
	last := classes[len(classes)-1]
	if !last.Missing || !strings.Contains(last.Routes[0].URL, "site.example") || last.Routes[0].Failure == "" {
		t.Errorf("got %+v", last)
	}

	copied := "---\n{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: copy}, spec: {ingressClassName: nginx, rules: [{" +
		"host: site.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}]}}]}}\n"
	for name, snap := range map[string]round.Snapshot{
		"ignoreKinds":                   withOneProxy(t, "", append(typo, "  ingress:\n", "  ignoreKinds: [Ingress]\n  ingress:\n")...),
		"a copy for another controller": withOneProxy(t, copied),
	} {
		if got := classlessProblems(snap); len(got) > 0 {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
