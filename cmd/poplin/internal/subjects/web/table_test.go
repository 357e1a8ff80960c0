package web

import (
	"strings"
	"testing"
)

func TestOnlyServedRoutesGetHashes(t *testing.T) {
	const password = "nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: users"
	hash := "$2y$05$" + strings.Repeat("Q", 53)
	secret := "\n--- {apiVersion: v1, kind: Secret, metadata: {name: users}, stringData: {auth: 'alice:" + hash + "'}}\n"

	for annotations, want := range map[string]string{password: hash, password + ", poplin/source-ranges: invalid": "", "": ""} {
		p, _ := prepared(t, roundOf(t, strings.Replace(documents, "poplin/source-ranges: 10.0.0.0/8", annotations, 1)+secret))

		if got := p.nextTable(t.Context(), own, "").Passwords["default/users"]["alice"]; got != want {
			t.Errorf("%s: got %q, want %q", annotations, got, want)
		}
	}
}
