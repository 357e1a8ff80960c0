package parser

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

var (
	ingressKind     = documentKind{apiVersion: policyGroup + "/v1", name: "Ingress", namespaced: true}
	ingressListKind = documentKind{apiVersion: policyGroup + "/v1", name: "IngressList"}
)

// mistakenIngress recognizes an Ingress with an old apiVersion or a typo. If it were ignored, a wider route would get its requests.
func mistakenIngress(apiVersion, name string) (documentKind, bool) {
	switch {
	case !mayMeanNetworking(groupOf(apiVersion)) || groupOf(apiVersion) == ownGroup:
	case name == ingressListKind.name:
		return ingressListKind, true
	case name == ingressKind.name || suggest.EditDistance(strings.ToLower(abbreviate(name)), "ingress") <= 1:
		return ingressKind, true
	}

	return documentKind{}, false
}

// ingressDraft is an Ingress before it is compared with the Cluster, the Services and the other Ingresses.
type ingressDraft struct {
	written *schema.Ingress

	class    string // "": the default class
	classAt  syntax.Pointer
	hasRules bool
	options  routeOptions

	// labelledClass is the value of classAnnotation among the labels of an Ingress without a class, or "".
	labelledClass string

	routes       []routeDraft
	certificates map[string]certificateDraft // by name

	// diagnostics are reported only if the class is served.
	diagnostics schema.Diagnostics
}

// routeDraft is a route without its class.
type routeDraft struct {
	schema.Route
	at        syntax.Pointer
	backendAt syntax.Pointer
	// standIn says that the path only approximates one that is not supported or not readable.
	standIn bool

	written string // the path in the document
	groups  int    // of a pattern
	aliasOf string // the host to which from-to-www-redirect leads, or ""
}

type certificateDraft struct {
	secret string
	at     syntax.Pointer
	place  schema.Place
}

// parseIngress reads an Ingress or an IngressList. violations are those of the JSON Schema. Each mistake is only a warning,
// because one site must not hold back the changes of all others.
func (f *fileParser) parseIngress(doc *document, n *syntax.Node, violations []conform.Finding) {
	if doc.kind.isList() {
		f.addFindings(doc, n, findings{warnings: violations})
		for i, item := range n.List("items") {
			if item.Kind == syntax.Mapping && n.Get("items").Kind == syntax.Sequence {
				fillItemKind(item, doc.kind)
				f.parse(item, doc.index, doc.at.Field("items").Item(i))
			}
		}
		return
	}

	// The name is shown in many places, also if it is invalid.
	printable := func(s string) string { return strings.ReplaceAll(abbreviate(s), "/", "?") }
	doc.meta.Name = schema.Name{Namespace: printable(doc.meta.Namespace), Name: cmp.Or(printable(doc.meta.Name.Name), "?")}

	c := &conversion{root: n, meta: doc.meta}
	c.errors = essential(n, violations)
	unquoted := c.excuseUnquoted()
	doc.ingress = c.ingress(n.Get("spec"))

	var list schema.Diagnostics
	for _, x := range c.errors {
		list = append(list, f.file.diagnostic(schema.Warning, locate(n, doc.object(), x), notServed(scopeOf(x.At))+x.Message))
	}
	for _, x := range slices.Concat(c.warnings, unquoted, doc.ingress.options.ignored) {
		list = append(list, f.file.diagnostic(schema.Warning, locate(n, doc.object(), x), x.Message))
	}
	doc.ingress.diagnostics = limit(list)
}

// ingress converts an Ingress, which may violate the schema in any way. c.errors has the violations.
func (c *conversion) ingress(spec *syntax.Node) *ingressDraft {
	out := &ingressDraft{options: c.routeOptions(), certificates: map[string]certificateDraft{}}
	c.ingressClass(spec, out)
	c.checkIngressLabels(out)

	rules := elements(spec.Get("rules"))
	out.hasRules = len(rules) > 0
	hosts := map[string]bool{}
	for i, rule := range rules {
		if host, ok := hostOf(rule); ok {
			hosts[host] = true
			c.rule(rule, syntax.Pointer("/spec/rules").Item(i), host, out)
		}
	}

	c.certificates(elements(spec.Get("tls")), hosts, out)
	c.defaultBackend(spec, hosts, out)
	if len(out.routes) == 0 && len(c.errors) == 0 {
		c.warn("/spec", "this Ingress has no routes; write rules with http.paths, or a defaultBackend")
	}

	c.finishRoutes(out)
	out.addImpliedRoutes()
	out.written = out.asWritten(c.meta)
	out.written.Mistakes = c.mistakes()
	return out
}

