package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

func TestRetryCertificates(t *testing.T) {
	for _, test := range []struct {
		names, failure string
		isDown         bool
	}{
		{},
		{names: "Site.example."},
		{names: "site.example typo.example", failure: `for "typo.example"`},
		{isDown: true, failure: "run the command on b or c or d"},
	} {
		snap := testRound(t)
		p, _ := prepared(t, snap)
		if !test.isDown {
			p.receive(own, ingress.Report{Fingerprint: "key"})
		}

		err := p.RetryCertificates(strings.Fields(test.names))
		if (err == nil) != (test.failure == "") || !strings.Contains(fmt.Sprint(err), test.failure) {
			t.Errorf("%+v: %v", test, err)
		}

		p.Prepare(snap.Inputs, snap.Result, nil) // a round must not lose the request
		p.update()
		if c := p.nextTable(t.Context(), own, "").Certificates[0]; c.Retry.IsZero() != (err != nil) {
			t.Errorf("%+v: the table has %+v", test, c)
		}
	}
}

func TestExpiringWildcardIsOneProblem(t *testing.T) {
	for coveredBy, want := range map[string]bool{"": true, "*.example": false} {
		s := ingress.CertificateState{Origin: ingress.FromFiles, NotAfter: time.Now().Add(time.Hour), CoveredBy: coveredBy}
		if problem, found := certificateProblem(s, time.Now()); found != want {
			t.Errorf("%+v has the problem %+v", s, problem)
		}
	}
}
