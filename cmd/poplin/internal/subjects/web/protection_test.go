package web

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

func TestBypassIsAWarningUnlessIntended(t *testing.T) {
	for annotation, want := range map[string]int{"": 1, "web.poplin/open-paths: /": 0} {
		got := BypassProblems(roundOf(t, documents+`
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: second, annotations: {`+annotation+`}}
  spec:
    ingressClassName: private
    defaultBackend: {service: {name: web, port: {number: 80}}}
`))

		if len(got) != want || (want == 1 && (got[0].WithSeverity().IsAlert() || got[0].Subject != "route default/second")) {
			t.Errorf("with %q: got %+v", annotation, got)
		}
	}
}

func TestOpenLoginIsAWarningUnlessIntended(t *testing.T) {
	for annotation, want := range map[string]int{"": 1, ", web.poplin/open-paths: /": 0} {
		snap := roundOf(t, withAnnotation("auth-url: 'http://web/'"+annotation))
		p, _ := prepared(t, snap)
		p.receive(own, ingress.Report{Fingerprint: "key", Routes: []ingress.RouteState{{RouteKey: failingSite("").RouteKey, LoginIsOpen: true}}})

		got := p.OpenLoginProblems(snap)
		if len(got) != want || (want == 1 && (got[0].WithSeverity().IsAlert() || !strings.Contains(got[0].What, "admits everybody"))) {
			t.Errorf("with %q: got %+v", annotation, got)
		}
	}
}
