package ingress

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/internal/thirdparty"
)

// essential returns the violations of the schema without those that only follow from others.
func essential(n *syntax.Node, violations []conform.Finding) []conform.Finding {
	if version := n.String("apiVersion"); strings.HasSuffix(version, "/v1beta1") {
		return []conform.Finding{{At: "/apiVersion", Message: fmt.Sprintf("apiVersion %s was removed from Kubernetes; "+
			"write %s, with pathType and backend.service", version, APIVersion)}}
	}

	violations = slices.DeleteFunc(violations, func(x conform.Finding) bool { return x.Missing && n.At(x.At).Get("resource") != nil })
	for i, x := range violations {
		// The message also becomes the refusal of routes, which has no excerpt.
		if parts := x.At.Parts(); len(parts) == 3 && x.At.Parent() == annotationsAt && strings.HasPrefix(x.Message, "must be a string") {
			violations[i].Message = fmt.Sprintf("the annotation %s %s; write its value in quotes", parts[2], x.Message)
		}
	}

	if n.Damaged {
		violations = append(violations,
			conform.Finding{At: "/kind", Message: "its YAML is ambiguous; correct the other findings in this document"})
	}

	return violations
}

// excuseUnquoted takes the findings about values without quotes out of the errors, if those annotations restrict nothing.
func (c *conversion) excuseUnquoted() (excused []conform.Finding) {
	c.Errors = slices.DeleteFunc(c.Errors, func(x conform.Finding) bool {
		parts := x.At.Parts()
		if len(parts) != 3 || x.At.Parent() != annotationsAt || !strings.Contains(x.Message, "must be a string") {
			return false
		}

		a := annotationOf(c.root.At(annotationsAt), parts[2])
		prefix, name, _ := strings.Cut(strings.ToLower(a.key), "/")
		isHarmless := thirdparty.IsToolPrefix(prefix) && !c.hasStrayRestriction(c.root.At(x.At))

		// The text of any other value is judged like one in quotes.
		if a.value != "" && prefix != schema.Group {
			decidesRequests := optionName().MatchString(name) && (decidesAccess(a.key) || rewriteName().MatchString(name))
			isHarmless = isHarmless || !decidesRequests || a.isOff()
		}
		if isHarmless {
			excused = append(excused, x)
		}
		return isHarmless
	})
	return excused
}

// scopeOf returns the part of an Ingress that a mistake concerns: a path, a rule, the default backend, or "" for all.
func scopeOf(at syntax.Pointer) syntax.Pointer {
	parts := at.Parts()

	switch text := string(at); {
	case strings.HasPrefix(text, "/spec/defaultBackend"):
		if parts[1] == "defaultBackend" {
			return "/spec/defaultBackend"
		}
	case !strings.HasPrefix(text, "/spec/rules/") || !formats.WholeNumber().MatchString(parts[2]):
	case len(parts) >= 6 && parts[3] == "http" && parts[4] == "paths" && formats.WholeNumber().MatchString(parts[5]):
		return syntax.Pointer("").Field(parts[:6]...)
	default:
		return syntax.Pointer("").Field(parts[:3]...)
	}

	return ""
}

// notServed starts the warning about a mistake in a scope.
func notServed(scope syntax.Pointer) string {
	switch {
	case scope == "":
		return "this Ingress is not served: "
	case scope.Parent() == "/spec/rules":
		return "this rule is not served: "
	}

	return "this route is not served: "
}

// decidesAccess reports whether a key is that of an annotation which selects the clients or the class of an Ingress.
func decidesAccess(key string) bool {
	prefix, name, _ := strings.Cut(strings.ToLower(key), "/")
	isOfController := prefix == schema.Group || controllerPrefix().MatchString(prefix)

	return key == classAnnotation || (isOfController && explainRestriction(name) != "")
}

// checkIngressLabels finds annotations among the labels. One that would restrict access as an annotation closes the routes.
func (c *conversion) checkIngressLabels(out *Document) {
	metadata := c.root.Get("metadata")
	labels := metadata.Get("labels")
	if labels == nil {
		return
	}

	for key := range labels.Entries {
		if !decidesAccess(key) || metadata.Get("annotations").Get(key) != nil {
			continue
		}

		label, at := annotationOf(labels, key), syntax.Pointer("/metadata/labels").Field(key)
		message := fmt.Sprintf("%s has no effect as a label; move it to metadata.annotations", key)

		var dropped diagnose.Findings
		switch asAnnotation := readOptions(nginxAnnotations{label}, c.meta.Namespace, &dropped); {
		case asAnnotation.restricts():
			message += ", or remove it to leave the site open"
			out.options.lacking = cmp.Or(out.options.lacking, message)
			c.Refuse(at, "%s", message)
		case key == classAnnotation && out.class == "":
			out.labelledClass = label.value
			fallthrough
		default:
			c.Warn(at, "%s", message)
		}
	}
}

// hasStrayRestriction reports whether a value has a restricting annotation outside of metadata.annotations.
func (c *conversion) hasStrayRestriction(n *syntax.Node) bool {
	if n == c.root.Get("metadata").Get("annotations") {
		return false
	}

	restricts := func(key *syntax.Node) bool { return key.Text != classAnnotation && decidesAccess(key.Text) }
	return slices.ContainsFunc(n.Keys, restricts) || slices.ContainsFunc(n.Items, c.hasStrayRestriction)
}

// mistakes returns schema.Ingress.Mistakes.
func (c *conversion) mistakes() []string {
	var out []string
	for _, x := range slices.Concat(c.Errors, c.Warnings, c.Unsafe) {
		out = append(out, diagnose.Abbreviate(x.Message))
	}
	return out
}
