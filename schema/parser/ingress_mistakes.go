package parser

import (
	"fmt"
	"slices"
	"strings"
)

// essential returns the violations of the schema without those that only follow from others.
func essential(n *node, violations []finding) []finding {
	if version := n.string("apiVersion"); strings.HasSuffix(version, "/v1beta1") {
		return []finding{{at: "/apiVersion", message: fmt.Sprintf("apiVersion %s was removed from Kubernetes; "+
			"write %s, with pathType and backend.service", version, ingressKind.apiVersion)}}
	}

	violations = slices.DeleteFunc(violations, func(x finding) bool { return x.missing && n.at(x.at).get("resource") != nil })
	if n.damaged {
		violations = append(violations, finding{at: "/kind", message: "its YAML is ambiguous; correct the other findings in this document"})
	}

	return violations
}

// scopeOf returns the part of an Ingress that a mistake concerns: a path, a rule, the default backend, or "" for all.
func scopeOf(at pointer) pointer {
	parts := at.parts()

	switch text := string(at); {
	case strings.HasPrefix(text, "/spec/defaultBackend"):
		if parts[1] == "defaultBackend" {
			return "/spec/defaultBackend"
		}
	case !strings.HasPrefix(text, "/spec/rules/") || !wholeNumber.MatchString(parts[2]):
	case len(parts) >= 6 && parts[3] == "http" && parts[4] == "paths" && wholeNumber.MatchString(parts[5]):
		return pointer("").field(parts[:6]...)
	default:
		return pointer("").field(parts[:3]...)
	}

	return ""
}

// notServed starts the warning about a mistake in a scope.
func notServed(scope pointer) string {
	switch {
	case scope == "":
		return "this Ingress is not served: "
	case scope.parent() == "/spec/rules":
		return "this rule is not served: "
	}

	return "this route is not served: "
}

// decidesAccess reports whether a key is that of an annotation which selects the clients or the class of an Ingress.
func decidesAccess(key string) bool {
	prefix, name, _ := strings.Cut(strings.ToLower(key), "/")
	isOfController := prefix == ownGroup || controllerPrefix.MatchString(prefix)

	return key == classAnnotation || (isOfController && explainRestriction(name) != "")
}

// checkIngressLabels warns of annotations among the labels. The routes stay served, because the labels are valid.
func (c *conversion) checkIngressLabels() {
	metadata := c.root.get("metadata")
	labels := metadata.get("labels")
	if labels == nil {
		return
	}

	for key := range labels.entries {
		if decidesAccess(key) && metadata.get("annotations").get(key) == nil {
			c.warn(pointer("/metadata/labels").field(key), "%s has no effect as a label; move it to metadata.annotations", key)
		}
	}
}

// hasStrayRestriction reports whether a value has a restricting annotation outside of metadata.annotations.
func (c *conversion) hasStrayRestriction(n *node) bool {
	if n == c.root.get("metadata").get("annotations") {
		return false
	}

	restricts := func(key *node) bool { return key.text != classAnnotation && decidesAccess(key.text) }
	return slices.ContainsFunc(n.keys, restricts) || slices.ContainsFunc(n.items, c.hasStrayRestriction)
}

// mistakes returns schema.Ingress.Mistakes.
func (c *conversion) mistakes() []string {
	var out []string
	for _, x := range slices.Concat(c.errors, c.warnings) {
		out = append(out, abbreviate(x.message))
	}
	return out
}
