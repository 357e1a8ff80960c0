// Package ingress turns Ingress documents into the routes and certificates of the HTTP proxy, in two steps.
//
// Read converts one document alone, with its annotations (the files annotation*.go). Resolve compares all of them with the Cluster,
// the Services and each other: it settles conflicts, and finds backends and login servers (the files route*.go).
//
// A mistake is only a warning, because one site must not hold back the changes of all others. The routes that it concerns are refused.
// A restriction that does not hold on a served route is an error for schema.Config.Unsafe.
// The package is pure.
package ingress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// The kind of the documents.
const (
	Kind       = "Ingress"
	APIVersion = "networking.k8s.io/v1"
)

// Document is an Ingress before it is compared with the Cluster, the Services and the other Ingresses.
type Document struct {
	meta    schema.Meta
	written *schema.Ingress

	class    string // "": the default class
	classAt  syntax.Pointer
	hasRules bool
	options  routeOptions

	// labelledClass is the value of classAnnotation among the labels of an Ingress without a class, or "".
	labelledClass string

	routes       []routeDraft
	certificates map[string]certificateDraft // by name
	unusedNames  []string                    // the certificates that no rule uses, if a rule has none

	// diagnostics are reported only if the class is served.
	diagnostics schema.Diagnostics
}

// Name returns the name of the Ingress. It is safe to print, also if the document has an invalid one.
func (d *Document) Name() schema.Name { return d.meta.Name }

// object names the Ingress in messages.
func (d *Document) object() string { return strings.TrimSpace(Kind + " " + d.meta.Name.String()) }

// sameObject reports whether two documents have the same name.
func (d *Document) sameObject(other *Document) bool { return d.meta.Name == other.meta.Name }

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

// Read converts an Ingress. violations are those of the JSON Schema.
func Read(n *syntax.Node, meta schema.Meta, violations []conform.Finding) *Document {
	// The name is shown in many places, also if it is invalid.
	printable := func(s string) string { return strings.ReplaceAll(diagnose.Abbreviate(s), "/", "?") }
	meta.Name = schema.Name{Namespace: printable(meta.Namespace), Name: cmp.Or(printable(meta.Name.Name), "?")}

	c := &conversion{root: n, meta: meta}
	c.Errors = essential(n, violations)
	unquoted := c.excuseUnquoted()
	doc := c.ingress(n.Get("spec"))

	var list schema.Diagnostics
	warn := func(x conform.Finding, message string) {
		list = append(list, diagnose.New(schema.Warning, meta.Place.File, diagnose.Locate(n, doc.object(), x), message))
	}
	for _, x := range c.Errors {
		warn(x, notServed(scopeOf(x.At))+x.Message)
	}
	for _, x := range slices.Concat(c.Warnings, unquoted, doc.options.ignored) {
		warn(x, x.Message)
	}
	for _, x := range c.Unsafe {
		list = append(list, diagnose.New(diagnose.Unsafe, meta.Place.File, diagnose.Locate(n, doc.object(), x), x.Message))
	}
	doc.diagnostics = diagnose.Limit(list)

	return doc
}

// conversion converts the rules of one Ingress to routes. An error among its findings refuses the routes in its scope, see scopeOf.
type conversion struct {
	diagnose.Findings
	root *syntax.Node
	meta schema.Meta
}

// place returns the place of an element of the document.
func (c *conversion) place(n *syntax.Node) schema.Place {
	return schema.Place{File: c.meta.Place.File, Line: n.Line, Column: n.Column}
}

// ingress converts an Ingress, which may violate the schema in any way. c.Errors has the violations.
func (c *conversion) ingress(spec *syntax.Node) *Document {
	out := &Document{meta: c.meta, options: c.routeOptions(), certificates: map[string]certificateDraft{}}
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
	if len(out.routes) == 0 && len(c.Errors) == 0 {
		c.Warn("/spec", "this Ingress has no routes; write rules with http.paths, or a defaultBackend")
	}

	c.finishRoutes(out)
	out.addImpliedRoutes()
	out.written = out.asWritten()
	out.written.Mistakes = c.mistakes()
	return out
}

func (d *Document) asWritten() *schema.Ingress {
	out := &schema.Ingress{Meta: d.meta, Class: d.class}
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

func (c *conversion) ingressClass(spec *syntax.Node, out *Document) {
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
		c.Refuse(out.classAt, "ingressClassName is %q, but the annotation %s is %q; remove one", out.class, classAnnotation, annotated)
	}
}

// rule adds the routes of a rule.
func (c *conversion) rule(rule *syntax.Node, at syntax.Pointer, host string, out *Document) {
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
	if !isComplete && out.options.restricts() && len(c.Errors) > 0 {
		route := schema.Route{Place: c.place(rule), Host: host, Match: schema.MatchPrefix, Path: "/", Refusal: "its paths cannot be read"}
		out.routes = append(out.routes, routeDraft{Route: route, at: at, standIn: true})
	}
}

// defaultBackend adds the default routes for the hosts of the rules, and for all others.
func (c *conversion) defaultBackend(spec *syntax.Node, hosts map[string]bool, out *Document) {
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
	if name := service.String("name"); schema.IsDNSLabel(name) {
		out.Service = schema.Name{Namespace: c.meta.Namespace, Name: name}
	}
	if number := port.Int("number", 0); number == int(uint16(number)) {
		out.Port.Number = uint16(number)
	}
	if name := port.String("name"); schema.IsDNSLabel(name) && out.Port.Number == 0 {
		out.Port.Name = name
	}

	if port != nil && port.Kind == syntax.Mapping && (port.Get("number") == nil) == (port.String("name") == "") {
		c.Refuse(at.Field("service", "port"), "port needs either a number or a name")
	}

	return out
}

// finishRoutes gives each route the options of the document, and the first mistake that concerns it.
func (c *conversion) finishRoutes(out *Document) {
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
		c.Refuse(annotationsAt, "%s", o.lacking)
	}

	slices.SortStableFunc(c.Errors, func(a, b conform.Finding) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Message, b.Message))
	})
	faults := map[syntax.Pointer]string{} // by scope
	for _, x := range slices.Backward(c.Errors) {
		faults[scopeOf(x.At)] = x.Message
	}

	isGuarded := o.lacking != "" || (len(c.Errors) > 0 && c.hasStrayRestriction(c.root))
	for i := range out.routes {
		r := &out.routes[i]
		r.Kind = Kind
		r.Document = c.meta.Name
		r.Backend.Protocol = cmp.Or(o.protocol, schema.BackendHTTP)
		r.Allow = o.allow
		r.Deny = o.deny
		r.MaxBody = o.maxBody
		r.Timeouts = o.timeouts
		r.Options = o.RouteOptions
		r.Extras = o.extras
		r.OpenPaths = o.openPaths
		r.TLS = out.covers(r.Host)
		r.Redirect = o.redirects(r.TLS)

		refusal := faults[""]
		for scope := r.at; scope != "" && refusal == ""; scope = scope.Parent() {
			refusal = faults[scope]
		}
		r.Refusal = diagnose.Abbreviate(cmp.Or(o.lacking, refusal, r.Refusal))
		r.Guarded = isGuarded && r.Refusal != ""

		c.finishRewrite(r, o.rewriteTarget)
		c.finishRedirects(r)

		if o.onlyTLS != "" && !r.Redirect && r.Refusal == "" {
			r.Refusal = o.onlyTLS + " forbids plain HTTP, but there is no redirect to HTTPS; " +
				"list the host in spec.tls, and keep the redirect on"
			c.Warn(r.at, "%s%s", notServed(r.at), r.Refusal)
		}
	}
}
