package web

import (
	"fmt"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// BypassProblems reports the routes that lead to a protected path of a backend without its restriction. A document has at most
// one problem for its closed paths, and one for those that stay open.
func BypassProblems(snap round.Snapshot) (out []record.Problem) {
	type key struct {
		document schema.Name
		isClosed bool
	}

	isReported := map[key]bool{}
	for _, b := range snap.Inputs.Revision.Config.Bypasses {
		if b.IsIntended || isReported[key{b.Route.Document, b.IsClosed}] {
			continue
		}
		isReported[key{b.Route.Document, b.IsClosed}] = true

		subject := "route " + b.Route.Document.String()
		if b.IsClosed {
			out = append(out, record.Problem{Code: "route-paths-closed", Subject: subject, What: b.String(), Remedy: b.Remedy()})
		} else {
			out = append(out, record.Problem{Code: "route-unprotected", Subject: subject, What: b.String(), Remedy: b.Remedy()})
		}
	}
	return out
}

// OpenLoginProblems reports the routes that a proxy of this node closes because their login admits everybody, once for each document.
func (p *Proxies) OpenLoginProblems(snap round.Snapshot) (out []record.Problem) {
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
		if !route.ClosesOpenLogin() || !isOpen[keyOf(route)] || isReported[route.Document] {
			continue
		}

		isReported[route.Document] = true
		out = append(out, record.Problem{
			Code: "route-login-open", Subject: "route " + route.Document.String(),
			What: fmt.Sprintf("the login of %s admits everybody, so the route answers 503: %s answers an anonymous request with success",
				route.URL(), ingress.BackendName(route.Options.Login.Server)),
			Remedy: fmt.Sprintf("correct auth-url in Ingress %s (%s), or the rules of the login server; %s",
				route.Document, route.Place, route.HowToOpen(route.Root())),
		})
	}
	return out
}
