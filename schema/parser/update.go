package parser

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// changes are the changes of documents by kind.
type changes struct{ nodes, subnets, pods, services, slices, policies, namespaces, ingresses change[*document] }

// changesReserved reports whether the result of reservedFrontends may change.
func (d *changes) changesReserved() bool {
	return d.nodes.any() || d.pods.filter((*document).hasHostPorts).any()
}

// update checks the next tree after one without errors: the documents that
// changed, and those that the change concerns. It returns false if the tree
// needs a new checker, because the Cluster changed or there is an error.
//
// After the change of one file that takes 0.7 ms for 1,000 services with ten
// endpoints each in EndpointSlices and 2 ms if these are pods, 1 and 8 ms for
// ten times as many (BenchmarkParse). A new checker takes 6, 30, 100 and 570 ms.
func (c *checker) update(files []*parsedFile, changed change[*parsedFile]) bool {
	docs := convert(changed, func(f *parsedFile) []*document { return f.documents })
	ofKind := func(kinds ...string) change[*document] {
		return docs.filter(func(doc *document) bool { return slices.Contains(kinds, doc.kind.name) })
	}
	cluster := ofKind("Cluster")
	if len(cluster.removed)+len(cluster.added) > 0 || slices.ContainsFunc(changed.added, func(f *parsedFile) bool { return f.diagnostics.Errors() > 0 }) {
		return false
	}
	d := changes{
		ofKind("Node"), ofKind("Subnet"), ofKind("Pod"), ofKind("Service"), ofKind("EndpointSlice", "Endpoints"),
		ofKind("NetworkPolicy"), ofKind("Namespace"), ofKind("Ingress"),
	}
	if c.hasRepeats && (d.policies.any() || d.namespaces.any()) {
		return false // the lists lack the repeated documents
	}
	if d.nodes.any() && slices.ContainsFunc(c.services, (*document).isClosed) {
		return false
	}

	config := *c.config
	config.ByKind, config.Ignored = maps.Clone(config.ByKind), maps.Clone(config.Ignored)
	c.config, c.files, c.diagnostics = &config, files, nil
	for _, f := range changed.removed {
		c.count(f, -1)
	}
	for _, f := range changed.added {
		c.count(f, 1)
	}
	c.reportFiles(changed)
	c.applyStandalone(docs)
	moved := c.apply(&d)
	if c.hasDuplicate(d) || slices.ContainsFunc(moved, func(doc *document) bool { return !slices.Contains(d.services.added, doc) }) {
		return false
	}
	var frontends []frontend
	for _, doc := range d.services.added {
		frontends = append(frontends, doc.frontends()...)
	}
	if d.nodes.any() || d.subnets.any() {
		c.checkNodes()
	}
	if d.subnets.any() || d.changesReserved() {
		frontends = slices.AppendSeq(frontends, maps.Keys(c.reserved))
	}
	c.rules(c.servicesWith(frontends), c.concerned(d))
	return c.diagnostics.Errors() == 0
}

// apply changes the lists of documents, the Config and the index. In these the
// changed documents are new, and all others stay the same, except for services
// whose automatic numbers have moved. It returns these, and adds the pods of
// nodeSelectors to d.
func (c *checker) apply(d *changes) (moved []*document) {
	key := clusterKey(c.config.Cluster)
	completed := slices.Concat(d.nodes.added, d.subnets.added, d.services.added, d.slices.added)
	c.nodes = d.nodes.applyInPlace(c.nodes, compareDocuments)
	for _, doc := range completed {
		doc.complete(c.config.Cluster, key, c.nodes)
	}
	c.subnets = d.subnets.applyInPlace(c.subnets, compareDocuments)
	c.selectNodes(d)
	c.pods = d.pods.applyInPlace(c.pods, compareDocuments)
	c.services = d.services.applyInPlace(c.services, compareDocuments)
	c.slices = d.slices.applyInPlace(c.slices, compareDocuments)
	c.index.apply(*d)
	c.throughNodes = d.slices.filter((*document).isThroughNode).apply(c.throughNodes, compareDocuments)
	c.applyPolicies(d)
	c.routing.apply(d)
	if d.nodes.any() || c.daemon == nil {
		c.daemon = c.daemonPorts()
	}
	if d.changesReserved() || c.reserved == nil {
		c.reserved = c.reservedFrontends()
	}
	if d.changesReserved() || d.services.any() {
		moved = c.assignNumbers()
	}
	for _, doc := range completed {
		c.reportCompleted(doc)
	}

	config := c.config
	nodes := convert(d.nodes, func(doc *document) []*schema.Node { return []*schema.Node{doc.completed.node} })
	subnets := convert(d.subnets, func(doc *document) []*schema.Subnet { return []*schema.Subnet{doc.completed.subnet} })
	pods := convert(d.pods, podOf)
	services := convert(d.services, func(doc *document) []*schema.Service { return []*schema.Service{doc.completed.service} })
	endpoints := convert(d.slices, func(doc *document) []*schema.EndpointSlice { return doc.slices })
	config.Nodes = nodes.apply(config.Nodes, func(a, b *schema.Node) int { return a.Name.Compare(b.Name) })
	config.Subnets = subnets.apply(config.Subnets, func(a, b *schema.Subnet) int { return a.Name.Compare(b.Name) })
	config.Pods = pods.apply(config.Pods, schema.ComparePods)
	config.Services = services.apply(config.Services, func(a, b *schema.Service) int { return a.Name.Compare(b.Name) })
	config.Slices = endpoints.apply(config.Slices, func(a, b *schema.EndpointSlice) int { return a.Name.Compare(b.Name) })
	if config.PodsByNode = maps.Clone(config.PodsByNode); config.PodsByNode == nil {
		config.PodsByNode = map[string][]*schema.Pod{}
	}
	applyByKey(config.PodsByNode, pods, func(p *schema.Pod) []string { return []string{p.NodeName} }, schema.ComparePods)

	for _, doc := range d.services.removed {
		c.entries -= doc.entries
		config.Automatic -= len(doc.completed.choices)
	}
	for _, doc := range d.services.added {
		doc.entries = 0 // another checker may have counted them
		config.Automatic += len(doc.completed.choices)
	}
	return moved
}

// concerned returns the names of the services whose endpoints a change
// concerns. It includes all with warnings if what these suggest may change.
func (c *checker) concerned(d changes) []schema.Name {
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

// hasDuplicate reports whether an added document has the kind and name of
// another one.
func (c *checker) hasDuplicate(d changes) bool {
	twice := func(list, added []*document) bool {
		return slices.ContainsFunc(added, func(doc *document) bool {
			i, _ := slices.BinarySearchFunc(list, doc, compareDocuments)
			return i > 0 && list[i-1].sameObject(doc) || i+1 < len(list) && list[i+1].sameObject(doc)
		})
	}
	return twice(c.nodes, d.nodes.added) || twice(c.subnets, d.subnets.added) || twice(c.pods, d.pods.added) ||
		twice(c.services, d.services.added) || twice(c.slices, d.slices.added) ||
		twice(c.policies, d.policies.added) || twice(c.namespaces, d.namespaces.added)
}
