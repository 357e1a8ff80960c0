package parser

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
)

// listIngresses sets the Ingresses of the Config, with the first document of each name.
func (c *checker) listIngresses() {
	var list []*schema.Ingress
	for i, doc := range c.ingresses {
		if i == 0 || !doc.sameObject(c.ingresses[i-1]) {
			list = append(list, doc.ingress.written)
		}
	}

	if !slices.Equal(c.config.Ingresses, list) {
		c.config.Ingresses = list
	}
}

// classOf returns the name of the class that an Ingress asks for, or "".
func (c *checker) classOf(doc *document) string {
	return cmp.Or(doc.ingress.class, defaultClass(&c.config.Cluster.Ingress))
}

// servedIngresses returns the Ingresses of the Cluster's classes, and reports their mistakes. Each other class gets one warning.
func (c *checker) servedIngresses() []*document {
	settings := &c.config.Cluster.Ingress
	others := map[string][]*document{}

	var served []*document
	for _, doc := range c.ingresses {
		if class := c.classOf(doc); settings.Class(class) == nil {
			others[class] = append(others[class], doc)
		} else {
			served = append(served, doc)
			c.diagnostics = append(c.diagnostics, doc.ingress.diagnostics...)
		}
	}

	if c.silent[ingressKind.name] || c.silent[foreignName(ingressKind.apiVersion, ingressKind.name)] {
		return served
	}

	for class, docs := range others {
		subject := "this Ingress is"
		if len(docs) > 1 {
			subject = fmt.Sprintf("this Ingress and %d more are", len(docs)-1)
		}

		reason := fmt.Sprintf("spec.ingress of the Cluster has no class %q; write %s, or add the class",
			class, conform.JoinOr(classNames(settings)))
		if class == "" {
			reason = "ingressClassName is missing, and no class has default: true; write " + conform.JoinOr(classNames(settings))
		}
		c.warn(docs[0], docs[0].ingress.classAt, "%s not served: %s", subject, reason)
	}

	return served
}

// candidate is a route that may lose against another one for the same requests.
type candidate struct {
	route *schema.Route
	draft *routeDraft
	doc   *document
}

// candidates returns the routes of some Ingresses, in the order of the documents.
func (c *checker) candidates(served []*document, certificates []schema.RouteCertificate) []candidate {
	c.backends = map[schema.Name]bool{}
	secured := c.securedHosts(served, certificates)
	listed := c.listedHosts(served, false)

	var out []candidate
	var first *document // of those with one name
	for _, doc := range served {
		duplicate := ""
		if first == nil || !first.sameObject(doc) {
			first = doc
		} else {
			duplicate = fmt.Sprintf("duplicate %s (first defined at %s); rename or remove one", doc.object(), first.meta.Place)
			c.warn(doc, "/metadata/name", "%s%s", notServed(""), duplicate)
		}

		refusal := abbreviate(cmp.Or(duplicate, c.checkPassword(doc)))
		hasWarned := false
		for i := range doc.ingress.routes {
			draft := &doc.ingress.routes[i]
			route := draft.Route
			route.Class = c.classOf(doc)
			route.Refusal = cmp.Or(route.Refusal, refusal)

			if draft.aliasOf != "" {
				if route.TLS = secured[classHost{route.Class, draft.aliasOf}]; !listed[classHost{route.Class, route.Host}] {
					out = append(out, candidate{&route, draft, doc})
				}
				continue
			}

			// One Ingress with tls is enough for a host that several share.
			if secured[classHost{route.Class, route.Host}] {
				route.TLS = true
				route.Redirect = doc.ingress.options.redirects(true)
			}

			x := candidate{&route, draft, doc}
			c.checkBackend(x)
			c.checkLabelledClass(x)
			c.checkPlainLogin(x, secured)

			hasWarned = hasWarned || c.checkScheme(x, secured)
			out = append(out, x)
		}
	}

	return out
}

// checkLabelledClass refuses a route in the default class if a label names another class, whose proxies may be private.
func (c *checker) checkLabelledClass(x candidate) {
	class := x.doc.ingress.labelledClass
	if x.route.Refusal != "" || class == x.route.Class || c.config.Cluster.Ingress.Class(class) == nil {
		return
	}

	x.route.Precaution = fmt.Sprintf("its class %s is only a label; move %s to metadata.annotations, or remove it for the class %s",
		class, classAnnotation, x.route.Class)
	x.route.Refusal = x.route.Precaution // the label has a warning already
}

