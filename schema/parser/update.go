package parser

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// changes are the changes of valid documents by kind.
type changes struct{ nodes, subnets, pods, services, slices, policies, namespaces, ingresses, standalone change[*document] }

// documentsOf returns the change of the documents that a change of files brings.
func documentsOf(files change[*parsedFile]) change[*document] {
	return convert(files, func(f *parsedFile) []*document { return f.documents })
}

// changesOf sorts a change of documents by kind.
func changesOf(docs change[*document]) *changes {
	d := &changes{}
	for _, doc := range docs.removed {
		if of := d.ofKind(doc); of != nil {
			of.removed = append(of.removed, doc)
		}
	}
	for _, doc := range docs.added {
		if of := d.ofKind(doc); of != nil {
			of.added = append(of.added, doc)
		}
	}

	return d
}

// ofKind returns the change that a document belongs to, or nil for a Cluster and for an invalid document.
func (d *changes) ofKind(doc *document) *change[*document] {
	switch {
	case doc.invalid || doc.cluster != nil:
		return nil
	case doc.subnet != nil:
		return &d.subnets
	case doc.node != nil:
		return &d.nodes
	case doc.pod != nil:
		return &d.pods
	case doc.draft != nil:
		return &d.services
	case doc.policy != nil:
		return &d.policies
	case doc.namespace != nil:
		return &d.namespaces
	case doc.ingress != nil:
		return &d.ingresses
	case doc.standalone != nil:
		return &d.standalone
	}

	return &d.slices // Endpoints may have none
}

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
	docs := documentsOf(changed)
	isCluster := func(doc *document) bool { return doc.kind.name == "Cluster" }
	hasErrors := func(f *parsedFile) bool { return f.diagnostics.Errors() > 0 }
	if docs.filter(isCluster).any() || slices.ContainsFunc(changed.added, hasErrors) {
		return false
	}

	d := changesOf(docs)
	if c.hasRepeats && (d.policies.any() || d.namespaces.any()) {
		return false // the lists lack the repeated documents
	}
	if d.nodes.any() && slices.ContainsFunc(c.services.services, (*document).isClosed) {
		return false
	}

	config := *c.config
	config.ByKind, config.Ignored = maps.Clone(config.ByKind), maps.Clone(config.Ignored)
	c.config, c.diagnostics = &config, nil
	countFiles(&config.Counts, changed)
	c.files.apply(files, changed)
	c.files.reportFiles()

	c.applyStandalone(d.standalone)
	moved := c.apply(d)
	if c.hasDuplicate(d) || slices.ContainsFunc(moved, func(doc *document) bool { return !slices.Contains(d.services.added, doc) }) {
		return false
	}

	if d.nodes.any() || d.subnets.any() {
		c.nodes.addressRules(config.Relays())
	}
	c.rules(c.frontends.concerned(d), c.services.concerned(d))

	return !c.hasErrors()
}

// apply passes a change to the parts and to the Config. In these the changed documents are new, and all others stay the same,
// except for services whose automatic numbers have moved. It returns these, and adds the pods of nodeSelectors to d.
func (c *checker) apply(d *changes) (moved []*document) {
	c.nodes.apply(d)
	nodes := c.nodes.nodes

	key := clusterKey(c.config.Cluster)
	completed := slices.Concat(d.nodes.added, d.subnets.added, d.services.added, d.slices.added)
	for _, doc := range completed {
		doc.complete(c.config.Cluster, key, nodes)
	}

	c.pods.apply(d, nodes)
	c.services.apply(d)
	c.frontends.apply(d, nodes, c.pods.specialPods)
	c.policies.apply(d)
	c.routes.apply(d)
	if d.changesReserved() || d.services.any() {
		moved = c.frontends.assignNumbers(c.services.services, nodes)
	}

	for _, doc := range completed {
		c.reportCompleted(doc)
	}
	updateLists(c.config, d)

	return moved
}

