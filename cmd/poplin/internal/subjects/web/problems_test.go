package web

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

func TestStoppedProxyResolvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := prepared(t, testRound(t))
		name := p.snapshot()[own].table.Certificates[0].Name
		expect := func(when, want string) {
			t.Helper()
			got := "none"
			for _, problem := range p.Problems(round.Snapshot{}) {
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

// roundWith is testRound with other documents.
func roundWith(t *testing.T, more string, replacements ...string) round.Snapshot {
	snap := testRound(t)
	config := goldentest.Config(t, strings.NewReplacer(replacements...).Replace(documents)+more)
	snap.Inputs.Revision.Config = config
	snap.Result.Services = services.NewResolver(config).Resolve(snap.Result.View, nil)
	return snap
}

func TestPolicyBeforeTheProxies(t *testing.T) {
	for _, c := range []struct {
		mode, ports, rule string
		isClosed          bool
	}{
		{"enforce", "", "", true},
		{"audit", "", "", false},
		{"enforce", "", "{ports: [{port: 80}]}", true},
		{"enforce", "", "{ports: [{port: 443}]}", false},
		{"enforce", "", "{from: [{podSelector: {}}]}", false},
		{"enforce", "{containerPort: 443, hostPort: 443}", "{from: [{podSelector: {}}]}", true},
		{"enforce", "{containerPort: 443, hostPort: 443}", "{from: [{ipBlock: {cidr: 10.0.0.0/8}}]}", false},
	} {
		snap := roundWith(t,
			"- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, spec: {podSelector: {}, ingress: ["+c.rule+"]}}",
			"  ingress:\n", "  networkPolicy: "+c.mode+"\n  ingress:\n",
			"nodeSelector:", "containers: [{name: c, ports: ["+c.ports+"]}], nodeSelector:")
		if got := ClassProblems(snap); (len(got) == 1) != c.isClosed {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestOnlyHostWithAProxyIsShutDown(t *testing.T) {
	for place, want := range map[string]int{"nodeName: b": 1, `nodeSelector: {edge: "1"}`: 0} {
		snap := roundWith(t, "", `nodeSelector: {edge: "1"}`, place)
		snap.Result.View.Peers[0].State, snap.Result.View.Peers[0].Leaving = record.Failed, true
		if got := ClassProblems(snap); len(got) != want {
			t.Errorf("%s: %+v", place, got)
		}
	}
}

func TestOnlyTheNodeOfAProxyMissesLocalEndpoints(t *testing.T) {
	for place, want := range map[string]int{"nodeName: a": 1, "nodeName: b": 0} {
		snap := roundWith(t, "", `nodeSelector: {edge: "1"}`, place, "{selector:", "{internalTrafficPolicy: Local, selector:")
		if got := RouteProblems(snap); len(got) != want || (want == 1 && got[0].Code.IsShared()) {
			t.Errorf("%s: %+v", place, got)
		}
	}
}

func TestDeadServiceExplainsItsRoutes(t *testing.T) {
	snap := roundWith(t, "", "labels: {app: web}", "labels: {app: other}")
	for _, lost := range [][]schema.Name{nil, {{Namespace: "default", Name: "web"}}} {
		snap.LostEndpoints = lost
		if got := RouteProblems(snap); len(got) != 1 || got[0].Unsure != (lost != nil) {
			t.Errorf("lost %v: %+v", lost, got)
		}
	}
}

func TestLostResolverIsAProblem(t *testing.T) {
	snap := testRound(t)
	p, _ := prepared(t, snap)

	for _, err := range []error{nil, errors.ErrUnsupported} {
		p.units.resolverErr = func() error { return err }
		if first := p.Problems(snap)[0]; (first.Code == "proxy-resolver-lost") != (err != nil) {
			t.Errorf("after the error %v: %v", err, first)
		}
	}
}
