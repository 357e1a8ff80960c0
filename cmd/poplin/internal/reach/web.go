package reach

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/router"
)

// web has the routes and the proxies of each ingress class.
type web struct {
	tables   map[string]*router.Table[*schema.Route]
	compiled map[*schema.Route]*router.Route
	proxies  map[string][]*pod
}

func (n *Network) webIndex() *web {
	if n.web != nil {
		return n.web
	}

	w := &web{map[string]*router.Table[*schema.Route]{}, map[*schema.Route]*router.Route{}, map[string][]*pod{}}
	for _, class := range n.config.Cluster.Ingress.Classes {
		w.tables[class.Name] = new(router.Table[*schema.Route])
	}
	for _, r := range n.config.Routes {
		w.compiled[r], _ = router.Compile(r) // the parser has compiled it
		w.tables[r.Class].Add(w.compiled[r], r)
	}
	for _, p := range n.config.Pods {
		if class := n.config.Cluster.Ingress.ClassOf(p); class != nil && p.NodeName != "" {
			w.proxies[class.Name] = append(w.proxies[class.Name], n.pods[p.Meta.Name])
		}
	}

	n.web = w
	return w
}

// schemeAt returns "http" or "https" if a pod is a proxy that serves a port, and else "".
func (n *Network) schemeAt(p *pod, at port) string {
	switch {
	case at.protocol != schema.TCP || p.NodeName == "" || n.config.Cluster.Ingress.ClassOf(p.Pod) == nil:
	case at.number == ingress.HTTPPort:
		return "http"
	case at.number == ingress.HTTPSPort:
		return "https"
	}
	return ""
}

// RouteOf returns the route that a URL is meant for, or nil. Among several classes, the most specific host counts.
func (n *Network) RouteOf(u schema.URL) (best *schema.Route) {
	hosts := router.Hosts(u.Host)
	rank := func(r *schema.Route) int { return slices.Index(hosts[:], r.Host) }

	for _, class := range n.config.Cluster.Ingress.Classes {
		if r := n.webIndex().tables[class.Name].Find(u.Host, u.Path); r != nil && (best == nil || rank(r) < rank(best)) {
			best = r
		}
	}
	return best
}

// ExampleURL returns a typical URL of a route.
func (n *Network) ExampleURL(r *schema.Route) schema.URL {
	u := schema.URL{TLS: r.TLS, Host: exampleHost(r.Host), Path: "/"}
	if r.Match != schema.MatchDefault {
		u.Path = r.Root()
	}

	if compiled := n.webIndex().compiled[r]; r.Match == schema.MatchPattern && !compiled.Matches(u.Path) {
		u.Path = printablePath(compiled.Examples()[0])
	}
	return u
}

// exampleHost returns a name that a route for a host, for a wildcard or for all hosts takes.
func exampleHost(host string) string {
	if host == "" {
		return "any.invalid"
	}
	return strings.Replace(host, "*", "any", 1)
}

// printablePath replaces the characters that stand for any text in the examples of package router.
func printablePath(path string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' {
			return 'x'
		}
		return c
	}, path)
}

// request follows a request to a proxy, and on to the backend.
func (n *Network) request(c Client, t Target) (out Answer) {
	u := t.URL
	t.URL = schema.URL{}
	if t.Port != 0 {
		for _, w := range n.Ask(c, t) {
			out = append(out, n.serve(w, u)...)
		}
		return out
	}

	route := n.RouteOf(u)
	if route == nil {
		return Answer{Way{}.after(result(api.Fails, Missing, "no route takes %s", u))}
	}

	if c := (visit{Network: n, route: route, url: u}).checkCertificate(); c.verdict != api.Passes {
		return Answer{Way{}.after(c)}
	}

	u.TLS = u.TLS || route.Redirect && route.TLS // the client follows the redirect
	var toProxies Answer
	for _, entrance := range n.publicEntrances(c, route.Class, u.TLS) {
		entrance.Family = t.Family
		toProxies = append(toProxies, n.Ask(c, entrance)...)
	}

	for _, w := range withoutIdleNodes(toProxies) {
		out = append(out, n.serve(w, u)...)
	}
	if len(out) == 0 {
		return Answer{Way{}.after(noProxy(route))}
	}
	return out
}

func noProxy(r *schema.Route) check {
	c := result(api.Fails, Missing, "the ingress class %s has no proxy", r.Class)
	return c.withRemedy("add the Pod of the proxy, or correct its nodeSelector or the labels of the Nodes")
}

// withoutIdleNodes leaves out the nodes that have no endpoint of a Service with a traffic policy Local, unless all lack
// one. Nobody sends clients to those nodes.
func withoutIdleNodes(a Answer) Answer {
	if serving := lists.Filter(a, func(w Way) bool { return w.Cause != NoLocalEndpoint || w.Verdict != api.Fails }); len(serving) > 0 {
		return serving
	}
	return a
}