func (d *ingressDraft) asWritten(meta schema.Meta) *schema.Ingress {
	out := &schema.Ingress{Meta: meta, Class: d.class}
	for _, route := range d.routes {
		out.Routes = append(out.Routes, route.Route)
	}
	for _, name := range slices.Sorted(maps.Keys(d.certificates)) {
		draft := d.certificates[name]
		out.Certificates = append(out.Certificates, schema.RouteCertificate{Name: name, Secret: draft.secret, Place: draft.place})
	}

	return out
}

// elements returns the items of a list. A map counts as one item, whose dash was forgotten. n may be nil.
func elements(n *syntax.Node) []*syntax.Node {
	switch {
	case n == nil:
		return nil
	case n.Kind == syntax.Sequence:
		return n.Items
	}

	return []*syntax.Node{n}
}

const classAnnotation = "kubernetes.io/ingress.class"

func (c *conversion) ingressClass(spec *syntax.Node, out *ingressDraft) {
	out.classAt = "/spec/ingressClassName"

	// A mistake in the field must not move a private site into the default class.
	n := spec.Get("ingressClassName")
	if n == nil && spec != nil {
		for key, value := range spec.Entries {
			if suggest.Nearest(key, []string{"ingressClassName"}) != "" {
				n = value
				out.classAt = syntax.Pointer("/spec").Field(key)
			}
		}
	}
	if names := elements(n); len(names) > 0 {
		out.class = names[0].Text
	}

	switch annotated := c.root.Get("metadata").Strings("annotations")[classAnnotation]; {
	case annotated == "":
	case out.class == "":
		out.class = annotated
		out.classAt = annotationsAt.Field(classAnnotation)
	case out.class != annotated:
		c.refuse(out.classAt, "ingressClassName is %q, but the annotation %s is %q; remove one", out.class, classAnnotation, annotated)
	}
}

// rule adds the routes of a rule.
func (c *conversion) rule(rule *syntax.Node, at syntax.Pointer, host string, out *ingressDraft) {
	paths := elements(rule.Get("http").Get("paths"))
	isComplete := !c.root.Get("spec").Damaged && (len(paths) > 0 || rule.HasOnly("host"))

	for i, n := range paths {
		route := routeDraft{at: at.Field("http", "paths").Item(i)}
		route.Host = host
		route.Place = c.place(n)
		route.backendAt = route.at.Field("backend")
		route.Backend = c.backend(n.Get("backend"), route.backendAt)
		c.path(n, &route, &out.options)
		out.routes = append(out.routes, route)
	}

	// The restriction may be meant for any path of the host.
	if !isComplete && out.options.restricts() && len(c.errors) > 0 {
		route := schema.Route{Place: c.place(rule), Host: host, Match: schema.MatchPrefix, Path: "/", Refusal: "its paths cannot be read"}
		out.routes = append(out.routes, routeDraft{Route: route, at: at, standIn: true})
	}
}

// defaultBackend adds the default routes for the hosts of the rules, and for all others.
func (c *conversion) defaultBackend(spec *syntax.Node, hosts map[string]bool, out *ingressDraft) {
	n := cmp.Or(spec.Get("defaultBackend"), spec.Get("backend")) // the second is its name in v1beta1
	if n == nil {
		return
	}

	const at = "/spec/defaultBackend"
	route := routeDraft{at: at, backendAt: at}
	route.Match = schema.MatchDefault
	route.Place = c.place(n)
	route.Backend = c.backend(n, at)

	hosts[""] = true
	if !out.hasRules { // only the route of a host can redirect to HTTPS
		for name := range out.certificates {
			hosts[name] = true
		}
	}

	for _, route.Host = range slices.Sorted(maps.Keys(hosts)) {
		out.routes = append(out.routes, route)
	}
}

// backend converts a backend. n may be nil.
func (c *conversion) backend(n *syntax.Node, at syntax.Pointer) schema.RouteBackend {
	service := n.Get("service")
	port := service.Get("port")

	var out schema.RouteBackend
	if name := service.String("name"); formats.IsDNSLabel(name) {
		out.Service = schema.Name{Namespace: c.meta.Namespace, Name: name}
	}
	if number := port.Int("number", 0); number == int(uint16(number)) {
		out.Port.Number = uint16(number)
	}
	if name := port.String("name"); formats.IsDNSLabel(name) && out.Port.Number == 0 {
		out.Port.Name = name
	}

	if port != nil && port.Kind == syntax.Mapping && (port.Get("number") == nil) == (port.String("name") == "") {
		c.refuse(at.Field("service", "port"), "port needs either a number or a name")
	}

	return out
}

