package web

import (
	"fmt"
	"strings"
	"testing"
)

// The login is in another class, names another Service for the same pod, and is refused.
func TestIdentitiesFollowTheApplication(t *testing.T) {
	p, _ := prepared(t, roundOf(t, documents+`
- {apiVersion: v1, kind: Service, metadata: {name: twin}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata:
    name: inner
    annotations: {nginx.ingress.kubernetes.io/auth-url: "http://missing/", nginx.ingress.kubernetes.io/auth-response-headers: x-user}
  spec:
    ingressClassName: private
    defaultBackend: {service: {name: twin, port: {number: 8080}}}
`))

	if got := fmt.Sprint(p.nextTable(t.Context(), own, "").Identities); got != "map[default/web:80:[X-User]]" {
		t.Errorf("the identities are %s", got)
	}
}

func TestPasswordsHaveIdentities(t *testing.T) {
	const password = "nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: users"

	for header, want := range map[string]string{"": "map[default/web:80:[]]", ", poplin/user-header: x-user": "map[default/web:80:[X-User]]"} {
		p, _ := prepared(t, roundOf(t, strings.Replace(documents, "poplin/source-ranges: 10.0.0.0/8", password+header, 1)))
		if got := fmt.Sprint(p.nextTable(t.Context(), own, "").Identities); got != want {
			t.Errorf("the identities are %s, want %s", got, want)
		}
	}
}

// Without this, COPY of WebDAV could write into the restricted path from an open one.
func TestRangesOfAnotherClassRestrictTheBackend(t *testing.T) {
	p, _ := prepared(t, roundOf(t, strings.Replace(documents, "poplin/source-ranges: 10.0.0.0/8", "a: b", 1)+`
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: inner, annotations: {poplin/source-ranges: 10.0.0.0/8}}
  spec:
    ingressClassName: private
    defaultBackend: {service: {name: web, port: {number: 80}}}
`))

	if table := p.nextTable(t.Context(), own, ""); !table.Restricted["default/web:80"] || len(table.Identities) > 0 {
		t.Errorf("the restricted backends are %v, and the identities %v", table.Restricted, table.Identities)
	}
}