// publicEntrances returns where the name of a site may lead. These are the host ports and the public addresses of its
// proxies. Without any, they are the node ports, and without those, the proxies' own addresses.
func (n *Network) publicEntrances(c Client, class string, tls bool) []Target {
	server := Server{Protocol: schema.TCP, Port: ingress.HTTPPort}
	if tls {
		server.Port = ingress.HTTPSPort
	}

	byKind := map[Kind][]Target{}
	for _, proxy := range n.webIndex().proxies[class] {
		server.Pod = proxy.Meta.Name
		for _, e := range n.entrancesOf(server) {
			for _, t := range n.targetsAt(e) {
				if !c.Address.IsValid() || !t.Address.IsValid() || t.Address.Is4() == c.Address.Is4() {
					byKind[e.kind] = lists.AppendNew(byKind[e.kind], t)
				}
			}
		}
	}

	for _, list := range [][]Target{slices.Concat(byKind[HostPort], byKind[PublicAddress]), byKind[NodePort]} {
		if len(list) > 0 {
			return list
		}
	}
	return byKind[OwnAddress]
}

// serve continues a way that has led to a proxy.
func (n *Network) serve(w Way, u schema.URL) Answer {
	proxy, at := n.pods[w.Server.Pod], port{w.Server.Protocol, w.Server.Port}
	if w.Verdict == api.Fails || w.Server == (Server{}) {
		return Answer{w}
	}

	reached := w.Server
	w.Server, w.IsUnstoppable = Server{}, false
	if proxy == nil || n.schemeAt(proxy, at) == "" || (n.schemeAt(proxy, at) == "https") != u.TLS {
		return Answer{w.after(result(api.Fails, Missing, "the request gets to %s, where no proxy serves it", reached))}
	}

	class := n.config.Cluster.Ingress.ClassOf(proxy.Pod)
	route := n.webIndex().tables[class.Name].Find(u.Host, u.Path)
	if route == nil {
		return Answer{w.after(result(api.Fails, Missing, "no route of the ingress class %s takes %s", class.Name, u))}
	}

	v := visit{n, class, route, u, w.seen, proxy.node}
	w = w.after(v.checkCertificate()).after(v.checkRoute())
	if route.Options.Location != nil {
		return Answer{w.after(result(api.Passes, NoCause, "the proxy answers with a redirect"))}
	}

	w.Path = n.webIndex().compiled[route].Target(u.Path)
	return n.forward(w.after(v.checkGuards(w.Path)), proxy, route.Backend)
}

// visit is a request at a proxy.
type visit struct {
	*Network
	class *schema.IngressClass
	route *schema.Route
	url   schema.URL
	from  sender
	host  *node // of the proxy
}

// checkRoute applies the restrictions of the request's own route.
func (v visit) checkRoute() check {
	r := v.route
	stop := func(format string, args ...any) check {
		c := result(api.Fails, Route, "%s %s (%s) "+format, append([]any{r.Kind, r.Document, r.Place}, args...)...)
		c.stopsIn = v.isSameIn
		return c
	}

	isTrusted := v.isIn(v.from.address, v.class.TrustedProxies) != api.Fails && !v.isHidden()
	switch {
	case r.Refusal != "":
		return stop("is not served: %s", r.Refusal)
	case r.Redirect && !v.url.TLS && !isTrusted:
		return stop("redirects to HTTPS")
	case r.Options.HasLogin():
		return stop("asks for a login")
	}

	switch verdict := v.admits(r.Allow, r.Deny); {
	case verdict == api.Passes:
		return result(api.Passes, NoCause, "%s %s (%s) serves %s", r.Kind, r.Document, r.Place, v.url)
	case isTrusted:
		return result(api.Unknown, Route, "%s is a trusted proxy, so %s tests the client that it names (%s)", v.from, r.Document, r.Place)
	case verdict == api.Unknown:
		c := result(api.Unknown, Route, "%s may be outside of the source ranges of %s (%s)", v.from, r.Document, r.Place)
		return c.withRemedy(roughRemedy)
	case v.isHidden():
		return stop("has source ranges, which the address of %s does not pass", v.from)
	}
	return stop("has source ranges that do not admit %s", v.from)
}

// checkCertificate checks that a request with TLS is for a host to which some route of the class gives a certificate.
func (v visit) checkCertificate() check {
	r, hosts := v.route, router.Hosts(v.url.Host)
	covers := func(c schema.RouteCertificate) bool { return c.Class == r.Class && slices.Contains(hosts[:], c.Name) }

	if !v.url.TLS || r.TLS || slices.ContainsFunc(v.config.Certificates, covers) {
		return pass
	}
	return result(api.Fails, Route, "%s %s (%s) has no tls for %s", r.Kind, r.Document, r.Place, v.url.Host)
}

// isSameIn reports whether another revision serves the URL with the same restrictions.
func (v visit) isSameIn(other *Network) bool {
	r, same := v.route, other.RouteOf(v.url)
	return same != nil && slices.Equal(r.Allow, same.Allow) && slices.Equal(r.Deny, same.Deny) && r.Refusal == same.Refusal &&
		r.TLS == same.TLS && r.Redirect == same.Redirect && r.Options.HasLogin() == same.Options.HasLogin()
}