// certificates reads spec.tls. hosts are those of the rules.
func (c *conversion) certificates(entries []*syntax.Node, hosts map[string]bool, out *ingressDraft) {
	var forAll *certificateDraft

	for i, entry := range entries {
		draft := certificateDraft{at: syntax.Pointer("/spec/tls").Item(i), place: c.place(entry)}
		if secret := entry.String("secretName"); formats.IsDNSName(secret) {
			draft.secret = secret
		}

		names := elements(entry.Get("hosts"))
		if len(names) == 0 && forAll == nil {
			forAll = &draft
		}
		for _, name := range names {
			if _, seen := out.certificates[name.Text]; !seen && formats.IsHTTPHost(name.Text) {
				out.certificates[name.Text] = draft
			}
		}
	}

	for host := range hosts {
		if forAll != nil && host != "" && formats.IsHTTPHost(host) && !out.covers(host) {
			out.certificates[host] = *forAll
		}
	}

	switch {
	case len(entries) == 0 || len(c.errors) > 0:
	case len(out.certificates) == 0:
		c.refuse("/spec/tls", "a certificate needs a name, but neither tls nor a rule has a host; add one, or remove tls")
	case hosts[""]:
		c.warn("/spec/tls", "the rules without a host are redirected to HTTPS only if they have a login; give each rule a host")
	default:
		c.checkSpelling(hosts, out)
	}
}

// checkSpelling warns of a host with plain HTTP beside a certificate that no rule uses.
func (c *conversion) checkSpelling(hosts map[string]bool, d *ingressDraft) {
	plain := slices.DeleteFunc(slices.Sorted(maps.Keys(hosts)), d.covers)
	if len(plain) == 0 {
		return
	}

	used := map[string]bool{}
	for host := range hosts {
		_, parent, _ := strings.Cut(host, ".")
		used[host], used["*."+parent] = true, true
	}

	for _, name := range slices.Sorted(maps.Keys(d.certificates)) {
		if !used[name] {
			c.warn(d.certificates[name].at, "no rule has the host %s, and tls lacks %s, which gets no HTTPS; correct one of them", name, plain[0])
			return
		}
	}
}

// covers reports whether the Ingress has a certificate for a host.
func (d *ingressDraft) covers(host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	_, exact := d.certificates[host]
	_, wildcard := d.certificates["*."+parent]

	return exact || wildcard
}

// finishRoutes gives each route the options of the document, and the first mistake that concerns it.
func (c *conversion) finishRoutes(out *ingressDraft) {
	o := &out.options
	ranges := len(o.allow) + len(o.deny)
	if o.RateLimit != nil {
		ranges += len(o.RateLimit.Exempt)
	}

	if ranges*len(out.routes) > maxRouteRanges {
		o.lacking = fmt.Sprintf("%d routes with %d source ranges each are more than %d in all; combine the routes or the ranges",
			len(out.routes), ranges, maxRouteRanges)
		o.allow, o.deny = nil, nil
		o.RateLimit = nil
		c.refuse(annotationsAt, "%s", o.lacking)
	}

	slices.SortStableFunc(c.errors, func(a, b conform.Finding) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Message, b.Message))
	})
	faults := map[syntax.Pointer]string{} // by scope
	for _, x := range slices.Backward(c.errors) {
		faults[scopeOf(x.At)] = x.Message
	}

	isGuarded := o.lacking != "" || (len(c.errors) > 0 && c.hasStrayRestriction(c.root))
	for i := range out.routes {
		r := &out.routes[i]
		r.Kind = ingressKind.name
		r.Document = c.meta.Name
		r.Backend.Protocol = cmp.Or(o.protocol, schema.BackendHTTP)
		r.Allow = o.allow
		r.Deny = o.deny
		r.MaxBody = o.maxBody
		r.Timeouts = o.timeouts
		r.Options = o.RouteOptions
		r.Extras = o.extras
		r.OpenPaths = o.openPaths
		r.Precaution = o.precaution
		r.TLS = out.covers(r.Host)
		r.Redirect = o.redirects(r.TLS)

		refusal := faults[""]
		for scope := r.at; scope != "" && refusal == ""; scope = scope.Parent() {
			refusal = faults[scope]
		}
		r.Refusal = abbreviate(cmp.Or(o.lacking, refusal, r.Refusal))
		r.Guarded = isGuarded && r.Refusal != ""

		c.finishRewrite(r, o.rewriteTarget)
		c.finishRedirects(r)

		if o.onlyTLS != "" && !r.Redirect && r.Refusal == "" {
			r.Refusal = o.onlyTLS + " forbids plain HTTP, but there is no redirect to HTTPS; " +
				"list the host in spec.tls, and keep the redirect on"
			c.warn(r.at, "%s%s", notServed(r.at), r.Refusal)
		}
	}
}
