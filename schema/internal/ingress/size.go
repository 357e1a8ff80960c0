package ingress

import (
	"strings"

	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/router"
)

// Measure calls add for each route of an Ingress, with the router.Cost of its regular expressions, until add returns false.
// It compiles nothing, so that the caller can refuse an Ingress before Read does that work. A rule without paths counts as a route.
func Measure(n *syntax.Node, add func(routes, patternCost int) bool) bool {
	redirect := annotationOf(n.Get("metadata").Get("annotations"), nginxPrefix+"proxy-redirect-from").value
	if strings.HasPrefix(redirect, "~") && !add(0, patternCost(redirect)) {
		return false
	}

	for _, rule := range elements(n.Get("spec").Get("rules")) {
		paths := elements(rule.Get("http").Get("paths"))
		if !add(max(1, len(paths)), 0) {
			return false
		}

		for _, path := range paths {
			if !add(0, patternCost(path.String("path"))) {
				return false
			}
		}
	}
	return true
}

// patternCost is 0 for a plain path, and for one that is too long to be compiled.
func patternCost(text string) int {
	if len(text) > maxPath+len("~*") || !strings.ContainsAny(text, patternCharacters) {
		return 0
	}
	return router.Cost(text)
}
