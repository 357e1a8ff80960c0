package compile

import (
	"slices"
	"sort"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// environments has the files with the environment variables for services, by namespace.
// It is replaced as a whole, because forks share the maps.
type environments struct {
	cluster  *schema.Cluster
	runDir   string
	services []*schema.Service
	files    map[string]environment // by namespace
}

type environment struct {
	services []*schema.Service
	group    *reconciler.Group
}

// compile returns the groups that were removed and added. There is one for each namespace
// with services. Namespaces whose services did not change keep their group.
func (e *environments) compile(b *builder) (removed, added []*reconciler.Group) {
	next := environments{cluster: b.cluster, runDir: b.Host.RunDir, services: b.Config.Services}
	if e.cluster == next.cluster && e.runDir == next.runDir && lists.Same(e.services, next.services) {
		return nil, nil
	}
	// The first line of each file and the origin depend on the Cluster.
	same := e.cluster != nil && e.runDir == next.runDir && e.cluster.Meta.Name == b.cluster.Meta.Name && e.cluster.Place == b.cluster.Place
	next.files = map[string]environment{}
	for rest := next.services; len(rest) > 0 && next.runDir != ""; {
		namespace := rest[0].Namespace
		// The services are sorted by namespace. Reading each would cost more than the rest of
		// a small change. Most namespaces have as many as before.
		before, known := e.files[namespace]
		beyond := func(i int) bool { return i >= len(rest) || rest[i].Namespace != namespace }
		n := len(before.services)
		if !beyond(n) || beyond(n-1) {
			n = sort.Search(len(rest), beyond)
		}
		own := rest[:n]
		rest = rest[n:]
		if known && same && (slices.Equal(before.services, own) || slices.EqualFunc(before.services, own, discovery.SameVariables)) {
			next.files[namespace] = environment{own, before.group}
			continue
		}
		if g := b.environment(namespace, own); g != nil {
			next.files[namespace] = environment{own, g}
			added = append(added, g)
		}
	}
	for namespace, before := range e.files {
		if next.files[namespace].group != before.group {
			removed = append(removed, before.group)
		}
	}
	*e = next
	return removed, added
}

// environment returns the group with the file of a namespace, or nil if none of its services
// has a cluster IP.
func (b *builder) environment(namespace string, list []*schema.Service) *reconciler.Group {
	variables := discovery.Environment(list)
	if len(variables) == 0 {
		return nil
	}
	return &reconciler.Group{Name: "environment " + namespace, Origin: b.origin(b.cluster.Place), Objects: []reconciler.Object{
		b.file("env/"+namespace+".env", discovery.Dotenv(variables)),
	}}
}
