package rules

import (
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/router"
)

// Router has the routes of a revision, and chooses among them as a proxy does.
type Router struct {
	classes  map[string]*router.Table[*schema.Route]
	compiled map[*schema.Route]*router.Route
}

// NewRouter returns the router for schema.Config.Routes.
func NewRouter(routes []*schema.Route) Router {
	t := Router{map[string]*router.Table[*schema.Route]{}, map[*schema.Route]*router.Route{}}
	for _, r := range routes {
		if t.classes[r.Class] == nil {
			t.classes[r.Class] = new(router.Table[*schema.Route])
		}

		t.compiled[r] = compile(r)
		t.classes[r.Class].Add(t.compiled[r], r)
	}
	return t
}

// RouteFor returns the route that gets the requests of r, or nil. The requests of a prefix or a wildcard are those that no
// narrower route takes.
func (t Router) RouteFor(r *schema.Route) *schema.Route {
	if r.Match == schema.MatchDefault {
		return t.find(r, "")
	}
	return t.find(r, compile(r).Examples()[0])
}

// find returns the route for a path at the class and the host of another route, or nil.
func (t Router) find(site *schema.Route, path string) *schema.Route {
	if t.classes[site.Class] == nil {
		return nil
	}
	return t.classes[site.Class].Find(site.Host, path)
}

// passedBy returns the routes whose restrictions a request must pass: the result of find, and then its guards.
func (t Router) passedBy(site *schema.Route, path string) []*schema.Route {
	r := t.find(site, path)
	if r == nil {
		return nil
	}

	all := []*schema.Route{r}
	if guardsOf := t.classes[r.Class].Guards(t.compiled[r], site.Host, path); guardsOf != nil {
		all = append(all, guardsOf(t.compiled[r].Target(path))...)
	}
	return all
}

func compile(r *schema.Route) *router.Route {
	compiled, _ := router.Compile(r) // the parser has compiled it
	return compiled
}
