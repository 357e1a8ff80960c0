package web

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

func TestBypassIsAnAlertIfItIsClosed(t *testing.T) {
	for annotation, want := range map[string]string{
		"": "route-paths-closed true", "poplin/source-ranges: 203.0.113.7": "route-unprotected false", "web.poplin/open-paths: /": "",
	} {
		got := BypassProblems(roundOf(t, documents+`
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: second, annotations: {`+annotation+`}}
  spec:
    ingressClassName: private
    defaultBackend: {service: {name: web, port: {number: 80}}}
`))

		var found []string
		for _, p := range got {
			if p.Subject == "route default/second" && strings.Contains(p.Remedy, `web.poplin/open-paths: "/"`) {
				found = append(found, fmt.Sprint(p.Code, " ", p.WithSeverity().IsAlert()))
			}
		}
		if strings.Join(found, ", ") != want {
			t.Errorf("with %q: got %+v", annotation, got)
		}
	}
}

func TestOpenLoginIsAnAlertUnlessIntended(t *testing.T) {
	for annotation, want := range map[string]int{"": 1, ", web.poplin/open-paths: /": 0} {
		snap := roundOf(t, withAnnotation("auth-url: 'http://web/'"+annotation))
		p, _ := prepared(t, snap)
		p.receive(own, ingress.Report{Fingerprint: "key", Routes: []ingress.RouteState{{RouteKey: failingSite("").RouteKey, LoginIsOpen: true}}})

		got := p.OpenLoginProblems(snap)
		if len(got) != want || (want == 1 && (!got[0].WithSeverity().IsAlert() || !strings.Contains(got[0].Remedy, `open-paths: "/"`))) {
			t.Errorf("with %q: got %+v", annotation, got)
		}
	}
}
