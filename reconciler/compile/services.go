package compile

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// compiledService is the result for one service. It is reused until its inputs change.
type compiledService struct {
	document  *schema.Service
	frontends []services.Frontend
	group     *reconciler.Group
	slots     Slots
	chains    []object.Chain // that its frontends use
	sources   []object.Chain // that check its source ranges; they are in group
	hashed    hashedEndpoints
	affinity  []affinityPort // one for each port and family, with session affinity
	// beforeGossip says that the endpoints of peers may be missing, although the kernel has them.
	beforeGossip bool
}

// compiledServices has the results of the last compilation, sorted by name.
type compiledServices struct {
	inputs   []*services.Service // as resolved
	compiled []*compiledService  // the result for each input
	// uses counts the frontends that use each chain. chainChanges counts the changes of the
	// set of chains in use.
	uses         map[object.Chain]int
	chainChanges int
	// pooled counts the services with addresses from poplin's pools. poolIPs has these
	// addresses; nil: must be collected again.
	pooled  int
	poolIPs []netip.Addr
	// portNumbers are those of all service ports with session affinity.
	portNumbers portNumbers
	bridged     bridgedEndpoints
}

// reset removes all services and returns their groups.
func (c *compiledServices) reset() (removed []*reconciler.Group) {
	if len(c.compiled) == 0 {
		return nil
	}
	for _, s := range c.compiled {
		removed = append(removed, s.group)
	}
	*c = compiledServices{chainChanges: c.chainChanges + 1}
	return removed
}

// compile returns the groups that were removed and added. There is one for each service with
// frontends. compile does not read services that are the same pointer as before.
func (c *compiledServices) compile(b *builder, resolved []*services.Service) (removed, added []*reconciler.Group) {
	if len(b.subnets) == 0 {
		return c.reset(), nil
	}
	if c.uses == nil {
		c.uses = map[object.Chain]int{}
		c.portNumbers = portNumbers{}
	}
	c.bridged.setSubnets(b.subnets, c.compiled)
	if lists.Same(c.inputs, resolved) {
		return nil, nil
	}
	inKernel := sync.OnceValue(func() Slots { return SlotsOf(b.Observed) })
	out := make([]*compiledService, len(resolved))
	i := 0
	remove := func(s *compiledService) {
		removed = append(removed, s.group)
		c.countUses(s, -1)
		c.portNumbers.release(s.affinity)
	}
	for n, s := range resolved {
		if i < len(c.inputs) && c.inputs[i] == s {
			out[n] = c.compiled[i]
			i++
			continue
		}
		for i < len(c.inputs) && c.inputs[i].Document.Meta.Name.Compare(s.Document.Meta.Name) < 0 {
			remove(c.compiled[i])
			i++
		}
		var slots Slots
		if len(c.compiled) == 0 {
			slots = inKernel()
		}
		if i < len(c.inputs) && c.inputs[i].Document.Meta.Name == s.Document.Meta.Name {
			old := c.compiled[i]
			i++
			if sameService(old, s) {
				out[n] = old
				continue
			}
			remove(old)
			slots = old.previousSlots()
			if old.beforeGossip && len(old.affinity) > 0 {
				slots = inKernel() // only the kernel has the ids of the missing endpoints
			}
		}
		out[n] = b.service(s, slots, c.portNumbers)
		c.countUses(out[n], 1)
		added = append(added, out[n].group)
	}
	for _, s := range c.compiled[i:] {
		remove(s)
	}
	c.inputs, c.compiled = resolved, out
	return removed, added
}

// countUses adds delta to the number of uses of a service's chains and endpoints. delta is 1 or -1.
func (c *compiledServices) countUses(s *compiledService, delta int) {
	for _, chain := range s.chains {
		before := c.uses[chain]
		if c.uses[chain] = before + delta; before+delta == 0 {
			delete(c.uses, chain)
		}
		if before == 0 || before+delta == 0 {
			c.chainChanges++
		}
	}
	c.bridged.count(s, delta)
	if len(s.document.PoolIPs) > 0 {
		c.pooled += delta
		c.poolIPs = nil
	}
}

// pools returns the addresses from poplin's pools that services have, without duplicates.
func (c *compiledServices) pools(b *builder) []netip.Addr {
	if c.pooled == 0 || c.poolIPs != nil {
		return c.poolIPs
	}
	seen := map[netip.Addr]bool{}
	for _, s := range b.Config.Services {
		for _, a := range s.PoolIPs {
			if !seen[a] {
				seen[a] = true
				c.poolIPs = append(c.poolIPs, a)
			}
		}
	}
	return c.poolIPs
}

