package web

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Problems reports the proxies of this node that are down, and their certificates as they last reported them.
func (p *Proxies) Problems(round.Snapshot) (out []record.Problem) {
	out = p.units.resolverProblems()

	all := p.snapshot()
	for _, netns := range slices.Sorted(maps.Keys(all)) {
		local := all[netns]
		if local.isSilent() {
			out = append(out, p.downProblem(netns, local.table.Class))
		}
		if local.report.PeerFailure != "" {
			out = append(out, record.Problem{
				Code: "certificate-unshared", Subject: "class " + local.table.Class,
				What:   fmt.Sprintf("the proxy of the ingress class %s %s", local.table.Class, local.report.PeerFailure),
				Remedy: fmt.Sprintf("allow TCP %d between the proxies in your NetworkPolicies; until then, each orders its own", ingress.PeerPort),
			})
		}

		isJudged := map[string]bool{}
		for _, s := range local.report.Certificates {
			isJudged[s.Name] = judge(s, time.Now()) != statePending
			if problem, found := certificateProblem(s, time.Now()); found {
				out = append(out, problem)
			}
		}

		for _, c := range local.table.Certificates {
			if !isJudged[c.Name] {
				out = append(out, unreported("certificate "+c.Name, "certificate-missing", "certificate-expiring")...)
			}
		}
		if local.report.Fingerprint == "" {
			for _, route := range local.table.Routes {
				out = append(out, unreported("route "+route.Document,
					"route-unreachable", "route-failing", "route-closed", "route-login-open")...)
			}
		}
	}
	return out
}

// unreported says that it is unknown whether a subject has the problems with some codes.
func unreported(subject string, codes ...record.ProblemCode) (out []record.Problem) {
	for _, code := range codes {
		out = append(out, record.Problem{
			Code: code, Subject: subject, Unsure: true,
			What: "the proxy has not reported that " + subject + " works again", Remedy: "poplin status routes",
		})
	}
	return out
}

func (p *Proxies) downProblem(netns, class string) record.Problem {
	what := fmt.Sprintf("the proxy of the ingress class %s does not run on this node", class)
	remedy := text.Command("journalctl -u %s", unitName(netns)) + "; then " + text.Command("systemctl restart %s", unitName(netns))

	switch err := p.units.failure(); {
	case err != nil:
		what += ": " + err.Error()
		remedy = "if the unit is masked, run `systemctl unmask poplin-ingress@`, or take the proxy's Pod off this node"
	case !systemd.Serves(p.o.RunDir):
		remedy = "run `" + text.Command("poplin-ingress --pod %s --run-dir %s", netns, p.o.RunDir) + "` in the network namespace of that name"
	}
	return record.Problem{Code: "proxy-down", Subject: "class " + class, What: what, Remedy: remedy}
}

func certificateProblem(s ingress.CertificateState, now time.Time) (_ record.Problem, found bool) {
	subject := "certificate " + s.Name
	end := s.NotAfter.UTC().Format("2006-01-02 15:04 UTC")

	cause := ""
	if s.Failure != "" {
		cause = ": " + s.Failure
	}
	remedy := cmp.Or(s.Remedy, "poplin status routes")
	if s.Remedy == "" && s.Origin == ingress.FromFiles {
		remedy = "replace its files below /etc/poplin/ingress/certificates on each host"
	}

	missing := record.Problem{Code: "certificate-missing", Subject: subject, Remedy: remedy}
	expiring := record.Problem{Code: "certificate-expiring", Subject: subject, Remedy: remedy}

	switch state := judge(s, now); {
	case state == stateFailed:
		missing.What = fmt.Sprintf("https://%s has no certificate%s", s.Name, cause)
		return missing, true
	case state == stateExpired:
		missing.What = fmt.Sprintf("the certificate of %s expired at %s%s", s.Name, end, cause)
		return missing, true
	case s.CoveredBy != "" && s.Failure == "": // the wildcard has the problem, if any
	case state == stateExpiring:
		expiring.What = fmt.Sprintf("the certificate of %s expires at %s%s", s.Name, end, cause)
		return expiring, true
	case s.Failure != "":
		expiring.What = fmt.Sprintf("the certificate of %s is valid until %s, but cannot be replaced%s", s.Name, end, cause)
		return expiring, true
	}
	return record.Problem{}, false
}

// RouteProblems reports the routes whose requests fail, once for each document.
func RouteProblems(snap round.Snapshot) (out []record.Problem) {
	r := lastRound{in: snap.Inputs, result: snap.Result}

	reported := map[schema.Name]bool{}
	for _, route := range r.config().Routes {
		if reported[route.Document] || (route.Refusal == "" && !r.lacksEndpoints(route.Backend)) {
			continue
		}
		if problem, found := routeProblem(snap, route); found {
			out = append(out, problem)
			reported[route.Document] = !problem.Unsure
		}
	}
	return out
}

// routeProblem says why a route has no endpoints on this node. If only this node lacks them, that matters only to a proxy here.
func routeProblem(snap round.Snapshot, route *schema.Route) (_ record.Problem, found bool) {
	subject := "route " + route.Document.String()
	if route.Refusal != "" {
		return record.Problem{
			Code: "route-refused", Subject: subject,
			What:   fmt.Sprintf("%s is not served: %s", route.URL(), route.Refusal),
			Remedy: fmt.Sprintf("correct %s %s (%s)", route.Kind, route.Document, route.Place),
		}, true
	}

	service, port := services.FindBackend(snap.Result.Services, route.Backend)
	what := fmt.Sprintf("%s answers 503: %s has no ready endpoint", route.URL(), ingress.BackendName(route.Backend))
	remedy := text.Command("poplin explain service -- %s", route.Backend.Service.String())

	isElsewhere := func(f services.Frontend) bool { return f.Port == port.Port && f.NoLocalEndpoints }
	if c := snap.Inputs.Revision.Config; port != nil && slices.ContainsFunc(service.Frontends, isElsewhere) {
		isLocal := func(p *schema.Pod) bool { return p.NodeName == snap.Inputs.Node }
		return record.Problem{
			Code: "route-unreachable", Subject: subject, What: what + " on the proxy's node, and internalTrafficPolicy is Local", Remedy: remedy,
		}, slices.ContainsFunc(podsOf(c, c.Cluster.Ingress.Class(route.Class)), isLocal)
	}

	isExplained := port != nil && round.IsDown(snap, service)
	return record.Problem{
		Code: "route-no-endpoints", Subject: subject, What: what, Remedy: remedy, Unsure: isExplained || round.IsJoining(snap),
	}, true
}

// HiddenClientProblems reports the Services that hide their clients from proxies that test addresses.
func HiddenClientProblems(snap round.Snapshot) []record.Problem {
	c := snap.Inputs.Revision.Config

	var out []record.Problem
	for i := range c.Cluster.Ingress.Classes {
		class := &c.Cluster.Ingress.Classes[i]
		if !testsClients(c, class) {
			continue
		}

		for _, s := range entrancesOf(c, class) {
			if s.ExternalLocal {
				continue
			}

			out = append(out, record.Problem{
				Code: "route-client-hidden", Subject: "service " + s.Meta.Name.String(),
				What: fmt.Sprintf("service %s hides the address of clients that arrive through another node, so they pass no "+
					"source ranges and trustedProxies of the ingress class %s", s.Meta.Name, class.Name),
				Remedy: fmt.Sprintf("set externalTrafficPolicy: Local in the Service (%s)", s.Place),
			})
		}
	}
	return out
}
