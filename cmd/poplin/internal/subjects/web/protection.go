package web

import (
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// BypassProblems reports the routes that reach a protected path of a backend without its restriction, once for each document.
func BypassProblems(snap rounds.Snapshot) (out []record.Problem) {
	isReported := map[schema.Name]bool{}
	for _, b := range snap.Inputs.Revision.Config.Bypasses {
		if b.IsIntended || isReported[b.Route.Document] {
			continue
		}

		isReported[b.Route.Document] = true
		out = append(out, record.Problem{
			Code: "route-unprotected", Subject: "route " + b.Route.Document.String(), What: b.String(), Remedy: b.Remedy(),
		})
	}
	return out
}

// OpenLoginProblems reports the login servers that admit anonymous visitors at a proxy of this node, once for each document.
func (p *Proxies) OpenLoginProblems(snap rounds.Snapshot) (out []record.Problem) {
	isOpen := map[classRoute]bool{}
	for _, local := range p.snapshot() {
		for _, s := range local.report.Routes {
			if s.LoginIsOpen {
				isOpen[classRoute{local.table.Class, s.RouteKey}] = true
			}
		}
	}
	if len(isOpen) == 0 {
		return nil
	}

	isReported := map[schema.Name]bool{}
	for _, route := range snap.Inputs.Revision.Config.Routes {
		login := route.Options.Login
		path := cmp.Or(route.StandIn, route.Path, "/")
		if login == nil || !isOpen[keyOf(route)] || route.IsOpenOnPurpose(path) || isReported[route.Document] {
			continue
		}

		isReported[route.Document] = true
		out = append(out, record.Problem{
			Code: "route-login-open", Subject: "route " + route.Document.String(),
			What: fmt.Sprintf("the login of %s admits everybody: %s answers an anonymous request with success",
				route.URL(), ingress.BackendName(login.Server)),
			Remedy: fmt.Sprintf("correct auth-url in Ingress %s (%s), or the rules of the login server; if that is intended, "+
				"add the annotation %s: %q", route.Document, route.Place, schema.OpenPathsAnnotation, path),
		})
	}
	return out
}
