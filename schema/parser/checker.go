package parser

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/ingress"
)

// checker checks the documents of one tree together and builds the Config. Each of its parts knows the documents of a few kinds, and
// has their rules. The checker passes changes to the parts, runs the rules in order, and gives each rule what it needs of other kinds.
type checker struct {
	*reporter
	config  *schema.Config
	cluster *document
	files   *fileChecker

	// These are nil if the tree has no valid Cluster.
	nodes     *nodeChecker
	pods      *podChecker
	services  *serviceChecker
	frontends *frontendChecker
	policies  *policyChecker
	routes    *routeChecker

	standalone []*document // the valid documents of all standalone kinds, sorted by name
	hasRepeats bool        // distinct has left out documents that repeat others
}

// check builds the Config from the files of a tree, and runs all rules.
func (c *checker) check(files []*parsedFile) {
	c.config = &schema.Config{Counts: schema.Counts{ByKind: map[string]int{}, Ignored: map[string]int{}}}
	countFiles(&c.config.Counts, added(files))

	docs := documentsOf(added(files))
	c.findCluster(docs.added)
	c.files = newFileChecker(c.reporter, c.cluster)
	c.files.apply(files, added(files))
	c.files.reportFiles()
	c.missingClusterRule()

	all := changesOf(docs)
	for _, of := range []*change[*document]{
		&all.nodes, &all.subnets, &all.pods, &all.services, &all.slices, &all.policies, &all.namespaces,
	} {
		of.added = c.distinct(of.added)
	}
	c.applyStandalone(all.standalone)
	if c.cluster == nil {
		return
	}

	c.makeParts()
	c.apply(all)
	c.pods.pods = c.distinct(c.pods.pods) // a pod of a nodeSelector can have the name of another one
	c.nodes.addressRules(c.config.Relays())
	c.rules(c.services.services, c.services.concerned(&changes{services: all.services, slices: all.slices}))
}

// findCluster takes the first valid Cluster among some documents, and refuses the others.
func (c *checker) findCluster(docs []*document) {
	for _, doc := range docs {
		switch {
		case doc.invalid || doc.cluster == nil:
		case c.cluster != nil:
			c.refuse(doc, "/kind", "duplicate Cluster (first defined at %s); there must be exactly one", c.cluster.meta.Place)
		default:
			c.cluster = doc
			c.config.Cluster = doc.cluster
		}
	}
}

// missingClusterRule refuses a tree that has not even an invalid Cluster.
func (c *checker) missingClusterRule() {
	if c.config.ByKind["Cluster"] > 0 {
		return
	}

	message := "no document of kind Cluster; there must be exactly one"
	if c.hasErrors() {
		message = "no document of kind Cluster in the files that could be read; there must be exactly one"
	}
	c.diagnostics = append(c.diagnostics, schema.Diagnostic{Severity: schema.Error, Message: message})
}

// makeParts makes the parts that depend on the Cluster, without documents. Another Cluster needs a new checker.
func (c *checker) makeParts() {
	r, cluster := c.reporter, c.config.Cluster

	c.nodes = &nodeChecker{reporter: r, cluster: cluster, clusterDoc: c.cluster}
	c.pods = &podChecker{reporter: r, cluster: cluster, podsByLabel: labelIndex[*schema.Pod]{}}
	c.services = &serviceChecker{
		reporter:        r,
		cluster:         cluster,
		podsByLabel:     c.pods.podsByLabel,
		servicesByLabel: map[label][]*document{},
		slicesByService: map[schema.Name][]*document{},
		warnings:        map[schema.Name]schema.Diagnostics{},
	}
	c.frontends = &frontendChecker{
		reporter:           r,
		cluster:            cluster,
		servicesByFrontend: map[frontend][]*document{},
		contested:          map[frontend]bool{},
	}
	c.policies = &policyChecker{reporter: r, cluster: cluster, clusterDoc: c.cluster}
	c.routes = &routeChecker{
		reporter: r, cluster: cluster, clusterDoc: c.cluster, podsByLabel: c.pods.podsByLabel, sources: map[*ingress.Document]*document{},
	}
}

