package web

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// TestRestrictionsReachTheProxy follows each restricting annotation from the document into the table.
func TestRestrictionsReachTheProxy(t *testing.T) {
	const nginx = "nginx.ingress.kubernetes.io/"

	for annotation, want := range map[string]string{
		"poplin/source-ranges: 10.0.0.0/8":          "allow [10.0.0.0/8], deny [], body 0, redirect true, hides nodes true",
		nginx + "denylist-source-range: 10.0.0.0/8": "allow [], deny [10.0.0.0/8], body 0, redirect true, hides nodes true",
		nginx + "proxy-body-size: 1k":               "allow [], deny [], body 1024, redirect true, hides nodes false",
		nginx + "auth-type: basic":                  "refused",
	} {
		snap := testRound(t)
		snap.Inputs.Revision.Config = goldentest.Config(t, strings.Replace(documents, "poplin/source-ranges: 10.0.0.0/8", annotation, 1))
		p, _ := prepared(t, snap)
		table := p.nextTable(t.Context(), own, "")

		got := "refused"
		if r := table.Routes[0]; !r.Refused {
			got = fmt.Sprintf("allow %v, deny %v, body %d, redirect %t, hides nodes %t",
				r.Allow, r.Deny, r.MaxBody, r.Redirect, len(table.Hidden) > 0)
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", annotation, got, want)
		}
	}
}

func TestTimeoutsReachTheProxy(t *testing.T) {
	const annotations = "nginx.org/proxy-connect-timeout: 1s, nginx.org/proxy-send-timeout: 2s, nginx.org/proxy-read-timeout: 3s"
	p, _ := prepared(t, roundOf(t, strings.Replace(documents, "poplin/source-ranges: 10.0.0.0/8", annotations, 1)))

	if got := fmt.Sprintf("%+v", p.nextTable(t.Context(), own, "").Routes[0].Timeouts); got != "{Connect:1s Send:2s Read:3s}" {
		t.Errorf("the timeouts are %s", got)
	}
}
