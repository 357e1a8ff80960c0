package web

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// withAnnotation returns the documents with an annotation of ingress-nginx for the site, and a Service without endpoints.
func withAnnotation(annotation string) string {
	return strings.Replace(documents, "poplin/source-ranges: 10.0.0.0/8", "nginx.ingress.kubernetes.io/"+annotation, 1) +
		"- {apiVersion: v1, kind: Service, metadata: {name: idle}, spec: {selector: {app: idle}, ports: [{port: 80}]}}\n"
}

func TestClosedRoutes(t *testing.T) {
	key := failingSite(ingress.ServerError).RouteKey
	notFound := []ingress.RouteState{{RouteKey: key, LoginOutage: ingress.Fault{Cause: ingress.ServerError, Status: 404, IsOfLogin: true}}}

	for _, c := range []struct {
		annotation string
		report     ingress.Report
		want       string
	}{
		{"auth-url: 'http://web/'", ingress.Report{}, ""},
		{"permanent-redirect: 'https://b.example'", ingress.Report{}, ""},
		{"app-root: /app", ingress.Report{}, ""},
		{"auth-url: 'http://idle/'", ingress.Report{}, "its login server default/idle:80 has no ready endpoint"},
		{"auth-url: 'http://web/'", ingress.Report{Routes: notFound}, "answers 404"},
		{"limit-rps: '1'", ingress.Report{Closures: []ingress.Closure{{RouteKey: key, Reason: "a file"}}}, "a file"},
	} {
		snap := roundOf(t, withAnnotation(c.annotation))
		p, _ := prepared(t, snap)
		c.report.Fingerprint = "key"
		p.receive(own, c.report)

		got := append(RouteProblems(snap), p.RequestProblems(snap)...)
		if len(got) != min(len(c.want), 1) || (len(got) == 1 && !(got[0].WithSeverity().IsAlert() &&
			strings.Contains(got[0].What, c.want))) {
			t.Errorf("%s: got %+v, want %q", c.annotation, got, c.want)
		}
		if answer := fmt.Sprint(p.ownAnswer()); !strings.Contains(answer, c.want) {
			t.Errorf("%s: other nodes get %s", c.annotation, answer)
		}
	}
}

func TestDeadLoginServerIsOneProblem(t *testing.T) {
	snap := roundOf(t, withAnnotation("auth-url: 'http://web/'"))
	_, pages := addSite(snap.Inputs.Revision.Config, ingress.ConnectionRefused)
	p, _ := prepared(t, snap)

	site := ingress.RouteState{RouteKey: failingSite("").RouteKey, LoginOutage: pages.Outage}
	p.receive(own, ingress.Report{Fingerprint: "key", Routes: []ingress.RouteState{site, pages}})

	if got := p.RequestProblems(snap); len(got) != 2 || got[0].Code != "route-closed" || got[0].Unsure || !got[1].Unsure {
		t.Errorf("got %+v", got)
	}
}
