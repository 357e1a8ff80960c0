package services

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Resolver finds the endpoints of all services. After a change of the documents or the
// view it computes only the affected services; the others keep their pointers. A Resolver
// must not be used concurrently.
//
// Without this reuse, each pod that becomes ready would cost 20 to 40 ms for resolving and
// compiling 1,000 services with ten endpoints each, and 200 to 500 ms for 10,000. With it,
// 10,000 services take less than 20 ms.
type Resolver struct {
	config *schema.Config
	pods   podIndex
	// servicesByLabel has the services with a selector, by one label of the selector.
	servicesByLabel map[labelKey][]*schema.Service
	slices          map[schema.Name][]*schema.EndpointSlice
	slicesByNode    map[string][]*schema.EndpointSlice // slices by the nodes of their endpoints
	ports           servicePorts
	live            live
	outsideCount    int // number of services for which hasOutside is true
	forwardPorts    map[devicePort]forwardPort
	foreign         []schema.AddrRange // see updateForeign
	failed          []view.FailedEndpoint

	results         []*Service
	resultDocuments []*schema.Service    // the documents that results was made from
	dirty           map[schema.Name]bool // services to resolve again
	allDirty        bool                 // resolve all services again
}

// NewResolver returns a resolver for a Config.
func NewResolver(c *schema.Config) *Resolver {
	r := &Resolver{}
	r.Update(c)
	return r
}

// NewResolverFor returns a resolver only for Explain and NearMisses of one service. It indexes
// no other service, and none of their pods and slices.
func NewResolverFor(c *schema.Config, s *schema.Service) *Resolver {
	part := *c
	part.Services, part.Pods, part.Slices = []*schema.Service{s}, nil, nil

	first, hasSelector := selectorKey(s)
	for _, p := range c.Pods {
		if value, _ := p.Label(first.key); hasSelector && p.Namespace == s.Namespace && value == first.value && p.HasLabels(s.Selector) {
			part.Pods = append(part.Pods, p)
		}
	}
	for _, slice := range c.Slices {
		if serviceOf(slice) == s.Meta.Name {
			part.Slices = append(part.Slices, slice)
		}
	}

	r := NewResolver(&part)
	r.config = c
	r.updateForwardPorts()
	return r
}

// fewChanges limits incremental updates: if more than one in fewChanges documents changed,
// Update rebuilds all indexes.
const fewChanges = 16

// Update replaces the Config. Its cost depends on the number of documents that changed.
func (r *Resolver) Update(c *schema.Config) {
	before := r.config
	r.config = c
	if before == nil {
		r.rebuild(c)
		return
	}
	pods := compareLists(before.Pods, c.Pods, schema.ComparePods)
	endpointSlices := compareLists(before.Slices, c.Slices, compareSlices)
	services := compareLists(before.Services, c.Services, compareServices)
	if (pods.len()+endpointSlices.len()+services.len())*fewChanges > len(c.Pods)+len(c.Slices)+len(c.Services) {
		r.rebuild(c)
		return
	}
	for _, s := range services.removed {
		r.removeService(s)
	}
	for _, s := range services.added {
		r.addService(s)
	}
	for _, p := range pods.removed {
		r.pods.remove(p)
		r.markPodDirty(p)
	}
	for _, p := range pods.added {
		r.pods.add(p)
		r.markPodDirty(p)
	}
	for _, s := range endpointSlices.removed {
		r.removeSlice(s)
		r.dirty[serviceOf(s)] = true
	}
	for _, s := range endpointSlices.added {
		r.addSlice(s)
		r.dirty[serviceOf(s)] = true
	}
	r.updateNodes(compareLists(before.Nodes, c.Nodes, compareNodes))

	isThroughNode := func(s *schema.EndpointSlice) bool { return s.ThroughNode }
	if before.Cluster != c.Cluster || slices.ContainsFunc(slices.Concat(endpointSlices.removed, endpointSlices.added), isThroughNode) {
		r.updateForwardPorts()
	}
}

