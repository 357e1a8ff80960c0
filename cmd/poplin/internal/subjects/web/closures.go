package web

import (
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// closedRoutes returns why a proxy answers 503 for routes that the documents give a backend.
func (d *diagnosis) closedRoutes(netns string, local proxy) map[ingress.RouteKey]ingress.Closure {
	closed := map[ingress.RouteKey]ingress.Closure{}
	outages := map[ingress.RouteKey]ingress.Fault{}
	for _, s := range local.report.Routes {
		outages[s.RouteKey] = s.LoginOutage
	}

	for i := range local.table.Routes {
		route := &local.table.Routes[i]
		c := ingress.Closure{RouteKey: route.Key()}

		switch login, outage := route.Options.Login, outages[c.RouteKey]; {
		case route.Refused || route.IsImplied():
		case login == nil:
		case d.lacksEndpoints(login.Server):
			c.Reason = fmt.Sprintf("its login server %s has no ready endpoint", ingress.BackendName(login.Server))
			c.Remedy = text.Command("poplin explain service -- %s", login.Server.Service.String())
		case outage.Cause != "":
			c.Reason, c.Remedy = d.explainLogin(netns, outage)
			c.Reason = fmt.Sprintf("its login server %s fails: %s", ingress.BackendName(login.Server), c.Reason)
		}

		if c.Reason != "" {
			closed[c.RouteKey] = c
		}
	}

	for _, c := range local.report.Closures {
		closed[c.RouteKey] = c
	}
	return closed
}

// explainLogin words a fault of a login server.
func (d *diagnosis) explainLogin(netns string, f ingress.Fault) (cause, remedy string) {
	f.IsOfLogin = false
	cause, remedy = d.explain(netns, f)

	if f.Cause == ingress.NotForwarded {
		cause = "the proxy has no endpoint for it"
	}
	if !failsToConnect(f) {
		remedy = "read the log of the login server; check the scheme, the port and the path in the annotation auth-url"
	}
	return cause, remedy
}

// closureProblems reports the closed routes of this node's proxies. Those with one reason are one problem.
func (p *Proxies) closureProblems(snap round.Snapshot) (out []record.Problem) {
	d := &diagnosis{lastRound: lastRound{in: snap.Inputs, result: snap.Result}}
	closed := map[classRoute]ingress.Closure{}

	all := p.snapshot()
	for _, netns := range slices.Sorted(maps.Keys(all)) {
		for key, c := range d.closedRoutes(netns, all[netns]) {
			closed[classRoute{all[netns].table.Class, key}] = c
		}
	}
	if len(closed) == 0 {
		return nil
	}

	byReason := map[string][]*schema.Route{}
	for _, route := range d.config().Routes {
		if c, found := closed[keyOf(route)]; found {
			byReason[c.Reason] = append(byReason[c.Reason], route)
		}
	}

	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		urls := lists.Map(byReason[reason], (*schema.Route).URL)

		first := byReason[reason][0]
		problem := record.Problem{
			Code: "route-closed", Subject: "route " + first.Document.String(),
			What: urls[0] + " answers 503: " + reason, Remedy: closed[keyOf(first)].Remedy, Unsure: round.IsJoining(snap),
		}
		if len(urls) > 1 {
			problem.What += "; also affected: " + record.JoinNames(urls[1:])
		}
		out = append(out, problem)
	}
	return out
}
