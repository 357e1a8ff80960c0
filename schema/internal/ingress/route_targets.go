package ingress

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/router"
)

// siteMap has the routes by class.
type siteMap map[string]*router.Table[*schema.Route]

// followTargets follows the URLs in the options of routes through the other routes: of logins, redirects and rewrites.
func (c *resolver) followTargets(winners []candidate) {
	if !slices.ContainsFunc(winners, func(x candidate) bool { return x.route.Options != schema.RouteOptions{} }) {
		return
	}

	sites := siteMap{}
	for _, class := range c.settings.Classes {
		sites[class.Name] = new(router.Table[*schema.Route])
	}

	compiled := make([]*router.Route, len(winners))
	for i, x := range winners {
		compiled[i] = compile(x.route)
		sites[x.route.Class].Add(compiled[i], x.route)
	}

	warned := map[*Document]string{}
	for _, x := range winners {
		if x.route.Refusal != "" {
			continue
		}

		c.checkLoop(x, sites[x.route.Class])

		// An implied redirect is as open as the site, whichever Ingress asks for it.
		if x.draft.isImplied() {
			site := cmp.Or(sites[x.route.Class].Find(cmp.Or(x.draft.aliasOf, x.route.Host), unlistedPath), x.route)
			x.route.Allow = site.Allow
			x.route.Deny = site.Deny
		}

		if err := c.resolveLogin(x, sites); err != nil {
			x.route.Refusal = diagnose.Abbreviate("auth-url leads to no login server: " + err.Error())
			if warned[x.doc] != x.route.Refusal {
				warned[x.doc] = x.route.Refusal
				c.warn(x.doc, annotationsAt.Field(loginAnnotation), "%s is not served: %s", x.route.URL(), x.route.Refusal)
			}
		}
	}

	for i, x := range winners {
		c.checkDetour(x, compiled[i], sites[x.route.Class])
	}
}

// unlistedPath is matched only by the routes for a whole site, since no other has a control character.
const unlistedPath = "/\x02"

func compile(r *schema.Route) *router.Route {
	compiled, _ := router.Compile(r) // an invalid pattern has become a prefix
	return compiled
}

// resolveLogin sets the server of a route's login, if it has one. The proxy asks its endpoints directly, so neither DNS nor
// the Host header of a client decides who is asked.
func (c *resolver) resolveLogin(x candidate, sites siteMap) (err error) {
	if x.route.Options.Login == nil {
		return nil
	}

	// A refused route keeps its server too, so that a later revision cannot replace that unnoticed.
	login := *x.route.Options.Login
	x.route.Options.Login = &login
	u := x.doc.options.loginURL

	name, isService := c.backends.serviceAt(u.host)
	if !strings.ContainsAny(u.host, ".$[") && u.host != x.route.Host {
		name.Namespace = x.route.Document.Namespace
		isService = true
	}

	if isService {
		login.Server = u.backend(name)
	} else if login.Server, err = c.loginSite(x.route, u, sites); err != nil {
		return err
	}

	if login.Server.ExternalName == "" {
		var port schema.ServicePort
		if login.Server, port, err = c.backends.resolve(login.Server); err != nil {
			return err
		}
		login.Server.Port = schema.PortRef{Number: cmp.Or(login.Server.Port.Number, port.Port)}
	}

	if server := login.Server; isService && server.ExternalName != "" && login.Host == u.host+u.port {
		login.Host = server.ExternalName + u.port // the server does not know the name of the Service
	}

	return nil
}

// backend returns the port of a Service that the URL names.
func (u urlTemplate) backend(service schema.Name) schema.RouteBackend {
	b := schema.RouteBackend{Service: service, Port: schema.PortRef{Number: 80}, Protocol: schema.BackendHTTP}
	if u.scheme == "https" {
		b.Port.Number = 443
		b.Protocol = schema.BackendHTTPS
	}

	if u.port != "" {
		number, _ := strconv.ParseUint(u.port[1:], 10, 16) // too large a number gives the last port
		b.Port.Number = uint16(number)
	}
	return b
}

// loginSite returns the backend of the route that serves the URL of a login server. A wider host does not count, nor does the
// protected site itself: many applications answer 200 to any path, and so would let everybody in.
func (c *resolver) loginSite(protected *schema.Route, u urlTemplate, sites siteMap) (schema.RouteBackend, error) {
	const remedy = "add an Ingress for it, or name a Service: http://NAME.NAMESPACE.svc:PORT/PATH, " +
		"with an ExternalName for a server outside"
	host := strings.TrimSuffix(hostVariable().ReplaceAllLiteralString(u.host, protected.Host), ".")

	for _, class := range append([]string{protected.Class}, ClassNames(c.settings)...) {
		r := sites[class].Find(host, u.path())
		if r == nil {
			continue
		}

		isWide := compile(r).Matches(unlistedPath)
		switch {
		case (r.Host != host && host != protected.Host) || (isWide && (host == protected.Host || r.Application == protected.Application)):
		case r.Options.HasLogin() || r.Options.Location != nil || r.Options.Rewrite != "" || r.Options.UpstreamHost != "":
			return r.Backend, fmt.Errorf("%s has a login, a redirect or a rewrite itself; name the server's Service instead: "+
				"http://NAME.NAMESPACE.svc:PORT/PATH", r.URL())
		case r.Refusal != "":
			return r.Backend, fmt.Errorf("%s is not served; correct %s %s", r.URL(), r.Kind, r.Document)
		default:
			return r.Backend, nil
		}
	}

	return schema.RouteBackend{}, fmt.Errorf("%s%s has no route of its own; %s", host, u.path(), remedy)
}

// checkLoop warns of a redirect that leads to its own route, and of a sign-in page behind its own login.
func (c *resolver) checkLoop(x candidate, routes *router.Table[*schema.Route]) {
	url := ""
	if o := x.route.Options; o.Location != nil {
		url = o.Location.URL
	} else if o.Login != nil {
		url = o.Login.SignIn
	}

	u, err := readURL(url)
	if err != nil || u.port != "" || (u.host != "" && !u.isOwnHost() && u.host != x.route.Host) {
		return
	}

	if u.target == "${request_uri}" || routes.Find(x.route.Host, u.path()) == x.route {
		c.warn(x.doc, x.draft.at, "%s redirects its clients to itself without end; give %s a route in another Ingress",
			x.route.URL(), u.path())
	}
}

// checkDetour warns of a route whose usual requests lead to paths that another one guards with further restrictions.
func (c *resolver) checkDetour(x candidate, compiled *router.Route, routes *router.Table[*schema.Route]) {
	r := x.route
	path := compiled.Examples()[0]

	guardsOf := routes.Guards(compiled, r.Host, path)
	if guardsOf == nil || r.Refusal != "" || routes.Find(r.Host, path) != r {
		return
	}

	for _, guard := range guardsOf(compiled.Target(path)) {
		lacksRanges := len(guard.Allow) > 0 && len(r.Allow) == 0
		if lacksRanges || guard.Guarded || !r.Options.HasLoginsOf(guard.Options) {
			c.warn(x.doc, x.draft.at, "%s leads to paths that %s restricts, so clients get 403; "+
				"write the same restrictions here, or add an open route for the target", r.URL(), guard.URL())
			return
		}
	}
}