// rebuild rebuilds all indexes. It keeps what the nodes announced.
func (r *Resolver) rebuild(c *schema.Config) {
	r.pods, r.servicesByLabel, r.slices, r.slicesByNode = podIndex{}, map[labelKey][]*schema.Service{}, map[schema.Name][]*schema.EndpointSlice{}, map[string][]*schema.EndpointSlice{}
	r.dirty, r.allDirty, r.outsideCount = map[schema.Name]bool{}, true, 0
	r.ports = servicePorts{}
	r.updateForwardPorts()
	for _, s := range c.Services {
		r.addService(s)
	}
	for _, p := range c.Pods {
		r.pods.add(p)
	}
	for _, s := range c.Slices {
		r.addSlice(s)
	}
	if r.live.nodes == nil {
		r.live.nodes = map[string]*node{}
	}
	for _, n := range r.live.nodes {
		n.zone, n.drain, n.documentAddresses = "", false, nil
	}
	for _, n := range c.Nodes {
		r.updateNode(n)
	}
}

// selectorKey returns the label under which servicesByLabel has a service. It returns false
// if there is no selector.
func selectorKey(s *schema.Service) (labelKey, bool) {
	key, first := labelKey{}, true
	for k, v := range s.Selector {
		if first || k < key.key {
			key, first = labelKey{s.Namespace, k, v}, false
		}
	}
	return key, !first
}

func (r *Resolver) addService(s *schema.Service) {
	r.ports.add(s)
	if hasOutside(s) {
		r.outsideCount++
	}
	if key, ok := selectorKey(s); ok {
		r.servicesByLabel[key] = append(r.servicesByLabel[key], s)
	}
}

func (r *Resolver) removeService(s *schema.Service) {
	r.ports.remove(s)
	if hasOutside(s) {
		r.outsideCount--
	}
	if key, ok := selectorKey(s); ok {
		removeValue(r.servicesByLabel, key, s)
	}
}

// hasOutside reports whether a service has load-balancer addresses to announce or a health
// check to answer.
func hasOutside(s *schema.Service) bool {
	return len(s.PoolIPs) > 0 || s.HealthCheckNodePort != 0
}

func (r *Resolver) addSlice(s *schema.EndpointSlice) {
	r.slices[serviceOf(s)] = append(r.slices[serviceOf(s)], s)
	for _, name := range nodesOf(s) {
		r.slicesByNode[name] = append(r.slicesByNode[name], s)
	}
}

func (r *Resolver) removeSlice(s *schema.EndpointSlice) {
	removeValue(r.slices, serviceOf(s), s)
	for _, name := range nodesOf(s) {
		removeValue(r.slicesByNode, name, s)
	}
}

