package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkRestrictions returns a reason if a mistake in a document lets more clients reach a URL. The parser only warns of
// such mistakes, because it takes the previous revision to see what they open.
func checkRestrictions(step guard.Step) string {
	before, after := step.Before, step.After
	for _, o := range findOpenings(before, after) {
		if mistake := mistakeBehind(o, before, after); mistake != "" {
			return fmt.Sprintf("it opens %s to more clients, and %s", o.Requests.URL(), mistake)
		}
	}

	// A class is a restriction too: only a private network may reach its proxies.
	for was, now := range changes.Pairs(before.Ingresses, after.Ingresses, ingressName) {
		if was == nil || now == nil || now.Class != "" {
			continue
		}

		from, to := classOf(before, was), classOf(after, now)
		isServed := slices.ContainsFunc(now.Routes, func(r schema.Route) bool { return r.Refusal == "" })
		if mistake := newMistake(now, before, after); mistake != "" && isServed && to != "" && to != from {
			return fmt.Sprintf("it moves a site to the default class %s, and %s", to, mistake)
		}
	}
	return checkClosedPaths(before, after)
}

// mistakeBehind describes the mistake that may have caused an opening, or returns "" if the opening looks deliberate.
func mistakeBehind(o opening, before, after *schema.Config) string {
	restricted, open := lists.Search(after.Ingresses, o.Was.Document), lists.Search(after.Ingresses, o.Now.Document)

	if lost := lostLoginRoute(o, before, after); lost != nil {
		return fmt.Sprintf("its auth-url now leads to Service %s, because the route %s is gone",
			o.Now.Options.Login.Server.Service, lost.URL())
	}

	// A refused route closes its own URLs, but may no longer guard the paths that other routes lead to.
	if now := lists.Search(after.Routes, o.Was); now != nil && now.Refusal != "" && now.Application != o.Was.Application {
		if o.Was.Options.HasLogin() || o.Now.Options.Rewrite+o.Now.Options.UpstreamHost+o.Was.Options.Rewrite != "" {
			return describeMistake(lists.Search(after.Ingresses, now.Document), now.Refusal)
		}
	}

	// The mistake of a copy had no effect while the restricted route won, so it need not be new.
	if open != restricted && o.Was.Refusal == "" && o.Was.Compare(o.Now) == 0 && len(open.Mistakes) > 0 {
		return describeMistake(open, open.Mistakes[0])
	}

	suspects := []*schema.Ingress{restricted}
	if restricted == nil {
		if kind := newIgnoredKind(before, after); kind != "" {
			return fmt.Sprintf("a new document of kind %s is ignored; write an Ingress of networking.k8s.io/v1", kind)
		}
		suspects = nil
	}
	if lists.Search(before.Routes, o.Now) == nil {
		suspects = append(suspects, open)
	}
	if restricted == nil || !hasRoute(restricted, o.Was) {
		suspects = append(suspects, successors(o.Was, before, after)...)
	}

	for _, suspect := range suspects {
		if mistake := newMistake(suspect, before, after); mistake != "" {
			return mistake
		}
	}
	return ""
}

// lostLoginRoute returns the route of a login server whose requests another application has taken over, or nil. That one
// may answer 200 to any path, and so let everybody in.
func lostLoginRoute(o opening, before, after *schema.Config) *schema.Route {
	was := o.Was.Options.Login
	if !replacesServer(was, o.Now.Options.Login) {
		return nil
	}

	return lists.First(before.Routes, func(r *schema.Route) bool {
		return r.Backend.Service == was.Server.Service && lists.Search(after.Routes, r) == nil
	})
}

func hasRoute(in *schema.Ingress, route *schema.Route) bool {
	return slices.ContainsFunc(in.Routes, func(r schema.Route) bool { return r.Host == route.Host && r.Path == route.Path })
}

// successors returns the Ingresses to which an author may have moved a route: those with its host, the new ones without
// readable routes, and those in its file that have no working route, as after a lost document separator.
func successors(route *schema.Route, before, after *schema.Config) []*schema.Ingress {
	var out []*schema.Ingress
	for was, now := range changes.Pairs(before.Ingresses, after.Ingresses, ingressName) {
		if now == nil {
			continue
		}

		hasHost := slices.ContainsFunc(now.Routes, func(r schema.Route) bool { return r.Host == route.Host })
		works := slices.ContainsFunc(now.Routes, func(r schema.Route) bool { return r.Refusal == "" })
		if hasHost || (was == nil && len(now.Routes) == 0) || (now.Place.File == route.Place.File && !works) {
			out = append(out, now)
		}
	}
	return out
}

// newIgnoredKind returns an ignored kind that has gained a document and may be meant for an Ingress, or "".
func newIgnoredKind(before, after *schema.Config) string {
	for _, name := range slices.Sorted(maps.Keys(after.Ignored)) {
		kind, group, _ := strings.Cut(name, ".")
		isNetworking := strings.HasSuffix(group, "networking.k8s.io") && !strings.HasPrefix(kind, "NetworkPolicy")

		if after.Ignored[name] > before.Ignored[name] && (isNetworking || strings.HasPrefix(kind, "Ingress")) {
			return name
		}
	}
	return ""
}

// newMistake describes a mistake that an Ingress of the later revision did not have before, or returns "".
func newMistake(in *schema.Ingress, before, after *schema.Config) string {
	known := map[string]int{} // several rules can have the same mistake
	if old := lists.Search(before.Ingresses, in.Name); old != nil {
		for _, mistake := range mistakesOf(before, old) {
			known[mistake]++
		}
	}

	for _, mistake := range mistakesOf(after, in) {
		if known[mistake] == 0 {
			return describeMistake(in, mistake)
		}
		known[mistake]--
	}
	return ""
}

func describeMistake(in *schema.Ingress, mistake string) string {
	return fmt.Sprintf("Ingress %s at %s has a mistake: %s", in.Name, in.Place, mistake)
}

// mistakesOf returns the mistakes of an Ingress, including a class that the Cluster lacks.
func mistakesOf(c *schema.Config, in *schema.Ingress) []string {
	switch {
	case classOf(c, in) != "":
		return in.Mistakes
	case in.Class == "":
		return append(slices.Clip(in.Mistakes), "ingressClassName is missing, and no class has default: true")
	}
	return append(slices.Clip(in.Mistakes), fmt.Sprintf("spec.ingress of the Cluster has no class %.63q", in.Class))
}

// classOf returns the name of the class that serves an Ingress, or "".
func classOf(c *schema.Config, in *schema.Ingress) string {
	serves := func(class schema.IngressClass) bool {
		return class.Name == in.Class || (class.Default && in.Class == "")
	}
	return lists.First(c.Cluster.Ingress.Classes, serves).Name
}

func ingressName(in *schema.Ingress) schema.Name { return in.Name }