func sameService(c *compiledService, s *services.Service) bool {
	return c.document == s.Document && slices.EqualFunc(c.frontends, s.Frontends, services.Frontend.Equal)
}

// service returns the elements of one service. before has the previous slots of its endpoints.
// Each port with session affinity claims a number in numbers.
func (b *builder) service(s *services.Service, before Slots, numbers portNumbers) *compiledService {
	out := &compiledService{document: s.Document, frontends: s.Frontends, slots: newSlots(), beforeGossip: b.NoGossipYet}
	out.group = &reconciler.Group{Name: "service " + s.Document.Meta.Name.String(), Origin: b.origin(s.Document.Place)}
	seen := map[netip.Addr]bool{}
	for i, f := range s.Frontends {
		if !b.hasFamily(f.Family) {
			continue
		}
		if f.Kind == services.ClusterIP && f.Affinity > 0 {
			out.affinity = append(out.affinity, newAffinityPort(firstPort(s.Frontends[i:]), before, numbers))
		}
		out.addFrontend(f, before)
		if f.Kind == services.ClusterIP && !seen[f.Address] {
			seen[f.Address] = true
			out.add(object.Element{Family: f.Family, Set: object.SetClusterAddresses, Address: f.Address})
		}
	}

	if len(out.affinity) == 0 {
		out.slots = Slots{} // the elements have the same information; a copy takes 12 MB with 10,000 services
	}
	return out
}

// previousSlots returns the slots that the next version of the service starts from.
func (c *compiledService) previousSlots() Slots {
	if c.slots.Order != nil {
		return c.slots
	}
	return SlotsOf(reconciler.NewState(c.group))
}

func (c *compiledService) add(e object.Element) { c.group.Objects = append(c.group.Objects, e) }

// addFrontend adds the elements of one frontend: the chain that handles it, and a slot for
// each endpoint.
func (c *compiledService) addFrontend(f services.Frontend, before Slots) {
	key, local := frontendKeys(f)
	base := object.Element{Family: f.Family, Address: key.Address, Protocol: key.Protocol, Port: key.Port}
	element := func(set object.SetName, chain string) {
		e := base
		e.Set, e.Chain = set, chain
		c.add(e)
	}
	all := c.assignSlots(key, f, f.Endpoints, before)
	checksClient := f.ExternalLocal || f.Restricted
	masquerade := object.ChainMasqueradeAll
	external := object.ChainExternal
	if f.Kind == services.NodePort {
		external = object.ChainNodePortExternal
	}
	switch {
	case !checksClient || len(f.Endpoints) == 0:
		entry := object.SetSpecialServices
		if _, ok := object.NumberOf(all); ok && f.Kind != services.NodePort {
			entry = object.SetServices
		}
		element(entry, all)
		checksClient = false
	case f.Restricted:
		element(object.SetSpecialServices, c.sourcesChain(f).Name())
	default:
		element(object.SetSpecialServices, external)
	}
	if checksClient {
		element(object.SetInsideServices, all)
	}
	if checksClient && f.ExternalLocal {
		element(object.SetOutsideServices, c.assignSlots(local, f, f.Local, before))
		masquerade = object.ChainMasqueradeInside
	}
	if f.Restricted {
		c.addSourceRanges(f)
	}
	if f.Kind != services.ClusterIP {
		element(object.SetMasqueradeServices, masquerade)
	}
	c.addEndpoints(base, key, f)
	c.addEndpoints(base, local, f)
	for i, endpoint := range f.Standby {
		e := base
		e.Set, e.Slot, e.Target = object.SetStandby, uint32(i), endpoint.Target
		c.add(e)
	}
	if f.Affinity > 0 {
		e := base
		e.Set, e.Number = object.SetAffinityPorts, c.currentPort().number
		c.add(e)
		c.addPausedIDs(base, key, f)
	}
	// These elements exist even without endpoints, so that their counters are not reset.
	element(object.SetTraffic, "")
	element(object.SetConnections, "")
}

// sourcesChain returns the chain that checks the clients of a restricted frontend.
func (c *compiledService) sourcesChain(f services.Frontend) object.Chain {
	chain := object.SourcesChain(f.Family, c.group.Name)
	chain.NodePort = f.Kind == services.NodePort
	return chain
}