// updateLists changes the lists of a Config. It replaces those that change, because the last Config shares them.
func updateLists(config *schema.Config, d *changes) {
	nodes := convert(d.nodes, func(doc *document) []*schema.Node { return []*schema.Node{doc.completed.node} })
	subnets := convert(d.subnets, func(doc *document) []*schema.Subnet { return []*schema.Subnet{doc.completed.subnet} })
	pods := convert(d.pods, podOf)
	services := convert(d.services, func(doc *document) []*schema.Service { return []*schema.Service{doc.completed.service} })
	endpoints := convert(d.slices, func(doc *document) []*schema.EndpointSlice { return doc.slices })
	policies := convert(d.policies, func(doc *document) []*schema.NetworkPolicy { return []*schema.NetworkPolicy{doc.policy} })
	namespaces := convert(d.namespaces, func(doc *document) []*schema.Namespace { return []*schema.Namespace{doc.namespace} })

	config.Nodes = nodes.apply(config.Nodes, func(a, b *schema.Node) int { return a.Name.Compare(b.Name) })
	config.Subnets = subnets.apply(config.Subnets, func(a, b *schema.Subnet) int { return a.Name.Compare(b.Name) })
	config.Pods = pods.apply(config.Pods, schema.ComparePods)
	config.Services = services.apply(config.Services, func(a, b *schema.Service) int { return a.Name.Compare(b.Name) })
	config.Slices = endpoints.apply(config.Slices, func(a, b *schema.EndpointSlice) int { return a.Name.Compare(b.Name) })
	config.Policies = policies.apply(config.Policies, func(a, b *schema.NetworkPolicy) int { return a.Name.Compare(b.Name) })
	config.Namespaces = namespaces.apply(config.Namespaces, func(a, b *schema.Namespace) int { return a.Name.Compare(b.Name) })

	if config.PodsByNode = maps.Clone(config.PodsByNode); config.PodsByNode == nil {
		config.PodsByNode = map[string][]*schema.Pod{}
	}
	applyByKey(config.PodsByNode, pods, func(p *schema.Pod) []string { return []string{p.NodeName} }, schema.ComparePods)

	for _, doc := range d.services.removed {
		config.Automatic -= len(doc.completed.choices)
	}
	for _, doc := range d.services.added {
		config.Automatic += len(doc.completed.choices)
	}
}

// countFiles changes the numbers of files and documents.
func countFiles(counts *schema.Counts, files change[*parsedFile]) {
	add := func(byKind map[string]int, kind string, n int) {
		if byKind[kind] += n; byKind[kind] == 0 {
			delete(byKind, kind)
		}
	}
	count := func(f *parsedFile, n int) {
		counts.Files += n
		counts.Documents += n * len(f.documents)
		for _, doc := range f.documents {
			add(counts.ByKind, doc.kind.name, n)
		}
		for key, found := range f.ignored {
			if key.foreign {
				add(counts.Ignored, key.name, n*found.count)
			}
		}
	}

	for _, f := range files.removed {
		count(f, -1)
	}
	for _, f := range files.added {
		count(f, 1)
	}
}

// hasDuplicate reports whether an added document has the kind and name of
// another one.
func (c *checker) hasDuplicate(d *changes) bool {
	twice := func(list, added []*document) bool {
		return slices.ContainsFunc(added, func(doc *document) bool {
			i, _ := slices.BinarySearchFunc(list, doc, compareDocuments)
			return i > 0 && list[i-1].sameObject(doc) || i+1 < len(list) && list[i+1].sameObject(doc)
		})
	}
	return twice(c.nodes.nodes, d.nodes.added) || twice(c.nodes.subnets, d.subnets.added) || twice(c.pods.pods, d.pods.added) ||
		twice(c.services.services, d.services.added) || twice(c.services.slices, d.slices.added) ||
		twice(c.policies.policies, d.policies.added) || twice(c.policies.namespaces, d.namespaces.added)
}
