package ui

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// RouteList is the answer of the daemon with what the view adds to it.
type RouteList struct {
	api.Routes
	// Verdicts has one for each route, by its class and its URL with a space between them.
	Verdicts map[string]RouteVerdict `json:"verdicts"`
}

// RouteVerdict says whether a route works. The sites of the first screen sum up the same verdicts.
type RouteVerdict struct {
	Level  Level  `json:"level"`
	Reason string `json:"reason"`
}

func readRoutes(ctx context.Context, d Daemon) (RouteList, error) {
	routes, err := d.Routes(ctx)
	if err != nil || len(routes.Classes) == 0 {
		return RouteList{Routes: routes}, err
	}

	alerts, err := d.Alerts(ctx)
	if err != nil {
		return RouteList{}, err
	}

	list := RouteList{routes, map[string]RouteVerdict{}}
	problems := problemsBySubject(alerts)
	for _, site := range routesByHost(routes) {
		for _, r := range site {
			f := r.verdict(site, problems)
			list.Verdicts[r.class.Name+" "+r.URL] = RouteVerdict{f.level, f.reason}
		}
	}
	return list, nil
}

func problemsBySubject(alerts api.Alerts) map[string][]record.Problem {
	problems := map[string][]record.Problem{}
	for _, a := range slices.Concat(alerts.Alerts, alerts.Others) {
		problems[a.Problem.Subject] = append(problems[a.Problem.Subject], a.Problem)
	}
	return problems
}

// finding is one fact about a route.
type finding struct {
	level  Level
	reason string
}

// unproven is the finding for a route of which nothing is known.
var unproven = finding{Pending, "no recent request or probe has succeeded"}

// compareFindings puts the worst first. Among equals, it prefers the one that says more.
func compareFindings(a, b finding) int {
	rank := func(f finding) int {
		if f == unproven || f.reason == "" {
			return 1
		}
		return 0
	}
	return cmp.Or(worstFirst(a.level, b.level), rank(a)-rank(b))
}

// verdict returns the worst finding about a route, its proxies and its certificate. site has all routes of its host.
func (r siteRoute) verdict(site []siteRoute, problems map[string][]record.Problem) finding {
	own := r.judge(problems)
	if r.class.Missing {
		return own
	}

	hasAnswered := r.certificate.State == "unknown" &&
		slices.ContainsFunc(site, func(other siteRoute) bool {
			return other.Requests.Succeeded || other.Backend == "" && other.hasEvidence()
		})
	findings := []finding{judgeProxies(r.class, problems), own, judgeCertificate(r.certificate, problems, hasAnswered)}
	return slices.MinFunc(findings, compareFindings)
}

// judge returns the failure of a route, a problem that names it, or what its requests show. The subject of a problem is a document,
// which may have other hosts.
func (r siteRoute) judge(problems map[string][]record.Problem) finding {
	if r.Failure != "" {
		return finding{Critical, r.Failure}
	}

	_, document, _ := strings.Cut(r.Document, " ")
	for _, p := range problems["route "+document] {
		switch {
		case !strings.Contains(p.What, r.URL):
		case p.IsAlert():
			return finding{Critical, p.What}
		case p.Code == "route-only-errors":
			return finding{Warning, p.What}
		}
	}

	total, failed := r.Requests.Total, r.Requests.Errors
	failures := fmt.Sprintf("%d of %s failed in the last 5 minutes", failed, schema.Plural(int(total), "request"))
	switch {
	case r.Reach == api.Partly:
		return finding{Warning, r.Doubt}
	case failed > 0 && (failed == total || !r.hasEvidence()):
		return finding{Warning, failures}
	case failed > 0:
		return finding{Good, failures}
	case r.hasEvidence():
		return finding{level: Good}
	case r.ExternalName != "":
		return finding{Pending, "no recent request shows whether " + r.ExternalName + " answers"}
	case r.Doubt != "":
		return finding{Pending, r.Doubt}
	}
	return unproven
}

// hasEvidence reports whether a request or a probe has recently succeeded. The proxy's own answers, such as a redirect to HTTPS,
// count only for a route without a backend.
func (r siteRoute) hasEvidence() bool {
	if r.Backend == "" {
		return r.Requests.Total > r.Requests.Errors
	}
	return r.Requests.Succeeded || (r.Probed && r.Reach == api.Passes)
}

func judgeProxies(class *api.RouteClass, problems map[string][]record.Problem) finding {
	if !slices.ContainsFunc(class.Proxies, func(p api.Proxy) bool { return p.Running }) {
		return finding{Critical, "no proxy is running"}
	}

	own := problems["class "+class.Name]
	if p := lists.First(own, func(p record.Problem) bool { return p.Code == "proxy-unreachable" }); p.What != "" {
		return finding{Critical, p.What}
	}
	if p := lists.First(own, func(p record.Problem) bool { return p.Code == "proxy-lacks-family" }); p.What != "" {
		return finding{Warning, p.What}
	}

	if down := lists.Filter(class.Proxies, func(p api.Proxy) bool { return !p.Running }); len(down) > 0 {
		return finding{Warning, "no proxy is running on " + record.JoinNames(lists.Map(down, func(p api.Proxy) string { return p.Node }))}
	}
	if p := lists.First(class.Proxies, func(p api.Proxy) bool { return p.Uncounted != "" }); p.Uncounted != "" {
		return finding{Pending, fmt.Sprintf("requests of the proxy on %s are missing: %s", p.Node, p.Uncounted)}
	}
	return finding{level: Good}
}

// judgeCertificate combines the state at the proxy of this node with the alerts of all proxies. A node without a proxy
// cannot see that a certificate is pending, so it needs answered requests as evidence.
func judgeCertificate(c api.Certificate, problems map[string][]record.Problem, hasAnswered bool) finding {
	own := slices.Concat(problems["certificate "+c.Name], problems["certificate "+c.CoveredBy])
	missing := lists.First(own, func(p record.Problem) bool { return p.Code == "certificate-missing" })

	switch {
	case c.Name == "":
		return finding{level: Good}
	case c.State == "expired":
		return finding{Critical, "the certificate has expired"}
	case c.State == "failed":
		return finding{Critical, "no certificate: " + c.Failure}
	case missing.What != "":
		return finding{Critical, missing.What}
	case len(own) > 0:
		return finding{Warning, own[0].What}
	case c.State == "expiring":
		return finding{Warning, "the certificate expires soon"}
	case c.State == "pending":
		return finding{Pending, "the certificate has not arrived yet"}
	case c.State != "valid" && !hasAnswered:
		return finding{Pending, "no recent request, and only a node with a proxy knows the certificate"}
	}
	return finding{level: Good}
}
