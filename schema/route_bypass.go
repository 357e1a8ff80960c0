package schema

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// OpenPathsAnnotation lists the paths of a backend that an Ingress serves on purpose without the restrictions of other routes.
const OpenPathsAnnotation = "web.poplin/open-paths"

// RouteBypass says that Route reaches a path of a backend without a restriction that Guard puts on that path.
type RouteBypass struct {
	Route, Guard *Route
	// Path is a path as the backend gets it. An asterisk stands for any text.
	Path string
	// Lacks names the restriction, such as "the password".
	Lacks string
	// IsNearMiss says that Guard does not match Path, although its author may expect that because of its pathType.
	IsNearMiss bool
	// IsIntended says that OpenPathsAnnotation covers the path.
	IsIntended bool
	// IsClosed says that Route.Closed has the path.
	IsClosed bool
}

// ClosedPaths are paths of a backend for which a route answers 403. Proxies get this type as JSON.
type ClosedPaths struct {
	// Guard is the rule of the routes that protect the paths. With IsNearMiss, the paths are those that it only seems to match.
	Guard      PathRule `json:"guard"`
	IsNearMiss bool     `json:"isNearMiss,omitempty"`
	// Allow and Deny are the source ranges of the guard. If both are empty, the paths are closed to all clients.
	Allow []netip.Prefix `json:"allow,omitempty"`
	Deny  []netip.Prefix `json:"deny,omitempty"`

	// Except has the narrower routes that take their paths out of the guard's protection.
	Except []PathRule `json:"except,omitempty"`
	// Open has the starts of the paths that are open on purpose, in lower case. A final slash also matches the end of a path.
	Open []string `json:"open,omitempty"`
}

// PathRule has the fields of a Route that say which paths its backend gets.
type PathRule struct {
	Match   PathMatch `json:"match"`
	Path    string    `json:"path,omitempty"`
	Rewrite string    `json:"rewrite,omitempty"`
}

// Rule returns the fields of the route that say which paths its backend gets.
func (r *Route) Rule() PathRule {
	return PathRule{Match: r.Match, Path: r.Path, Rewrite: r.Options.Rewrite}
}

// String describes the bypass in a sentence.
func (b RouteBypass) String() string {
	name := func(r *Route) string {
		if b.Route.Class == b.Guard.Class {
			return r.URL()
		}
		return fmt.Sprintf("%s (class %s)", r.URL(), r.Class)
	}

	format := "%s reaches %s of %s without %s of %s"
	if b.IsClosed {
		format = "%s would reach %s of %s without %s of %s, so such requests get 403"
	}
	return fmt.Sprintf(format, name(b.Route), Printable(b.Path), b.Route.Application, b.Lacks, name(b.Guard))
}

// HasPath reports whether the path of the bypass includes that of another one, apart from case and a final slash.
func (b RouteBypass) HasPath(path string) bool {
	start, isPrefix := strings.CutSuffix(strings.ToLower(b.Path), "*")
	return strings.EqualFold(path, b.Path) || (isPrefix && strings.HasPrefix(strings.ToLower(path)+"/", start))
}

// Remedy says how to remove the bypass, or how to declare it.
func (b RouteBypass) Remedy() string {
	if b.Guard.Refusal != "" {
		return fmt.Sprintf("first correct Ingress %s, which is not served", b.Guard.Document)
	}
	if b.IsNearMiss && b.Guard.Match == MatchPrefix {
		return fmt.Sprintf(`ImplementationSpecific matches whole segments, unlike in ingress-nginx; in Ingress %s, add the annotation `+
			`nginx.ingress.kubernetes.io/use-regex: "true" to cover these paths, or write pathType: Prefix to leave them open`, b.Guard.Document)
	}

	fixed, _, _ := strings.Cut(b.Path, "*")
	if before, _, hasComma := strings.Cut(fixed, ","); hasComma {
		fixed = before[:strings.LastIndexByte(before, '/')+1] // the annotation is a list
	}

	intent := b.Route.HowToOpen(fixed)
	if b.IsNearMiss {
		return fmt.Sprintf("Exact covers only one path, so write pathType: Prefix in Ingress %s; %s", b.Guard.Document, intent)
	}
	return "give that path the same restriction on both routes; " + intent
}

// HowToOpen names the annotation which says that the route serves a path without a restriction on purpose.
func (r *Route) HowToOpen(path string) string {
	paths := append(slices.Clone(r.OpenPaths), cmp.Or(strings.TrimSuffix(path, "/"), "/"))
	return fmt.Sprintf("to leave it open, give Ingress %s the annotation %s: %q", r.Document, OpenPathsAnnotation, strings.Join(paths, ", "))
}

// Root returns the shortest path of the route.
func (r *Route) Root() string { return cmp.Or(r.StandIn, r.Path, "/") }

// ClosesOpenLogin reports whether the route has a login server, and must be closed while that admits everybody.
func (r *Route) ClosesOpenLogin() bool { return r.Options.Login != nil && !r.IsOpenOnPurpose(r.Root()) }

// IsOpenOnPurpose reports whether one of the OpenPaths covers a path, in which an asterisk stands for any text.
func (r *Route) IsOpenOnPurpose(path string) bool {
	return slices.ContainsFunc(r.OpenPaths, func(open string) bool {
		rest, isBelow := strings.CutPrefix(strings.ToLower(path), strings.ToLower(strings.TrimSuffix(open, "/")))
		return isBelow && (rest == "" || rest[0] == '/' || rest[0] == '*')
	})
}
