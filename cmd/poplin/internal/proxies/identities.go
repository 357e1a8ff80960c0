package proxies

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

// addIdentities finds the backends of a table that trust the headers of a login. An application cannot tell by which
// class, port or Service a request has come, so the logins of all routes to it count, even of refused ones.
func (r round) addIdentities(t *ingress.Table, client []netip.Addr) {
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

	trusted := map[application][]string{}
	for _, route := range r.config().Routes {
		if route.Options.HasLogin() {
			for _, a := range applicationsOf(route) {
				trusted[a] = union(trusted[a], ingress.IdentityHeaders(route.Options))
			}
		}
	}
	if len(trusted) == 0 {
		return
	}

	t.Identities = map[string][]string{}
	for _, route := range r.config().Routes {
		for _, a := range applicationsOf(route) {
			if headers, found := trusted[a]; found && route.Class == t.Class {
				t.Identities[route.Application] = union(t.Identities[route.Application], headers)
			}
		}
	}
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
