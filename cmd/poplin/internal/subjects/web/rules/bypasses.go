package rules

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// way is the same for the bypasses from one host to one backend, by whichever route.
type way struct{ class, host, application string }

// bypassIndex has the bypasses of a revision.
type bypassIndex map[way][]schema.RouteBypass

func wayOf(b schema.RouteBypass) way { return way{b.Route.Class, b.Route.Host, b.Route.Application} }

func indexBypasses(c *schema.Config) bypassIndex {
	index := bypassIndex{}
	for _, b := range c.Bypasses {
		index[wayOf(b)] = append(index[wayOf(b)], b)
	}
	return index
}

// has reports whether a bypass that matches includes the way and the path of another one.
func (index bypassIndex) has(b schema.RouteBypass, matches func(schema.RouteBypass) bool) bool {
	return slices.ContainsFunc(index[wayOf(b)], func(other schema.RouteBypass) bool { return other.HasPath(b.Path) && matches(other) })
}

// compareBypasses finds the paths of backends that a route begins to reach without a restriction, and those that it begins or
// ceases to close. It returns the routeText of the routes with a bypass.
func compareBypasses(c *consequence.Comparison, before, after *schema.Config) map[string]bool {
	earlier, later := indexBypasses(before), indexBypasses(after)

	// Two patterns have many paths in common. Where these are closed, one stands for all.
	isReported := map[[2]*schema.Route]bool{}
	isFirst := func(b schema.RouteBypass) bool {
		pair := [2]*schema.Route{b.Route, b.Guard}
		was := isReported[pair]
		isReported[pair] = true
		return !was
	}

	bypassing := map[string]bool{}
	for _, b := range after.Bypasses {
		bypassing[routeText(b.Route)] = true

		isNew := !earlier.has(b, func(old schema.RouteBypass) bool { return old.Lacks == b.Lacks && old.IsClosed == b.IsClosed })
		if isNew && (!b.IsClosed || isFirst(b)) {
			c.Add(consequence.HarmfulIf(!b.IsIntended), "%s%s", b,
				consequence.Either(b.IsIntended, ", as "+schema.OpenPathsAnnotation+" intends", ""))
		}
	}

	// Without its guard, a closed path is served.
	isGuarded := map[schema.PathRule][]string{}
	for _, r := range after.Routes {
		if r.IsRestricted() {
			isGuarded[r.Rule()] = append(isGuarded[r.Rule()], r.Application)
		}
	}

	for _, b := range before.Bypasses {
		now := lists.Search(after.Routes, b.Route)
		isServed := now != nil && now.Refusal == "" && !now.IsRestricted() && now.Options.Location == nil &&
			now.Application == b.Route.Application
		if !b.IsClosed || !isServed || slices.Contains(isGuarded[b.Guard.Rule()], b.Guard.Application) {
			continue
		}

		if !later.has(b, func(schema.RouteBypass) bool { return true }) && isFirst(b) {
			c.Add(consequence.Outage, "%s serves %s of %s to all clients, because %s no longer protects it",
				routeText(now), schema.Printable(b.Path), now.Application, b.Guard.URL())
		}
	}
	return bypassing
}

// checkClosedPaths returns a reason if a closed path would be served because its guard is refused, or else "".
func checkClosedPaths(before, after *schema.Config) string {
	earlier := indexBypasses(before)

	for _, b := range after.Bypasses {
		isOpenedByMistake := b.Guard.Refusal != "" && !b.IsIntended && !b.Route.IsRestricted()
		if isOpenedByMistake && earlier.has(b, func(old schema.RouteBypass) bool { return old.IsClosed }) {
			return fmt.Sprintf("it opens %s at %s, and %s", schema.Printable(b.Path), b.Route.URL(),
				describeMistake(lists.Search(after.Ingresses, b.Guard.Document), b.Guard.Refusal))
		}
	}
	return ""
}
