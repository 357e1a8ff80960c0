package ingress

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
)

// firstOfEachName returns the Ingresses as they are written, with the first document of each name.
func firstOfEachName(docs []*Document) []*schema.Ingress {
	var list []*schema.Ingress
	for i, doc := range docs {
		if i == 0 || !doc.sameObject(docs[i-1]) {
			list = append(list, doc.written)
		}
	}

	return list
}

// servedIngresses returns the Ingresses of the Cluster's classes, and the others by their class.
func (c *resolver) servedIngresses(docs []*Document) (served []*Document, others map[string][]*Document) {
	others = map[string][]*Document{}
	for _, doc := range docs {
		if class := doc.classIn(c.settings); c.settings.Class(class) == nil {
			others[class] = append(others[class], doc)
		} else {
			served = append(served, doc)
		}
	}

	return served, others
}

// warnOfOtherClasses gives one warning to each class that Ingresses ask for, and that the Cluster lacks.
func (c *resolver) warnOfOtherClasses(others map[string][]*Document) {
	for class, docs := range others {
		subject := "this Ingress is"
		if len(docs) > 1 {
			subject = fmt.Sprintf("this Ingress and %d more are", len(docs)-1)
		}

		reason := fmt.Sprintf("spec.ingress of the Cluster has no class %q; write %s, or add the class",
			class, conform.JoinOr(ClassNames(c.settings)))
		if class == "" {
			reason = "ingressClassName is missing, and no class has default: true; write " + conform.JoinOr(ClassNames(c.settings))
		}
		c.warn(docs[0], docs[0].classAt, "%s not served: %s", subject, reason)
	}
}

// candidate is a route that may lose against another one for the same requests.
type candidate struct {
	route *schema.Route
	draft *routeDraft
	doc   *Document
}

// candidates returns the routes of some Ingresses, in the order of the documents.
func (c *resolver) candidates(served []*Document, certificates []schema.RouteCertificate) []candidate {
	secured := c.securedHosts(served, certificates)
	listed := c.listedHosts(served, false)

	var out []candidate
	var first *Document // of those with one name
	for _, doc := range served {
		duplicate := ""
		if first == nil || !first.sameObject(doc) {
			first = doc
		} else {
			duplicate = fmt.Sprintf("duplicate %s (first defined at %s); rename or remove one", doc.object(), first.meta.Place)
			c.warn(doc, "/metadata/name", "%s%s", notServed(""), duplicate)
		}

		refusal := diagnose.Abbreviate(cmp.Or(duplicate, c.checkPassword(doc)))
		hasWarned, isMisspelt := false, false
		for i := range doc.routes {
			draft := &doc.routes[i]
			route := draft.Route
			route.Class = doc.classIn(c.settings)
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
				route.Redirect = doc.options.redirects(true)
			}

			x := candidate{&route, draft, doc}
			c.checkBackend(x)
			c.checkLabelledClass(x)
			c.checkPlainLogin(x, secured)

			isMisspelt = isMisspelt || c.checkMisspelling(x)
			hasWarned = hasWarned || isMisspelt || c.checkScheme(x, secured)
			out = append(out, x)
		}
	}

	return out
}

// checkLabelledClass refuses a route in the default class if a label names another class, whose proxies may be private.
func (c *resolver) checkLabelledClass(x candidate) {
	class := x.doc.labelledClass
	if x.route.Refusal != "" || class == x.route.Class || c.settings.Class(class) == nil {
		return
	}

	// The label has a warning already.
	x.route.Refusal = fmt.Sprintf("its class %s is only a label; move %s to metadata.annotations, or remove it for the class %s",
		class, classAnnotation, x.route.Class)
}

type classHost struct{ class, host string }

// listedHosts returns the hosts of the rules, or only of those with TLS. from-to-www-redirect takes none of them.
func (c *resolver) listedHosts(served []*Document, onlyTLS bool) map[classHost]bool {
	out := map[classHost]bool{}
	for _, doc := range served {
		for i := range doc.routes {
			if route := &doc.routes[i]; route.aliasOf == "" && (route.TLS || !onlyTLS) {
				out[classHost{doc.classIn(c.settings), route.Host}] = true
			}
		}
	}

	return out
}

// securedHosts returns the names of the certificates, and the hosts that an Ingress covers with a wildcard of its own.
func (c *resolver) securedHosts(served []*Document, certificates []schema.RouteCertificate) map[classHost]bool {
	out := c.listedHosts(served, true)
	for _, certificate := range certificates {
		out[classHost{certificate.Class, certificate.Name}] = true
	}

	return out
}

// yields reports whether the route is the default for all hosts of an Ingress that is about certain hosts.
func (x candidate) yields() bool {
	return x.route.Match == schema.MatchDefault && x.route.Host == "" && x.doc.hasRules
}

// rank orders the routes for the same requests. The most restricted one wins, so that a copy cannot open a route.
// Among the unrestricted, one that works wins, so that a faulty copy cannot close it.
func (x candidate) rank() int {
	isEverything := func(p netip.Prefix) bool { return p.Bits() == 0 }

	rank := 5
	admitsFew := len(x.route.Allow) > 0 && !slices.ContainsFunc(x.route.Allow, isEverything)

	switch options := &x.doc.options; {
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
func (c *resolver) winners(all []candidate) []candidate {
	slices.SortStableFunc(all, func(a, b candidate) int {
		if order := a.route.Compare(b.route); order != 0 {
			return order
		}
		return cmp.Compare(a.rank(), b.rank())
	})

	var winners []candidate
	var winner candidate
	for _, x := range all {
		switch {
		case len(winners) == 0 || winner.route.Compare(x.route) != 0:
			winner = x
			winners = append(winners, x)
		case x.yields() && !winner.yields():
		case x.draft.isImplied() && reflect.DeepEqual(x.route.Options, winner.route.Options):
		case x.route.Refusal != "" && x.doc.sameObject(winner.doc): // it has a warning already
		default:
			c.warn(x.doc, x.draft.at, "%s is defined twice: %s at %s wins over %s%s; remove one of the routes",
				x.route.URL(), winner.doc.object(), winner.route.Place, x.doc.object(), winner.advantage(x))
		}
	}

	return winners
}

// advantage completes the warning about the loser of a conflict.
func (x candidate) advantage(loser candidate) string {
	if x.rank() < loser.rank() && x.doc.options.restricts() {
		return ", because it restricts access"
	}

	return ""
}
