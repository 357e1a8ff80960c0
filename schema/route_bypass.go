package schema

import (
	"cmp"
	"fmt"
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
}

// String describes the bypass in a sentence.
func (b RouteBypass) String() string {
	name := func(r *Route) string {
		if b.Route.Class == b.Guard.Class {
			return r.URL()
		}
		return fmt.Sprintf("%s (class %s)", r.URL(), r.Class)
	}

	return fmt.Sprintf("%s reaches %s of %s without %s of %s", name(b.Route), Printable(b.Path), b.Route.Application, b.Lacks, name(b.Guard))
}

// HasPath reports whether the path of the bypass includes that of another one, apart from case and a final slash.
func (b RouteBypass) HasPath(path string) bool {
	start, isPrefix := strings.CutSuffix(strings.ToLower(b.Path), "*")
	return strings.EqualFold(path, b.Path) || (isPrefix && strings.HasPrefix(strings.ToLower(path)+"/", start))
}

// Remedy says how to close the bypass, or how to declare it.
func (b RouteBypass) Remedy() string {
	if b.Guard.Refusal != "" {
		return fmt.Sprintf("first correct Ingress %s, which is not served", b.Guard.Document)
	}
	if b.IsNearMiss && b.Guard.Match == MatchPrefix {
		return fmt.Sprintf(`ImplementationSpecific matches whole segments, unlike in ingress-nginx; in Ingress %s, add the annotation `+
			`nginx.ingress.kubernetes.io/use-regex: "true" to cover these paths, or write pathType: Prefix`, b.Guard.Document)
	}

	fixed, _, _ := strings.Cut(b.Path, "*")
	if before, _, hasComma := strings.Cut(fixed, ","); hasComma {
		fixed = before[:strings.LastIndexByte(before, '/')+1] // the annotation is a list
	}

	paths := append(slices.Clone(b.Route.OpenPaths), cmp.Or(strings.TrimSuffix(fixed, "/"), "/"))
	intent := fmt.Sprintf("if that is intended, give Ingress %s the annotation %s: %q",
		b.Route.Document, OpenPathsAnnotation, strings.Join(paths, ", "))

	if b.IsNearMiss {
		return fmt.Sprintf("many applications ignore a final slash, so write pathType: Prefix in Ingress %s; %s", b.Guard.Document, intent)
	}
	return "give that path the same restriction on both routes; " + intent
}

// IsOpenOnPurpose reports whether one of the OpenPaths covers a path, in which an asterisk stands for any text.
func (r *Route) IsOpenOnPurpose(path string) bool {
	return slices.ContainsFunc(r.OpenPaths, func(open string) bool {
		rest, isBelow := strings.CutPrefix(strings.ToLower(path), strings.ToLower(strings.TrimSuffix(open, "/")))
		return isBelow && (rest == "" || rest[0] == '/' || rest[0] == '*')
	})
}
