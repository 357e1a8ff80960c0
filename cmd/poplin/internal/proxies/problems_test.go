package proxies

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
)

func TestStoppedProxyResolvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := prepared(t, testRound(t))
		name := p.snapshot()[own].table.Certificates[0].Name
		expect := func(when, want string) {
			t.Helper()
			got := "none"
			for _, problem := range p.Problems(rounds.Snapshot{}) {
				if problem.Code == "certificate-missing" && problem.Subject == "certificate "+name {
					got = map[bool]string{true: "unsure", false: "missing"}[problem.Unsure]
				}
			}
			if got != want {
				t.Errorf("%s: %s, want %s", when, got, want)
			}
		}
		hear := func(s ingress.CertificateState) {
			s.Name = name
			p.receive(own, ingress.Report{Fingerprint: "k", Certificates: []ingress.CertificateState{s}})
		}

		expect("before a report", "unsure")
		hear(ingress.CertificateState{Failure: "refused"})
		time.Sleep(time.Minute)
		expect("after the proxy has stopped", "missing")
		hear(ingress.CertificateState{})
		expect("while it orders again", "unsure")
		hear(ingress.CertificateState{Origin: ingress.FromFiles, NotAfter: time.Now().AddDate(1, 0, 0)})
		expect("with a certificate", "none")
	})
}