// nodesOf returns the nodes of a slice's endpoints without duplicates.
func nodesOf(s *schema.EndpointSlice) []string {
	var out []string
	for _, e := range s.Endpoints {
		if e.NodeName != "" {
			out = append(out, e.NodeName)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func serviceOf(s *schema.EndpointSlice) schema.Name {
	return schema.Name{Namespace: s.Namespace, Name: s.Service}
}

// updateNode records the contents of a Node document.
func (r *Resolver) updateNode(d *schema.Node) {
	n := r.live.getOrCreate(d.Meta.Name.Name)
	n.zone, n.drain, n.documentAddresses = d.Labels[schema.ZoneLabel], d.Drain, d.Addresses
}

func (r *Resolver) updateNodes(nodes changes[*schema.Node]) {
	ownZone := r.live.get(r.live.self).zone
	for _, d := range nodes.removed {
		n := r.live.getOrCreate(d.Meta.Name.Name)
		n.zone, n.drain, n.documentAddresses = "", false, nil
		r.markNodeDirty(d.Meta.Name.Name)
	}
	for _, d := range nodes.added {
		r.updateNode(d)
		r.markNodeDirty(d.Meta.Name.Name)
	}
	if r.live.get(r.live.self).zone != ownZone {
		r.allDirty = true
	}
}

// updateView records what the view says about nodes and their pods, and marks the services
// that this affects as dirty.
func (r *Resolver) updateView(v view.View, underlay []netip.Addr) {
	if r.live.self != v.Self.Name {
		r.live.self, r.allDirty = v.Self.Name, true
	}
	r.updateForeign(v)
	r.updateFailed(v.Self.FailedEndpoints)
	inView := make(map[string]bool, len(v.Peers)+1)
	update := func(name string, p record.Peer) {
		inView[name] = true
		n := r.live.getOrCreate(name)
		broken, paused := slices.Contains(v.Self.Broken, name), slices.Contains(v.Self.Paused, name)
		if n.setAnnounced(p) || broken != n.broken || paused != n.paused {
			n.broken, n.paused = broken, paused
			r.markNodeDirty(name)
		}
		n.setPods(p.Pods, func(pod schema.Name) { r.markPodOnNodeDirty(name, pod) })
	}
	for _, p := range v.Peers {
		update(p.Name, p)
	}
	own := record.Info{Underlay: underlay, Leaving: v.Self.Leaving}
	update(v.Self.Name, record.Peer{Info: own, Subnets: v.Self.Subnets, Pods: v.Self.Pods})
	for name := range r.live.nodes {
		if !inView[name] {
			update(name, record.Peer{})
		}
	}
}

// markPodDirty marks the services that select a pod as dirty.
func (r *Resolver) markPodDirty(p *schema.Pod) {
	if r.allDirty {
		return
	}
	for k, v := range p.AllLabels() {
		for _, s := range r.servicesByLabel[labelKey{p.Namespace, k, v}] {
			if p.HasLabels(s.Selector) {
				r.dirty[s.Meta.Name] = true
			}
		}
	}
}

// markPodOnNodeDirty marks the services that select a pod as dirty, if the documents place
// the pod on the node that announced it.
func (r *Resolver) markPodOnNodeDirty(node string, name schema.Name) {
	if r.allDirty {
		return
	}
	i, found := slices.BinarySearchFunc(r.config.Pods, name, func(p *schema.Pod, name schema.Name) int { return p.Meta.Name.Compare(name) })
	if found && r.config.Pods[i].NodeName == node {
		r.markPodDirty(r.config.Pods[i])
	}
}

// markNodeDirty marks the services with endpoints on a node as dirty.
func (r *Resolver) markNodeDirty(name string) {
	if r.allDirty {
		return
	}
	for _, p := range r.config.PodsOn(name) {
		r.markPodDirty(p)
	}
	for _, s := range r.slicesByNode[name] {
		r.dirty[serviceOf(s)] = true
	}
}

// Resolve computes all services for the node v.Self, which has the addresses underlay. They are in the order of
// the documents. Headless services have no frontends. The caller must not modify the result, because later results
// share it. A service that did not change keeps its pointer.
func (r *Resolver) Resolve(v view.View, underlay []netip.Addr) []*Service {
	r.updateView(v, underlay)
	if r.allDirty {
		r.results, r.resultDocuments = nil, nil
	}
	documents := r.config.Services
	if r.allDirty || len(r.dirty) > 0 || !slices.Equal(r.resultDocuments, documents) {
		r.results = r.merge(documents)
		for name := range r.dirty {
			i, found := slices.BinarySearchFunc(documents, name, func(s *schema.Service, name schema.Name) int { return s.Meta.Name.Compare(name) })
			if found {
				r.results[i] = r.resolve(documents[i])
			}
		}
	}
	r.resultDocuments, r.allDirty = documents, false
	clear(r.dirty)
	return r.results
}

// merge resolves the documents that are new, and reuses the results for the others. It reads
// only documents that differ, and no results: with tens of thousands of services, reading
// them would cost more than everything else.
func (r *Resolver) merge(documents []*schema.Service) []*Service {
	out := make([]*Service, len(documents))
	oldDocuments, oldResults := r.resultDocuments, r.results
	for i, s := range documents {
		for len(oldDocuments) > 0 && oldDocuments[0] != s && oldDocuments[0].Meta.Name.Compare(s.Meta.Name) < 0 {
			oldDocuments, oldResults = oldDocuments[1:], oldResults[1:]
		}
		if len(oldDocuments) > 0 && oldDocuments[0] == s {
			out[i] = oldResults[0]
			oldDocuments, oldResults = oldDocuments[1:], oldResults[1:]
			continue
		}
		out[i] = r.resolve(s)
	}
	return out
}

func (r *Resolver) resolve(s *schema.Service) *Service {
	return &Service{Document: s, Frontends: r.frontends(s), Headless: r.headless(s), HeadlessTotal: r.headlessTotal(s)}
}
