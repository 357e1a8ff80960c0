package parser

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// serviceChecker knows the Services and their EndpointSlices. It checks that each Service finds endpoints, and that all of them
// together stay within the limits.
type serviceChecker struct {
	*reporter
	cluster     *schema.Cluster
	podsByLabel labelIndex[*schema.Pod] // the podChecker keeps it up to date

	services, slices []*document           // sorted by name
	servicesByLabel  map[label][]*document // by the rarest label of the selector
	slicesByService  map[schema.Name][]*document
	throughNodes     []*document // the slices for which isThroughNode is true, sorted
	probed           []*document // the slices for which isProbed is true, sorted

	entries  int                                // of all services, see countEntries
	warnings map[schema.Name]schema.Diagnostics // of serviceRules
}

// apply follows a change of the documents.
func (c *serviceChecker) apply(d *changes) {
	c.services = d.services.applyInPlace(c.services, compareDocuments)
	c.slices = d.slices.applyInPlace(c.slices, compareDocuments)
	c.throughNodes = d.slices.filter((*document).isThroughNode).apply(c.throughNodes, compareDocuments)
	c.probed = d.slices.filter((*document).isProbed).apply(c.probed, compareDocuments)
	applyByKey(c.slicesByService, d.slices, func(doc *document) []schema.Name { return []schema.Name{doc.serviceName()} }, compareDocuments)

	for _, doc := range d.services.removed {
		c.entries -= doc.entries
	}
	for _, doc := range d.services.added {
		doc.entries = 0 // another checker may have counted them
		doc.selects = c.podsByLabel.rarest(doc.meta.Namespace, doc.draft.service.Selector)
	}

	selecting := d.services.filter(func(doc *document) bool { return doc.selects != label{} })
	applyByKey(c.servicesByLabel, selecting, func(doc *document) []label { return []label{doc.selects} }, compareDocuments)
}

// concerned returns the names of the services whose endpoints a change
// concerns. It includes all with warnings if what these suggest may change.
func (c *serviceChecker) concerned(d *changes) []schema.Name {
	names := map[schema.Name]bool{}
	for _, doc := range slices.Concat(d.services.removed, d.services.added) {
		names[doc.meta.Name] = true
	}
	for _, doc := range slices.Concat(d.slices.removed, d.slices.added) {
		names[doc.serviceName()] = true
	}
	for _, doc := range slices.Concat(d.pods.removed, d.pods.added) {
		for _, l := range labelsOf(doc.pod) {
			for _, service := range c.servicesByLabel[l] {
				names[service.meta.Name] = true
			}
		}
	}
	if d.nodes.any() {
		for _, doc := range c.services {
			if _, found := doc.draft.service.Selector[schema.NodeLabel]; found {
				names[doc.meta.Name] = true
			}
		}
	}
	sameLabels := func(a, b *document) bool {
		return a.sameObject(b) && maps.Equal(a.pod.Labels, b.pod.Labels) && a.pod.NodeName == b.pod.NodeName
	}
	if len(names)+len(c.warnings) > maxHints || !slices.EqualFunc(d.pods.removed, d.pods.added, sameLabels) ||
		!slices.EqualFunc(d.services.removed, d.services.added, (*document).sameObject) {
		for name := range c.warnings {
			names[name] = true
		}
	}
	return slices.SortedFunc(maps.Keys(names), schema.Name.Compare)
}

// serviceRules checks services with their pods and slices, and slices without a
// service. It adds the warnings of all names.
func (c *serviceChecker) serviceRules(names []schema.Name, nodes roster) {
	diagnostics := c.diagnostics
	hints, unused := selectorHints{pods: c.podsByLabel}, 0
	for _, name := range names {
		c.diagnostics = nil
		if doc := find(c.services, name); doc != nil {
			c.reportCompleted(doc)
			c.selectorRule(doc, nodes, &hints)
			c.sliceRule(doc)
		} else if len(c.slicesByService[name]) > 0 {
			c.unusedSliceRule(name, &unused)
		}
		if c.warnings[name] = c.diagnostics; c.diagnostics == nil {
			delete(c.warnings, name)
		}
	}
	c.diagnostics = diagnostics
	for _, warnings := range c.warnings {
		c.diagnostics = append(c.diagnostics, warnings...)
	}
}

