package web

import (
	"net/netip"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// addIdentities finds the backends of a table that are restricted, and those that trust the headers of a login. An application
// cannot tell by which class, port or Service a request has come, so all routes to it count, even refused ones.
func (r lastRound) addIdentities(t *ingress.Table, client []netip.Addr) {
	// application identifies one by its Service, by an endpoint, or by its name outside the cluster.
	type application struct {
		service  string
		endpoint netip.AddrPort
		external ingress.ExternalName
	}
	applicationsOf := func(route *schema.Route) []application {
		b := route.Backend
		service, _, _ := strings.Cut(route.Application, ":")

		all := []application{{service: service}}
		if b.ExternalName != "" {
			all = append(all, application{external: ingress.ExternalName{Name: b.ExternalName, Port: b.Port.Number}})
		}
		for _, e := range r.endpoints(b, client) {
			all = append(all, application{endpoint: e.Address})
		}
		return all
	}

	restricted := map[application]bool{}
	trusted := map[application][]string{}
	for _, route := range r.config().Routes {
		if !route.IsRestricted() {
			continue
		}

		for _, a := range applicationsOf(route) {
			restricted[a] = true
			if route.Options.HasLogin() {
				trusted[a] = lists.Union(trusted[a], ingress.IdentityHeaders(route.Options))
			}
		}
	}
	if len(restricted) == 0 {
		return
	}

	t.Restricted = map[string]bool{}
	t.Identities = map[string][]string{}
	for _, route := range routesOf(r.config(), r.config().Cluster.Ingress.Class(t.Class)) {
		for _, a := range applicationsOf(route) {
			if restricted[a] {
				t.Restricted[route.Application] = true
			}
			if headers, found := trusted[a]; found {
				t.Identities[route.Application] = lists.Union(t.Identities[route.Application], headers)
			}
		}
	}
}
