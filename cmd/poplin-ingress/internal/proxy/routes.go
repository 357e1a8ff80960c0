package proxy

import (
	"cmp"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/router"
)

// route is a route of the table with the counters of its document.
type route struct {
	*ingress.Route
	traffic *traffic
	watched *outage.Route // nil for the request to a login server
	paths   *router.Route

	closures        []*router.Closure
	redirectPattern *regexp.Regexp // or nil
}

// newRoute compiles the paths of a route, unless its earlier version has done so. old may be nil.
func newRoute(listed *ingress.Route, old *route) *route {
	r := &route{Route: listed}
	if old != nil && reflect.DeepEqual(old.Route, listed) {
		r.paths = old.paths
		r.closures = old.closures
		r.redirectPattern = old.redirectPattern
		return r
	}
	r.compileProxyRedirect()

	if err := r.compile(); err != nil { // a later release may accept more patterns
		r.Route = new(*listed)
		r.CloseAsUnknown()
		r.Match = schema.MatchPrefix
		r.Path = cmp.Or(r.StandIn, "/")
		r.paths, _ = r.Compile()
	}
	return r
}

// compile sets the paths and the closures of the route.
func (r *route) compile() (err error) {
	if r.paths, err = r.Compile(); err != nil || r.Closed == nil {
		return err
	}

	for _, listed := range r.Closed.Paths {
		closure, err := router.CompileClosure(listed)
		if err != nil {
			return err
		}
		r.closures = append(r.closures, closure)
	}
	return nil
}

// admits reports whether the source ranges let a client in. The zero address is a client that is not known.
func (r *route) admits(client netip.Addr) bool {
	return len(r.Allow)+len(r.Deny) == 0 || isInRanges(client, r.Allow, r.Deny)
}

func isInRanges(client netip.Addr, allow, deny []netip.Prefix) bool {
	return client.IsValid() && !contains(deny, client) && (len(allow) == 0 || contains(allow, client))
}

func contains(ranges []netip.Prefix, address netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(address) })
}

// routeSet has the routes of a table. The zero value is empty.
type routeSet struct {
	table router.Table[*route]
	sites map[string]*site // by ingress.Route.Host
}

// site describes the routes of one host, of one wildcard, or of all hosts.
type site struct {
	first       *route
	isMixed     bool // another route is not like the first
	hasRoot     bool // a route takes all paths
	hasPatterns bool
}

func (t *routeSet) add(r *route) {
	t.table.Add(r.paths, r)
	if r.IsImplied() {
		return
	}

	if t.sites == nil {
		t.sites = map[string]*site{}
	}

	s := t.sites[r.Host]
	if s == nil {
		s = &site{first: r}
		t.sites[r.Host] = s
	} else if !s.isMixed {
		s.isMixed = !r.isLike(s.first)
	}

	s.hasPatterns = s.hasPatterns || r.Match == schema.MatchPattern
	s.hasRoot = s.hasRoot || (r.Match == schema.MatchPrefix && r.Root() == "/")
}

// find returns the route for a result of hostName and a decoded path, or nil.
func (t *routeSet) find(host, path string) *route { return t.table.Find(host, path) }

// hostName splits a Host header into a name in lower case without a final dot, and a port. Both may be empty.
// It rejects all but plain names and addresses, because an endpoint might read the name of another route into them.
func hostName(header string) (name, port string, ok bool) {
	name = header
	if colon := strings.LastIndexByte(header, ':'); colon > strings.LastIndexByte(header, ']') {
		name, port = header[:colon], header[colon+1:]
	}
	if len(port) > len("65535") || strings.ContainsFunc(port, func(c rune) bool { return c < '0' || c > '9' }) {
		return "", "", false
	}

	if strings.HasPrefix(name, "[") && strings.HasSuffix(name, "]") {
		address, err := netip.ParseAddr(name[1 : len(name)-1])
		return name, port, err == nil && address.Is6() && address.Zone() == ""
	}

	const maxName = 254
	if len(name) > maxName || strings.HasPrefix(name, ".") || strings.Contains(name, "..") {
		return "", "", false
	}
	for _, c := range []byte(name) {
		if !isAlphanumeric(c) && c != '-' && c != '_' && c != '.' {
			return "", "", false
		}
	}
	return strings.ToLower(strings.TrimSuffix(name, ".")), port, true
}

func isAlphanumeric(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

// Closures returns the routes that the proxy cannot serve, the first of each document.
func (p *Proxy) Closures() []ingress.Closure {
	s := p.state.Load()
	isListed := map[string]bool{}

	var all []ingress.Closure
	for i := range s.table.Routes {
		c := ingress.Closure{RouteKey: s.table.Routes[i].Key()}

		switch r := s.byKey[c.RouteKey]; {
		case isListed[r.Document]:
		case r.IsUnknown:
			c.Reason, c.Remedy = ingress.OutdatedReason, ingress.OutdatedRemedy
		case !r.Refused && r.Options.Password != nil:
			c.Reason, c.Remedy = p.passwords.Failure(r.Options.Password.Secret)
		}

		if c.Reason != "" && len(all) < maxClosures {
			isListed[c.Document] = true
			all = append(all, c)
		}
	}
	return all
}

// maxClosures keeps a report within the size that the daemon accepts.
const maxClosures = 500
