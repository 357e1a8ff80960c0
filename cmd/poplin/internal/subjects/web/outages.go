package web

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// RequestProblems reports the routes that have endpoints, but fail at a proxy of this node. Those with one cause are one
// problem, and no document has more than one. The last report of a silent proxy stays in effect. A policy that denies the proxy
// counts before any request has failed.
func (p *Proxies) RequestProblems(snap round.Snapshot) (out []record.Problem) {
	out = p.closureProblems(snap)

	reports := map[classRoute]routeReport{}
	deadLogins := map[netip.AddrPort]bool{} // they explain the routes of their own pages
	all := p.snapshot()
	for _, netns := range slices.Sorted(maps.Keys(all)) {
		for _, s := range all[netns].report.Routes {
			if failsToConnect(s.LoginOutage) {
				deadLogins[s.LoginOutage.Endpoint] = true
			}

			key := classRoute{all[netns].table.Class, s.RouteKey}
			if s.Outage.Cause != "" || (hasOnlyErrors(s) && reports[key].Outage.Cause == "") {
				reports[key] = routeReport{s, netns}
			}
		}
		p.addDenied(reports, netns, all[netns].table.Class, snap)
	}
	if len(reports) == 0 {
		return out
	}

	d := &diagnosis{lastRound: lastRound{in: snap.Inputs, result: snap.Result}}
	var outages outageList
	for _, route := range d.config().Routes {
		report, found := reports[keyOf(route)]
		if !found {
			continue
		}

		lacksEndpoints := d.describeRoute(route).Failure != "" || round.IsUnsteady(snap, route.Backend.Service)
		switch {
		case report.Outage.Cause == "":
			out = append(out, errorsProblem(route, report.RouteState))
		case lacksEndpoints || deadLogins[report.Outage.Endpoint] || p.isFaultOfPath(d.lastRound, report.Outage):
			out = append(out, d.explained(route, report))
		default:
			outages.add(d, route, report)
		}
	}
	return append(outages.problems(d), out...)
}

// routeReport is what the proxy in a network namespace says about a route.
type routeReport struct {
	ingress.RouteState
	netns string
}

// hasOnlyErrors reports whether the application has answered all recent requests with 5xx. Without an outage, the route has
// never worked, or nobody has asked for anything but a broken URL.
func hasOnlyErrors(s ingress.RouteState) bool {
	const enough = 10
	return s.Errors >= enough && s.Errors == s.Requests && s.LastError.Cause == ingress.ServerError && s.LoginOutage.Cause == ""
}

func errorsProblem(route *schema.Route, s ingress.RouteState) record.Problem {
	source := "backend " + ingress.BackendName(route.Backend)
	if login := route.Options.Login; login != nil && s.LastError.IsOfLogin {
		source = "login server " + ingress.BackendName(login.Server)
	}

	return record.Problem{
		Code: "route-only-errors", Subject: "route " + route.Document.String(),
		What: fmt.Sprintf("all requests for %s have failed in the last %d minutes, the last one with %d (%s)",
			route.URL(), ingress.RecentMinutes, s.LastError.Status, source),
		Remedy: "read the log of the application; `poplin status routes` names the endpoints",
	}
}

// outage has the routes that one repair brings back.
type outage struct {
	routes  []*schema.Route
	reports map[*schema.Route]routeReport
}

// outageCause is a NetworkPolicy, or else a fault of a backend.
type outageCause struct {
	policies string
	backend  classBackend
	cause    ingress.Cause
	status   int
}

// outageList groups routes by the cause of their outage, in the order of the documents.
type outageList struct {
	all     []*outage
	byCause map[outageCause]*outage
	sharing map[classBackend][]*schema.Route
}

func (l *outageList) add(d *diagnosis, route *schema.Route, report routeReport) {
	if l.byCause == nil {
		l.byCause = map[outageCause]*outage{}
		l.sharing = routesByBackend(d.config())
	}

	f := report.Outage
	key := outageCause{backend: classBackend{route.Class, route.Backend}, cause: f.Cause, status: f.Status}
	affected := []*schema.Route{route}

	// No route gets a connection that one of them cannot get, also if nobody has asked for it yet.
	if failsToConnect(f) {
		affected = l.sharing[key.backend]
		key = outageCause{backend: key.backend}
		if names, _ := d.denyingPolicies(report.netns, f.Endpoint); len(names) > 0 {
			key = outageCause{policies: strings.Join(names, " ")}
		}
	}

	o := l.byCause[key]
	if o == nil {
		o = &outage{reports: map[*schema.Route]routeReport{}}
		l.byCause[key] = o
		l.all = append(l.all, o)
	}
	for _, r := range affected {
		if _, isListed := o.reports[r]; !isListed {
			o.routes = append(o.routes, r)
			o.reports[r] = report
		}
	}
}

// problems returns one for each outage, about its first document that has none yet. That one explains those of the others.
func (l *outageList) problems(d *diagnosis) (out []record.Problem) {
	isReported := map[schema.Name]bool{}
	for _, o := range l.all {
		lead := slices.IndexFunc(o.routes, func(r *schema.Route) bool { return !isReported[r.Document] })
		for i, route := range o.routes {
			if i != lead {
				out = append(out, d.explained(route, o.reports[route]))
				continue
			}

			others := lists.Map(slices.Concat(o.routes[:i], o.routes[i+1:]), (*schema.Route).URL)

			problem := d.problem(route, o.reports[route])
			if len(others) > 0 {
				problem.What += "; also affected: " + record.JoinNames(others)
			}
			isReported[route.Document] = true
			out = append(out, problem)
		}
	}
	return out
}

type classBackend struct {
	class   string
	backend schema.RouteBackend
}

func routesByBackend(c *schema.Config) map[classBackend][]*schema.Route {
	out := map[classBackend][]*schema.Route{}
	for _, route := range c.Routes {
		if route.Refusal == "" {
			key := classBackend{route.Class, route.Backend}
			out[key] = append(out[key], route)
		}
	}
	return out
}

func failsToConnect(f ingress.Fault) bool {
	return f.Cause == ingress.ConnectionRefused || f.Cause == ingress.ConnectTimeout || f.Cause == ingress.ConnectFailed
}

// isFaultOfPath reports whether the way to an endpoint has a problem that explains a fault.
func (p *Proxies) isFaultOfPath(r lastRound, f ingress.Fault) bool {
	node := r.in.Node
	for _, peer := range r.result.View.Peers {
		if view.Owns(peer.Subnets, f.Endpoint.Addr()) {
			node = peer.Name
		}
	}
	if slices.Contains(r.result.View.Self.Broken, node) {
		return true
	}

	isLost := f.Cause == ingress.ConnectTimeout || f.Cause == ingress.ConnectFailed
	return isLost && p.o.HasHostFault != nil && (p.o.HasHostFault(node) || p.o.HasHostFault(r.in.Node))
}

// classRoute identifies a route in the cluster.
type classRoute struct {
	Class string `json:"class"`
	ingress.RouteKey
}

func keyOf(r *schema.Route) classRoute {
	return classRoute{r.Class, ingress.RouteKey{Document: r.Document.String(), Host: r.Host, Match: r.Match, Path: r.Path}}
}