// addSourceRanges adds the chains and ranges of a restricted frontend, unless another frontend has added them.
// They exist even without endpoints, so that a long list is not loaded again whenever a pod returns.
func (c *compiledService) addSourceRanges(f services.Frontend) {
	for _, chain := range []object.Chain{object.SourcesChain(f.Family, c.group.Name), c.sourcesChain(f)} {
		if slices.Contains(c.sources, chain) {
			continue
		}
		c.sources = append(c.sources, chain)
		c.group.Objects = append(c.group.Objects, chain)

		if set := chain.SourcesSet(); !chain.NodePort {
			for _, p := range f.Sources {
				c.add(object.Element{Family: f.Family, Set: set, Prefix: p})
			}
		}
	}
}

// addEndpoints adds the slots of a frontend. With session affinity, a slot refers to the stick
// chain of the endpoint, and each endpoint also has an element for its id.
func (c *compiledService) addEndpoints(base object.Element, key FrontendKey, f services.Frontend) {
	first, firstID := uint32(0), uint32(object.FirstID)
	if key.Local {
		first, firstID = object.LocalSlots, object.FirstLocalID
	}
	ids := c.slots.IDs[key]
	for i, target := range c.slots.Order[key] {
		e := base
		e.Set, e.Slot, e.Target = object.SetEndpoints, first+uint32(i), target
		if f.Affinity > 0 {
			e.Set, e.Target, e.Chain = object.SetSticky, netip.AddrPort{}, c.stickChain(key, f, ids[target])
		}
		c.add(e)
	}
	for _, target := range slices.SortedFunc(maps.Keys(ids), netip.AddrPort.Compare) {
		e := base
		e.Set, e.Slot, e.Target = object.SetEndpoints, firstID+uint32(ids[target]), target
		c.add(e)
	}
}

// addPausedIDs keeps the ids of paused endpoints in the map standby, where no rule finds them.
func (c *compiledService) addPausedIDs(base object.Element, key FrontendKey, f services.Frontend) {
	for _, endpoint := range f.Paused {
		id, known := c.currentPort().ids[endpoint.Target]
		if !known || c.slots.IDs[key] == nil {
			continue
		}
		c.slots.IDs[key][endpoint.Target] = id

		e := base
		e.Set, e.Slot, e.Target = object.SetStandby, object.FirstID+uint32(id), endpoint.Target
		c.add(e)
	}
}

// stickChain returns the name of the stick chain of an endpoint, and records that it is used.
func (c *compiledService) stickChain(key FrontendKey, f services.Frontend, id int) string {
	chain := object.Chain{Family: key.Family, Method: object.MethodStick, NodePort: f.Kind == services.NodePort,
		Local: key.Local, Timeout: int(f.Affinity.Seconds()), ID: id}
	c.chains = append(c.chains, chain)
	return chain.Name()
}

// hashedEndpoints caches the last result of HashSlots, because frontends share endpoints.
type hashedEndpoints struct {
	list  []services.Endpoint
	slots []netip.AddrPort
}

func (h *hashedEndpoints) slotsFor(list []services.Endpoint, n int) []netip.AddrPort {
	if len(h.slots) != n || !slices.Equal(h.list, list) {
		h.list, h.slots = list, services.HashSlots(list, n)
	}
	return h.slots
}

// assignSlots assigns endpoints to slots, and returns the name of the chain that selects one.
func (c *compiledService) assignSlots(key FrontendKey, f services.Frontend, endpoints []services.Endpoint, before Slots) string {
	var slots []netip.AddrPort
	switch {
	case len(endpoints) == 0:
	case f.HashSlots > 0:
		slots = c.hashed.slotsFor(endpoints, f.HashSlots)
	default:
		slots = services.Slots(before.Order[key], services.Expand(endpoints))
	}
	if len(slots) == 0 {
		if f.NoLocalEndpoints || key.Local {
			return object.ChainDiscard
		}
		return object.ChainRefuse
	}
	c.slots.Order[key] = slots
	chain := object.Chain{Family: key.Family, NodePort: f.Kind == services.NodePort, Local: key.Local, Slots: len(slots)}
	if f.HashSlots > 0 {
		chain.Method = object.MethodHash
	}
	if f.Affinity > 0 {
		ids := c.currentPort().idsOf(slots)
		c.slots.IDs[key] = ids
		chain.Method, chain.Timeout, chain.ID = object.MethodSticky, int(f.Affinity.Seconds()), 1
		for _, id := range ids { // the chain's ID is a limit for those of the slots
			for chain.ID <= id {
				chain.ID *= 2 // powers of two, so that the chain rarely changes
			}
		}
		c.chains = append(c.chains, chain.Recall())
	}
	c.chains = append(c.chains, chain)
	return chain.Name()
}

// CompareTrueFirst compares two values so that true comes before false.
func CompareTrueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
