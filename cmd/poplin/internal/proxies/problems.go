package proxies

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// maxListed limits the problems of one kind. `poplin status routes` shows all routes and certificates.
const maxListed = 5

// Problems reports the proxies of this node that are down, and their certificates.
func (p *Proxies) Problems(rounds.Snapshot) []view.Problem {
	down, certificates := p.localProblems()
	return append(down, firstOf(certificates, "certificate")...)
}

// CertificateProblems returns the problems of all certificates, of which Problems has only the first.
func (p *Proxies) CertificateProblems() []view.Problem {
	_, certificates := p.localProblems()
	return certificates
}

func (p *Proxies) localProblems() (down, certificates []view.Problem) {
	all := p.snapshot()
	for _, netns := range slices.Sorted(maps.Keys(all)) {
		local := all[netns]
		if local.isSilent() {
			down = append(down, p.downProblem(netns, local.table.Class))
			continue
		}

		for _, s := range local.report.Certificates {
			if problem, found := certificateProblem(s, time.Now()); found {
				certificates = append(certificates, problem)
			}
		}
	}

	isMissing := func(p view.Problem) bool { return p.Code == "certificate-missing" }
	slices.SortStableFunc(certificates, func(a, b view.Problem) int { return compile.CompareTrueFirst(isMissing(a), isMissing(b)) })
	return down, certificates
}

func (p *Proxies) downProblem(netns, class string) view.Problem {
	what := fmt.Sprintf("the proxy of the ingress class %s does not run on this node", class)
	remedy := text.Command("journalctl -u %s", unitName(netns)) + "; then " + text.Command("systemctl restart %s", unitName(netns))

	switch err := p.units.failure(); {
	case err != nil:
		what += ": " + err.Error()
		remedy = "if the unit is masked, run `systemctl unmask poplin-ingress@`, or take the proxy's Pod off this node"
	case !usesSystemd(p.o.RunDir):
		remedy = "run `" + text.Command("poplin-ingress --pod %s --run-dir %s", netns, p.o.RunDir) + "` in the network namespace of that name"
	}
	return view.Problem{Code: "proxy-down", Subject: "class " + class, What: what, Remedy: remedy}.WithSeverity()
}

func certificateProblem(s ingress.CertificateState, now time.Time) (_ view.Problem, found bool) {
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

	missing := view.Problem{Code: "certificate-missing", Subject: subject, Remedy: remedy}.WithSeverity()
	expiring := view.Problem{Code: "certificate-expiring", Subject: subject, Remedy: remedy}.WithSeverity()

	switch state := judge(s, now); {
	case state == stateFailed:
		missing.What = fmt.Sprintf("https://%s has no certificate%s", s.Name, cause)
		return missing, true
	case state == stateExpired:
		missing.What = fmt.Sprintf("the certificate of %s expired at %s%s", s.Name, end, cause)
		return missing, true
	case state == stateExpiring:
		expiring.What = fmt.Sprintf("the certificate of %s expires at %s%s", s.Name, end, cause)
		return expiring, true
	case s.Failure != "":
		expiring.What = fmt.Sprintf("the certificate of %s is valid until %s, but cannot be replaced%s", s.Name, end, cause)
		return expiring, true
	}
	return view.Problem{}, false
}

// RouteProblems reports the routes whose requests fail, once for each document.
func RouteProblems(snap rounds.Snapshot) []view.Problem {
	r := round{in: snap.Inputs, result: snap.Result}
	refused, empty := r.failingRoutes()
	return slices.Concat(firstOf(refused, "route"), firstOf(empty, "route"), hiddenClientProblems(r.config()))
}

// FailingRoutes returns the problems of all routes whose requests fail, of which RouteProblems has only the first.
func FailingRoutes(snap rounds.Snapshot) []view.Problem {
	refused, empty := round{in: snap.Inputs, result: snap.Result}.failingRoutes()
	return append(refused, empty...)
}

func (r round) failingRoutes() (refused, empty []view.Problem) {
	reported := map[schema.Name]bool{}
	for _, route := range r.config().Routes {
		if reported[route.Document] {
			continue
		}
		subject := "route " + route.Document.String()

		switch {
		case route.Refusal != "":
			refused = append(refused, view.Problem{
				Code: "route-refused", Subject: subject,
				What:   fmt.Sprintf("%s is not served: %s", route.URL(), route.Refusal),
				Remedy: fmt.Sprintf("correct %s %s (%s)", route.Kind, route.Document, route.Place),
			}.WithSeverity())
		case len(r.endpoints(route.Backend, nil)) == 0:
			empty = append(empty, view.Problem{
				Code: "route-no-endpoints", Subject: subject,
				What:   fmt.Sprintf("%s answers 503: %s has no ready endpoint", route.URL(), backendName(route.Backend)),
				Remedy: text.Command("poplin explain service -- %s", route.Backend.Service.String()),
			}.WithSeverity())
		default:
			continue
		}
		reported[route.Document] = true
	}
	return refused, empty
}

// hiddenClientProblems reports the Services that hide their clients from proxies that test addresses.
func hiddenClientProblems(c *schema.Config) []view.Problem {
	var out []view.Problem
	for i := range c.Cluster.Ingress.Classes {
		class := &c.Cluster.Ingress.Classes[i]
		if !testsClients(c, class) {
			continue
		}

		pods := podsOf(c, class)
		for _, s := range c.Services {
			isExternal := s.Type == schema.NodePort || s.Type == schema.LoadBalancer || len(s.ExternalIPs) > 0
			isSelected := func(p *schema.Pod) bool { return p.Namespace == s.Namespace && p.HasLabels(s.Selector) }
			if !isExternal || s.ExternalLocal || len(s.Selector) == 0 || !slices.ContainsFunc(pods, isSelected) {
				continue
			}

			out = append(out, view.Problem{
				Code: "route-client-hidden", Subject: "service " + s.Meta.Name.String(),
				What: fmt.Sprintf("service %s hides the address of clients that arrive through another node, so they pass no "+
					"source ranges and trustedProxies of the ingress class %s", s.Meta.Name, class.Name),
				Remedy: fmt.Sprintf("set externalTrafficPolicy: Local in the Service (%s)", s.Place),
			}.WithSeverity())
		}
	}
	return out
}

// firstOf returns at most maxListed problems. The last one counts the others.
func firstOf(problems []view.Problem, noun string) []view.Problem {
	if len(problems) <= maxListed {
		return problems
	}

	more := schema.Plural(len(problems)-maxListed, "more "+noun)
	problems[maxListed-1].What += fmt.Sprintf(" (and %s; see `poplin status routes`)", more)
	return problems[:maxListed]
}