// endpointsRules refuses Endpoints and EndpointSlices of the same service.
func (c *serviceChecker) endpointsRules(names []schema.Name) {
	for _, name := range names {
		var slice *document
		for _, doc := range c.slicesByService[name] {
			if doc.kind.name == "EndpointSlice" {
				slice = doc
			}
		}
		for _, doc := range c.slicesByService[name] {
			if slice != nil && doc.kind.name == "Endpoints" {
				c.refuse(doc, "/metadata/name", "Service %s already has the %s at %s; remove the Endpoints",
					name, slice.object(), slice.meta.Place)
			}
		}
	}
}

// unusedSliceRule warns of slices of a service that does not exist.
func (c *serviceChecker) unusedSliceRule(name schema.Name, hints *int) {
	if name.Name == "" {
		return // the slices have a warning about their missing label
	}

	hint := ""
	if *hints++; *hints <= maxHints {
		hint = DidYouMean(name.Name, c.serviceNames(name.Namespace))
	}
	for _, doc := range c.slicesByService[name] {
		c.warn(doc, doc.serviceField(), "Service %s does not exist%s", name, hint)
	}
}

// sliceRule warns of slices that a service does not use, of their ports that it
// does not have, and of a service with neither selector nor slices.
func (c *serviceChecker) sliceRule(doc *document) {
	service, list := doc.completed.service, c.slicesByService[doc.meta.Name]
	if len(service.Selector) > 0 {
		for _, slice := range list {
			if slice.meta.Labels[managedByLabel] != sliceManager {
				c.warn(slice, slice.serviceField(), "not used: Service %s has a selector, so its endpoints are Pods", doc.meta.Name)
			}
		}
		return
	}
	weights := 0
	for _, slice := range list {
		c.slicePortRules(slice, service)
		c.reachRule(slice, service)
		if _, ok := slice.meta.Labels[headlessLabel]; ok && !service.Headless {
			c.warn(slice, syntax.Pointer("/metadata/labels").Field(headlessLabel), "kube-proxy ignores endpoints with the label %s, "+
				"but Poplin uses them for Service %s; remove the label or the document", headlessLabel, doc.meta.Name)
		}
		for _, s := range slice.slices {
			weights += len(s.Endpoints) * s.Weight
		}
	}
	c.countEntries(doc, weights)
	if service.Type != schema.ExternalName && len(list) == 0 {
		c.warn(doc, "/metadata/name", "the service has no endpoints: it has neither a selector nor an EndpointSlice")
	}
}

func (c *serviceChecker) serviceNames(namespace string) []string {
	var names []string
	for _, doc := range c.services {
		if doc.meta.Namespace == namespace {
			names = append(names, doc.meta.Name.Name)
		}
	}
	return names
}

func (c *serviceChecker) slicePortRules(doc *document, service *schema.Service) {
	for _, s := range doc.slices {
		if !slices.Contains(service.Families, s.Family) && doc.kind.name == "EndpointSlice" {
			c.warn(doc, "/addressType", "not used: Service %s has no %s address", service.Name, s.Family)
		}
		for i, p := range s.Ports {
			at := syntax.Pointer("/subsets")
			if doc.kind.name == "EndpointSlice" {
				at = syntax.Pointer("/ports").Item(i)
			}
			c.slicePortRule(doc, at, p, service)
		}
	}
}

func (c *serviceChecker) slicePortRule(doc *document, at syntax.Pointer, p schema.SlicePort, service *schema.Service) {
	var names []string
	for _, q := range service.Ports {
		if q.Name != p.Name {
			names = append(names, nameOrNone(q.Name))
			continue
		}
		if q.Protocol != p.Protocol {
			c.warn(doc, at, "port %s is %s, but %s in Service %s", nameOrNone(p.Name), p.Protocol, q.Protocol, service.Name)
		}
		return
	}
	c.warn(doc, at, "Service %s has no port named %s, only %s", service.Name, nameOrNone(p.Name), strings.Join(names, ", "))
}

func nameOrNone(name string) string { return cmp.Or(name, `""`) }