// rules runs the rules across documents: those about frontends for some services, those about endpoints for services of some names.
// Rules about conflicts always run. Rules about missing documents run only if there are no errors: the document may be in a file
// that has one.
func (c *checker) rules(services []*document, names []schema.Name) {
	c.conflictRules(services, names)
	c.recordIgnored()
	if c.hasErrors() {
		return
	}

	c.referenceRules()
	if c.hasErrors() {
		return
	}

	c.effectRules(names)
	c.standaloneRules()
	c.unsafeRules()
}

// conflictRules finds documents that contradict each other or the Cluster, whatever other documents say.
func (c *checker) conflictRules(services []*document, names []schema.Name) {
	c.frontends.frontendRules(services)
	c.pods.staticAddressRules()
	if c.config.ByKind["Endpoints"] > 0 {
		c.services.endpointsRules(names)
	}
	c.policies.serviceBlockRule()
}

// recordIgnored records in the Config which documents have no effect. Among the ignored ones, it finds the Secrets that are in use.
func (c *checker) recordIgnored() {
	config := c.config

	config.Unenforced = c.files.unenforcedPolicies()
	if !c.files.acceptsUnenforced() {
		config.Unenforced = cmp.Or(c.policies.auditRule(), config.Unenforced)
	}
	config.UnknownKinds = c.files.unknownKinds()
	config.Unapplied = c.files.unapplied()

	c.routes.secretRules(config, c.files.filesByIgnored[ignoredSecrets])
}

// referenceRules checks that the Nodes and Subnets exist which documents name or need.
func (c *checker) referenceRules() {
	nodes := c.nodes.nodes

	c.nodes.rosterRules()
	c.nodes.nodeKeyRules()
	c.pods.rosterRules(nodes, c.config.PodsByNode)
	c.pods.subnetChoiceRules(c.nodes.subnets)
	c.policies.policyNodeRule(nodes, c.pods.pods)
}

// effectRules checks that documents with valid references can work as they are written. It also computes the routes.
func (c *checker) effectRules(names []schema.Name) {
	config, nodes, services := c.config, c.nodes.nodes, c.services.services

	c.nodes.lengthRule()
	c.nodes.zoneRule()

	c.pods.clientRules(nodes, config)
	c.pods.capacityRules(c.nodes.subnets, config.PodsByNode)
	c.pods.hostPortRules(config)

	c.services.serviceRules(names, nodes)
	c.services.throughNodeRule(nodes)
	c.services.environmentRule()
	c.services.entriesRule()
	c.services.probeRateRule(nodes)

	c.routes.routeRules(config, services, c.files.silent)
	c.routes.proxyRules(c.pods.selected, services, config.Certificates)
	c.routes.routeClientRules(config)
}

// unsafeRules runs the rules across documents that add to Config.Unsafe.
func (c *checker) unsafeRules() {
	c.nodes.clearTextRule()
	c.nodes.firewallEffectRules(c.config.Services)
	c.policies.hostNetworkPolicyRule(c.config.Pods)
	c.policies.hiddenClientRule(c.nodes.nodes)
	c.files.kustomizationRule()
	c.services.ownPortEndpointRule(c.nodes.nodes)
	c.services.sourceRangesRule(c.cluster, c.config.Services)
}

// distinct sorts documents by name, and refuses the second of one kind and
// name, unless it only repeats the first.
func (c *checker) distinct(list []*document) []*document {
	slices.SortFunc(list, compareDocuments)
	var first *document
	return slices.DeleteFunc(list, func(doc *document) bool {
		if first == nil || !first.sameObject(doc) {
			first = doc
			return false
		}

		switch {
		case doc.repeats(first):
			c.hasRepeats = true
			c.config.Documents--
			c.config.ByKind[doc.kind.name]--
		case doc.kind.forPolicies():
			c.refuse(doc, "/metadata/name", "duplicate %s (first defined at %s); make the two equal, or remove one",
				doc.object(), first.meta.Place)
		default:
			c.refuse(doc, "/metadata/name", "duplicate %s (first defined at %s)", doc.object(), first.meta.Place)
		}
		return true
	})
}
