package parser

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/lists"
)

// routeChecker knows the Ingresses, their Secrets and the Pods of proxies. It has package ingress compute the routes, and keeps these
// until an Ingress, its Secret or one of its backends changes, or a Pod if they depend on Pods.
type routeChecker struct {
	*reporter
	cluster     *schema.Cluster
	clusterDoc  *document
	podsByLabel labelIndex[*schema.Pod] // the podChecker keeps it up to date

	ingresses []*document         // sorted by name; a name may be there twice
	converted []*ingress.Document // in the same order
	sources   map[*ingress.Document]*document
	proxies   []*document // the Pods with the label of a proxy

	secrets         map[schema.Name][]*secretDocument // those that served Ingresses name
	unusableSecrets map[schema.Name]string            // why some of these give no users

	routesAreStale bool
	backends       map[schema.Name]bool // the Services that the routes depend on
	dependsOnPods  bool                 // the routes have needed hasPod
	routeWarnings  schema.Diagnostics
}

// apply follows a change of the documents.
func (c *routeChecker) apply(d *changes) {
	c.ingresses = d.ingresses.apply(c.ingresses, compareIngresses)
	if d.ingresses.any() {
		c.converted = lists.Map(c.ingresses, func(doc *document) *ingress.Document { return doc.ingress })
	}
	for _, doc := range d.ingresses.removed {
		delete(c.sources, doc.ingress)
	}
	for _, doc := range d.ingresses.added {
		c.sources[doc.ingress] = doc
	}

	c.proxies = d.pods.filter((*document).isProxy).apply(c.proxies, compareDocuments)

	isBackend := func(doc *document) bool { return c.backends[doc.meta.Name] }
	c.routesAreStale = d.ingresses.any() || d.services.filter(isBackend).any() || (c.dependsOnPods && d.pods.any())
}

// hasPod is the ingress.PodFinder of the tree.
func (c *routeChecker) hasPod(namespace string, selector map[string]string) bool {
	c.dependsOnPods = true
	return slices.ContainsFunc(c.podsByLabel.candidates(namespace, selector), func(p *schema.Pod) bool { return selectsPod(selector, p) })
}

// compareIngresses also tells apart the items of a list that are aliases of one document.
func compareIngresses(a, b *document) int {
	return cmp.Or(compareDocuments(a, b), cmp.Compare(a.at, b.at))
}

// routeRules sets the routes and certificates of the Config, and warns of those that are not served.
// silent has the patterns of ignoreKinds.
func (c *routeChecker) routeRules(config *schema.Config, services []*document, silent map[string]bool) {
	if c.routesAreStale {
		c.dependsOnPods = false
		result := ingress.Resolve(ingress.Tree{
			Cluster:             c.cluster,
			Ingresses:           c.converted,
			Services:            backendsAmong(services),
			HasPod:              c.hasPod,
			UnusableSecrets:     c.unusableSecrets,
			IgnoresOtherClasses: silent[ingress.Kind] || silent[foreignName(ingress.APIVersion, ingress.Kind)],
		})
		setRoutes(config, result)
		c.backends = result.Backends
		c.routeWarnings = diagnose.Limit(append(result.Mistakes, c.locateWarnings(result.Warnings)...))
	}

	c.diagnostics = append(c.diagnostics, c.routeWarnings...)
}

// routeClientRules warns of source ranges and trusted proxies that do not mean what they say for nodes and pods.
func (c *routeChecker) routeClientRules(config *schema.Config) {
	proxies := lists.Map(c.proxies, func(doc *document) *schema.Pod { return doc.pod })
	warnings := ingress.CheckClients(config, c.converted, proxies, c.clusterDoc.decidesNodeClients)
	c.diagnostics = append(c.diagnostics, c.locateWarnings(warnings)...)
}

// locateWarnings turns the warnings of package ingress into diagnostics.
func (c *routeChecker) locateWarnings(warnings []ingress.Warning) schema.Diagnostics {
	return lists.Map(warnings, func(w ingress.Warning) schema.Diagnostic {
		severity := schema.Warning
		if w.IsUnsafe {
			severity = diagnose.Unsafe
		}
		return c.diagnostic(severity, cmp.Or(c.sources[w.Ingress], c.clusterDoc), w.Finding)
	})
}

// backendsAmong returns the function with which routes find their Services. The list is sorted by name.
func backendsAmong(services []*document) ingress.Services {
	return func(name schema.Name) (*schema.Service, string) {
		if doc := find(services, name); doc != nil {
			return &doc.draft.service, doc.draft.routeRestriction
		}

		return nil, ""
	}
}

// setRoutes puts a result into a Config. The routes and lists that have not changed stay the same in memory.
func setRoutes(config *schema.Config, result ingress.Result) {
	config.Routes = keepUnchanged(config.Routes, result.Routes)
	config.Bypasses = result.Bypasses
	config.Classless = result.Classless

	if !slices.Equal(config.Ingresses, result.Ingresses) {
		config.Ingresses = result.Ingresses
	}
	if !slices.Equal(config.Certificates, result.Certificates) {
		config.Certificates = result.Certificates
	}
}

// keepUnchanged returns a new list of routes with the pointers of an old one, where the routes are equal. It is the
// old list if all are.
func keepUnchanged(old, routes []*schema.Route) []*schema.Route {
	for i, route := range routes {
		if k, found := slices.BinarySearchFunc(old, route, (*schema.Route).Compare); found && reflect.DeepEqual(old[k], route) {
			routes[i] = old[k]
		}
	}

	if slices.Equal(old, routes) {
		return old
	}
	return routes
}