type classHost struct{ class, host string }

// listedHosts returns the hosts of the rules, or only of those with TLS. from-to-www-redirect takes none of them.
func (c *checker) listedHosts(served []*document, onlyTLS bool) map[classHost]bool {
	out := map[classHost]bool{}
	for _, doc := range served {
		for i := range doc.ingress.routes {
			if route := &doc.ingress.routes[i]; route.aliasOf == "" && (route.TLS || !onlyTLS) {
				out[classHost{c.classOf(doc), route.Host}] = true
			}
		}
	}

	return out
}

// securedHosts returns the names of the certificates, and the hosts that an Ingress covers with a wildcard of its own.
func (c *checker) securedHosts(served []*document, certificates []schema.RouteCertificate) map[classHost]bool {
	out := c.listedHosts(served, true)
	for _, certificate := range certificates {
		out[classHost{certificate.Class, certificate.Name}] = true
	}

	return out
}

// yields reports whether the route is the default for all hosts of an Ingress that is about certain hosts.
func (x candidate) yields() bool {
	return x.route.Match == schema.MatchDefault && x.route.Host == "" && x.doc.ingress.hasRules
}

// rank orders the routes for the same requests. The most restricted one wins, so that a copy cannot open a route.
// Among the unrestricted, one that works wins, so that a faulty copy cannot close it.
func (x candidate) rank() int {
	isEverything := func(p netip.Prefix) bool { return p.Bits() == 0 }

	rank := 5
	admitsFew := len(x.route.Allow) > 0 && !slices.ContainsFunc(x.route.Allow, isEverything)

	switch options := &x.doc.ingress.options; {
	case options.isCanary:
		rank = 6
	case x.draft.isImplied():
		rank = 7
	case options.lacking != "":
		rank = 0
	case options.HasLogin() && admitsFew:
		rank = 1
	case options.HasLogin():
		rank = 2
	case admitsFew:
		rank = 3
	case options.restricts():
		rank = 4
	case x.draft.standIn, x.route.Refusal != "":
		rank = 6
	}

	if x.yields() {
		rank += 8
	}
	return rank
}

// winners returns one route for each class, host, path and match. Of equal ranks, the first document wins.
func (c *checker) winners(all []candidate) []*schema.Route {
	slices.SortStableFunc(all, func(a, b candidate) int {
		if order := a.route.Compare(b.route); order != 0 {
			return order
		}
		return cmp.Compare(a.rank(), b.rank())
	})

	var out []*schema.Route
	var winners []candidate
	var winner candidate
	for _, x := range all {
		switch {
		case len(out) == 0 || winner.route.Compare(x.route) != 0:
			winner = x
			out = append(out, x.route)
			winners = append(winners, x)
		case x.yields() && !winner.yields():
		case x.draft.isImplied() && reflect.DeepEqual(x.route.Options, winner.route.Options):
		case x.route.Refusal != "" && x.doc.sameObject(winner.doc): // it has a warning already
		default:
			c.warn(x.doc, x.draft.at, "%s is defined twice: %s at %s wins over %s%s; remove one of the routes",
				x.route.URL(), winner.doc.object(), winner.route.Place, x.doc.object(), winner.advantage(x))
		}
	}

	c.followTargets(winners)
	c.checkBypasses(out, winners)
	return out
}

// advantage completes the warning about the loser of a conflict.
func (x candidate) advantage(loser candidate) string {
	if x.rank() < loser.rank() && x.doc.ingress.options.restricts() {
		return ", because it restricts access"
	}

	return ""
}

// keepUnchanged returns a new list of routes with the pointers of an old one, where the routes are equal. It is the
// old list if all are.
func keepUnchanged(old, routes []*schema.Route) []*schema.Route {
	for i, route := range routes {
		if k, found := slices.BinarySearchFunc(old, route, (*schema.Route).Compare); found && reflect.DeepEqual(old[k], route) {
			routes[i] = old[k]
		}
	}

	if slices.Equal(old, routes) {
		return old
	}
	return routes
}
