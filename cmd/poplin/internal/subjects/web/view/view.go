// Package view shows the routes, proxies and certificates of web sites.
package view

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/record"
)

// View is `poplin status routes`.
var View = display.View{
	Position: 3,
	Name:     "routes", Help: "URLs of Ingresses, with endpoints, proxies and certificates",
	Read: readRoutes, Interval: 100 * time.Millisecond,
}

func readRoutes(ctx context.Context, client *api.Client) (display.Screen, error) {
	routes, err := client.Routes(ctx)
	return display.NewScreen(routes, routesSummary(routes), func(w io.Writer) error { return writeRoutes(w, routes, time.Now()) }), err
}

// routesSummary is what --watch compares. It leaves out what changes with each request.
func routesSummary(routes api.Routes) string {
	var summary strings.Builder
	for _, class := range routes.Classes {
		display.Printf(&summary, "%s %v %v\n", class.Name, class.Proxies, class.Certificates)
		for _, r := range class.Routes {
			percent := errorPercent(r.Requests)
			r.Requests = api.RouteRequests{LastError: r.Requests.LastError, Succeeded: r.Doubt != "" && r.Requests.Succeeded}
			display.Printf(&summary, "%v %d\n", r, percent)
		}
	}
	return routes.Node + summary.String()
}

func writeRoutes(w io.Writer, routes api.Routes, now time.Time) error {
	t := display.NewTable(w)
	if len(routes.Classes) == 0 {
		fmt.Fprintln(t, "No routes: Ingress documents are served only if spec.ingress of the Cluster has a class (docs/guides/ingress.md).")
	}

	for i, class := range routes.Classes {
		if i > 0 {
			fmt.Fprintln(t)
		}
		if class.Missing {
			display.Printf(t, "Class %s: spec.ingress of the Cluster lacks it\n", display.OrDash(class.Name))
		} else {
			display.Printf(t, "Class %s: %s\n", class.Name, proxiesText(class.Proxies))
		}
		writeRouteTable(t, class.Routes)
		writeLastErrors(t, class, now)
		writeCertificates(t, class.Certificates, routes.Node, now)
	}
	return t.Flush()
}

// proxiesText says on which nodes the proxies of a class run.
func proxiesText(proxies []api.Proxy) string {
	nodes := map[bool][]string{}
	for _, p := range proxies {
		nodes[p.Running] = append(nodes[p.Running], p.Node)
	}

	var parts []string
	if len(nodes[true]) > 0 {
		parts = append(parts, "the proxy runs on "+record.JoinNames(nodes[true]))
	}
	if len(nodes[false]) > 0 {
		parts = append(parts, "the proxy does not run on "+record.JoinNames(nodes[false]))
	}
	if len(parts) == 0 {
		return "no proxy yet; a node needs a Pod with the label poplin/ingress-class"
	}
	return strings.Join(parts, "; ")
}

func writeRouteTable(w io.Writer, routes []api.Route) {
	if len(routes) == 0 {
		fmt.Fprintln(w, "No routes.")
		return
	}

	hasRequests := slices.ContainsFunc(routes, func(r api.Route) bool { return r.Requests.Total > 0 })
	endRow := func(errors string) {
		if hasRequests {
			display.Printf(w, "\t%s", errors)
		}
		fmt.Fprintln(w)
	}

	display.Printf(w, "\nURL\tBACKEND\tENDPOINTS\tCLIENTS\tDEFINED IN")
	endRow("ERRORS IN 5 MIN")
	for _, r := range routes {
		backend := strings.TrimSpace(r.Backend + " " + r.Target)
		endpoints := display.ShortList(r.Endpoints) + r.ExternalName
		display.Printf(w, "%s\t%s\t%s\t%s\t%s (%s)", r.URL, display.OrDash(backend), display.OrDash(endpoints), routeClients(r), r.Place,
			r.Document)
		endRow(errorShare(r.Requests))
	}

	for _, r := range routes {
		if r.Failure != "" {
			display.Printf(w, "%s fails: %s\n", r.URL, r.Failure)
		} else if r.Doubt != "" && (r.Reach == api.Partly || (r.Reach == api.Unknown && !r.Requests.Succeeded)) {
			display.Printf(w, "%s may fail: %s\n", r.URL, r.Doubt)
		}
	}
}

// errorPercent rounds up, so that 0 means no error.
func errorPercent(r api.RouteRequests) uint64 {
	if r.Total == 0 {
		return 0
	}
	return (100*r.Errors + r.Total - 1) / r.Total
}

func errorShare(r api.RouteRequests) string {
	if r.Total == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%% (%d of %d)", errorPercent(r), r.Errors, r.Total)
}

// writeLastErrors also names the proxies whose requests are missing.
func writeLastErrors(w io.Writer, class api.RouteClass, now time.Time) {
	for _, route := range class.Routes {
		if r := route.Requests; r.LastError != "" {
			display.Printf(w, "%s: last error %s on %s: %s\n", route.URL, display.RelativeTime(now, r.LastErrorTime), r.LastErrorNode, r.LastError)
		}
	}

	for _, p := range class.Proxies {
		if p.Uncounted != "" {
			display.Printf(w, "Requests of the proxy on %s are missing: %s.\n", p.Node, p.Uncounted)
		}
	}
}

func writeCertificates(w io.Writer, certificates []api.Certificate, node string, now time.Time) {
	if len(certificates) == 0 {
		return
	}

	display.Printf(w, "\nCERTIFICATE\tSTATE ON %s\tORIGIN\tISSUER\tEXPIRES\n", node)
	for _, c := range certificates {
		origin := display.OrDash(c.Origin)
		if c.CoveredBy != "" {
			origin += " as " + c.CoveredBy
		}
		display.Printf(w, "%s\t%s\t%s\t%s\t%s\n", c.Name, c.State, origin, display.OrDash(c.Issuer), display.RelativeTime(now, c.NotAfter))
	}

	for _, c := range certificates {
		switch {
		case c.Failure == "":
		case c.Retry.After(now):
			display.Printf(w, "%s: %s (next attempt %s)\n", c.Name, c.Failure, display.RelativeTime(now, c.Retry))
		default:
			display.Printf(w, "%s: %s\n", c.Name, c.Failure)
		}
	}

	if certificates[0].State == "unknown" {
		display.Printf(w, "Only a node with a running proxy of the class knows the state of its certificates.\n")
	}
}

// routeClients says who may use a route.
func routeClients(r api.Route) string {
	if r.Failure != "" && len(r.Endpoints) == 0 && r.Login == "" {
		return "-"
	}

	clients := "all"
	if len(r.Allow) > 0 {
		clients = display.ShortList(r.Allow)
	}
	if len(r.Deny) > 0 {
		clients += " except " + display.ShortList(r.Deny)
	}

	if r.Login != "" {
		clients = strings.Replace(clients+" with "+r.Login, "all with", "with", 1)
	}
	if r.RateLimit != "" {
		clients += ", under " + r.RateLimit
	}
	return clients
}