// isHidden reports whether the address of the client passes no source ranges, because it may stand for anybody. With
// nodeClients, that holds only for the addresses that other nodes have in their subnets.
func (v visit) isHidden() bool {
	isNode := v.from.node != nil && v.from.pod == nil
	return isNode && (!v.class.NodeClients || v.from.isInner && v.from.node != v.host)
}

func (v visit) admits(allow, deny []netip.Prefix) api.Verdict {
	switch {
	case len(allow)+len(deny) == 0:
		return api.Passes
	case v.isHidden():
		return api.Fails
	}

	ranges := func() []netip.Prefix { return slices.Concat(allow, deny) }
	return v.test(v.from.address, ranges, func(a netip.Addr) bool {
		contains := func(p netip.Prefix) bool { return p.Contains(a) }
		return !slices.ContainsFunc(deny, contains) && (len(allow) == 0 || slices.ContainsFunc(allow, contains))
	})
}

// checkGuards applies the restrictions that other routes put on a path of the backend.
func (v visit) checkGuards(path string) check {
	r := v.route
	for _, closed := range r.Closed {
		closure, _ := router.CompileClosure(closed) // the parser has compiled it
		verdict := v.admits(closed.Allow, closed.Deny)
		if len(closed.Allow)+len(closed.Deny) == 0 {
			verdict = api.Fails
		}

		if closure.Has(path) && verdict != api.Passes {
			return result(verdict, Route, "another route protects %s of the backend, so %s closes it (%s)", path, r.Document, r.Place)
		}
	}

	w := v.webIndex()
	guardsOf := w.tables[r.Class].Guards(w.compiled[r], v.url.Host, v.url.Path)
	if guardsOf == nil {
		return pass
	}

	for _, guard := range guardsOf(path) {
		verdict := v.admits(guard.Allow, guard.Deny)
		if guard.Guarded || guard.Options.HasLogin() {
			verdict = api.Fails
		}

		if verdict != api.Passes {
			return result(verdict, Route, "%s %s (%s) protects %s of the backend", guard.Kind, guard.Document, guard.Place, path)
		}
	}
	return pass
}

// forward continues a way from a proxy to the endpoints of a backend. The proxy chooses among those that the cluster IP
// has on its node.
func (n *Network) forward(w Way, proxy *pod, b schema.RouteBackend) (out Answer) {
	if b.ExternalName != "" {
		if a, err := netip.ParseAddr(b.ExternalName); err == nil {
			p := packet{Network: n, Way: w, protocol: schema.TCP, family: schema.FamilyOf(a)}
			return stoppable(p.start(proxy, proxy.node).dial(Target{Address: a, Protocol: schema.TCP, Port: b.Port.Number}))
		}
		return Answer{w.after(result(api.Unknown, Elsewhere, "the backend %s is outside of the cluster", b.ExternalName))}
	}

	s, port := n.backendOf(b)
	if port.Port == 0 {
		return Answer{w.after(result(api.Fails, Missing, "there is no Service %s with the port of the route", b.Service))}
	}

	p := packet{Network: n, Way: w, protocol: schema.TCP, family: s.Families[0]}
	for _, family := range slices.Backward(s.Families) {
		if slices.Contains(n.families(), family) && len(n.endpointsOf(s, port, family, proxy.node).Preferred) > 0 {
			p.family = family
		}
	}
	return stoppable(p.start(proxy, proxy.node).translate(frontend{service: s, port: port, kind: services.ClusterIP}))
}

// stoppable marks the ways through a proxy, all of which a route could restrict.
func stoppable(a Answer) Answer {
	for i := range a {
		a[i].IsUnstoppable = false
	}
	return a
}

// backendOf returns the Service of a backend and its port. The port is zero if either is missing.
func (n *Network) backendOf(b schema.RouteBackend) (*schema.Service, schema.ServicePort) {
	s := lists.Search(n.config.Services, b.Service)
	if s == nil || len(s.Families) == 0 {
		return nil, schema.ServicePort{}
	}

	return s, lists.First(s.Ports, func(p schema.ServicePort) bool {
		return p.Protocol == schema.TCP && (p.Port == b.Port.Number || b.Port.Name != "" && p.Name == b.Port.Name)
	})
}

// Backend reports whether the proxies of a route reach its backend. It does not apply the restrictions of the route.
func (n *Network) Backend(r *schema.Route) (out Answer) {
	start := Way{Verdict: api.Passes}
	proxies := n.webIndex().proxies[r.Class]
	if alive := lists.Filter(proxies, func(p *pod) bool { return !p.node.hasFailed }); len(alive) > 0 {
		proxies = alive
	}

	switch {
	case len(proxies) == 0:
		return Answer{start.after(noProxy(r))}
	case r.Refusal != "":
		return Answer{start.after(result(api.Fails, Route, "%s %s (%s) is not served: %s", r.Kind, r.Document, r.Place, r.Refusal))}
	case r.Options.Location != nil:
		return Answer{start}
	}

	for _, proxy := range proxies {
		out = append(out, n.forward(start, proxy, r.Backend)...)
	}
	return out
}
