//gate:norace The package has no goroutines.

package view

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

func TestRoutesText(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	var endpoints []netip.AddrPort
	for i := range byte(5) {
		endpoints = append(endpoints, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, 1 + i}), 80))
	}

	routes := api.Routes{Node: "alpha", Classes: []api.RouteClass{{
		Name:    "public",
		Proxies: []api.Proxy{{Node: "alpha", Running: true}, {Node: "beta"}},
		Routes: []api.Route{
			{URL: "https://a.test/*", Document: "Ingress shop/a", Place: "a.yaml:9", Backend: "shop/web:80", Endpoints: endpoints},
			{
				URL: "https://a.test/x", Document: "Ingress shop/x", Place: "x.yaml:9", Backend: "shop/x:http", Endpoints: endpoints[:1],
				Allow: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, Deny: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")},
			},
			{URL: "http://b.test/*", Document: "Ingress shop/b", Place: "b.yaml:9", Failure: "it asks for a login"},
		},
		Certificates: []api.Certificate{
			{Name: "a.test", State: "valid", Origin: "copied", Issuer: "CA\x1b[2J\t1", NotAfter: now.AddDate(0, 0, 60)},
			{Name: "c.test", State: "failed", Failure: "no such\nhost", Retry: now.Add(5 * time.Minute)},
			{Name: "d.test", State: "expired", Origin: "files", Issuer: "CA", NotAfter: now.Add(-3 * time.Hour)},
		},
	}, {
		Name: "private", Certificates: []api.Certificate{{Name: "e.test", State: "unknown"}},
	}}}

	const want = `Class public: the proxy runs on alpha; the proxy does not run on beta

URL               BACKEND      ENDPOINTS                                       CLIENTS                        DEFINED IN
https://a.test/*  shop/web:80  10.0.0.1:80,10.0.0.2:80,10.0.0.3:80 and 2 more  all                            a.yaml:9 (Ingress shop/a)
https://a.test/x  shop/x:http  10.0.0.1:80                                     10.0.0.0/8 except 10.1.0.0/16  x.yaml:9 (Ingress shop/x)
http://b.test/*   -            -                                               -                              b.yaml:9 (Ingress shop/b)
http://b.test/* fails: it asks for a login

CERTIFICATE  STATE ON alpha  ORIGIN  ISSUER    EXPIRES
a.test       valid           copied  CA?[2J 1  in 60 d
c.test       failed          -       -         -
d.test       expired         files   CA        3 h ago
c.test: no such?host (next attempt in 5 min)

Class private: no proxy yet; a node needs a Pod with the label poplin/ingress-class
No routes.

CERTIFICATE  STATE ON alpha  ORIGIN  ISSUER  EXPIRES
e.test       unknown         -       -       -
Only a node with a running proxy of the class knows the state of its certificates.
`
	var out strings.Builder
	must(t, writeRoutes(&out, routes, now))
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}

	out.Reset()
	must(t, writeRoutes(&out, api.Routes{}, now))
	if !strings.Contains(out.String(), "spec.ingress") {
		t.Errorf("without classes: %q", out.String())
	}
}

func TestRequestsOfRoutes(t *testing.T) {
	now := time.Now()
	requests := api.RouteRequests{Total: 400, Errors: 1, LastError: "timeout", LastErrorTime: now.Add(-time.Hour), LastErrorNode: "a"}
	routes := api.Routes{Classes: []api.RouteClass{{
		Proxies: []api.Proxy{{Node: "b", Uncounted: "it does not run"}},
		Routes:  []api.Route{{URL: "http://shop.example/*", Requests: requests}},
	}}}

	var out strings.Builder
	must(t, writeRoutes(&out, routes, now))
	for _, want := range []string{"ERRORS IN 5 MIN", "1% (1 of 400)", "ago on a: timeout", "proxy on b are missing: it does not run"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing:\n%s", want, &out)
		}
	}

	before := routesSummary(routes)
	routes.Classes[0].Routes[0].Requests.Total++
	if routesSummary(routes) != before {
		t.Error("--watch prints the routes again for each request")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
