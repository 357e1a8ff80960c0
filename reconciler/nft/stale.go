package nft

import (
	"maps"
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// frontend is the address, protocol and port of a service.
type frontend struct {
	family   schema.Family
	address  netip.Addr
	protocol schema.Protocol
	port     uint16
}

// frontendOf returns the frontend of an element in a set that selects
// or lists endpoints. ok is false for other sets.
func frontendOf(e object.Element) (f frontend, ok bool) {
	switch e.Set {
	case object.SetServices, object.SetSpecialServices, object.SetEndpoints, object.SetStandby,
		object.SetOutsideServices, object.SetSticky, object.SetPublishedPorts:
		return frontend{e.Family, e.Address, e.Protocol, e.Port}, true
	}
	return frontend{}, false
}

// frontendChanges collects the changes to frontends that affect existing
// connections.
type frontendChanges struct {
	// removed contains the endpoints that a frontend no longer has.
	removed map[frontend]map[netip.AddrPort]bool
	// reset contains the endpoints that lose even their established connections: a part of removed.
	reset map[frontendEndpoint]bool
	// activated contains frontends that had no endpoints before: all UDP
	// frontends, and others only if their table was created. An existing table
	// rejected nearly all connections to the latter.
	activated map[frontend]bool
}

type frontendEndpoint struct {
	frontend
	target netip.AddrPort
}

func newFrontendChanges() frontendChanges {
	return frontendChanges{map[frontend]map[netip.AddrPort]bool{}, map[frontendEndpoint]bool{}, map[frontend]bool{}}
}

// add records the operations of a plan that led to desired.
func (t *frontendChanges) add(plan reconciler.Plan, desired reconciler.State) {
	groups := map[string]bool{} // that have or had endpoints
	created := map[schema.Family]bool{}
	for _, op := range plan {
		if table, ok := op.After.(object.Table); ok {
			created[table.Family] = true
		}
		before, _ := op.Before.(object.Element)
		after, _ := op.After.(object.Element)
		e, _ := op.Object().(object.Element)
		f, ok := frontendOf(e)
		if !ok {
			continue
		}
		if e.Set == object.SetEndpoints || e.Set == object.SetStandby || e.Set == object.SetPublishedPorts {
			groups[op.Group] = true
		}
		if before.Target.IsValid() {
			if t.removed[f] == nil {
				t.removed[f] = map[netip.AddrPort]bool{}
			}
			t.removed[f][before.Target] = true
		}
		if before.Set == object.SetStandby && f.protocol != schema.UDP && !isPausedID(before) {
			t.reset[frontendEndpoint{f, before.Target}] = true
		}
		if selectsEndpoint(after) && !selectsEndpoint(before) && (f.protocol == schema.UDP || created[f.family]) {
			t.activated[f] = true
		}
	}
	if len(t.removed) == 0 {
		return
	}
	// An endpoint that lost a slot may have another, be on standby, or have returned.
	if !groups[""] { // deletions may have no group
		var changed []*reconciler.Group
		for name := range groups {
			changed = append(changed, desired.Group(name))
		}
		desired = reconciler.NewState(changed...)
	}
	for _, o := range desired.Objects() {
		if e, ok := o.(object.Element); ok && e.Target.IsValid() && !isPausedID(e) {
			f, _ := frontendOf(e)
			delete(t.removed[f], e.Target)
			delete(t.reset, frontendEndpoint{f, e.Target})
		}
	}
	maps.DeleteFunc(t.removed, func(_ frontend, list map[netip.AddrPort]bool) bool { return len(list) == 0 })
}

// selectsEndpoint reports whether an element sends connections to endpoints.
func selectsEndpoint(e object.Element) bool {
	return e.Set == object.SetPublishedPorts || e.Chain != "" && e.Chain != object.ChainRefuse && e.Chain != object.ChainDiscard
}

// stale reports whether a connection's NAT is outdated and would stay so. UDP
// clients may reuse a port for hours. A TCP client retransmits its SYN, which
// is translated like the first one, or not at all.
func (t *frontendChanges) stale(c connection, local addressTest) bool {
	if c.protocol != schema.UDP && c.replied {
		return c.translated && t.resets(c, local)
	}
	if c.translated {
		return t.hasRemoved(c, local)
	}

	f, nodePort := frontendsOf(c)
	return t.activated[f] || t.activated[nodePort] && local(c.to.Addr())
}

// hasRemoved reports whether the frontend of a translated connection has lost its endpoint.
func (t *frontendChanges) hasRemoved(c connection, local addressTest) bool {
	f, nodePort := frontendsOf(c)
	return t.removed[f][c.endpoint] || t.removed[nodePort][c.endpoint] && local(c.to.Addr())
}

// resets reports whether a translated connection leads to an endpoint that must lose its connections.
// Without the entry, the client's next packet goes to another endpoint, which answers with a reset.
func (t *frontendChanges) resets(c connection, local addressTest) bool {
	f, nodePort := frontendsOf(c)
	return t.reset[frontendEndpoint{f, c.endpoint}] || t.reset[frontendEndpoint{nodePort, c.endpoint}] && local(c.to.Addr())
}

// frontendsOf returns the frontends that a connection may be for.
func frontendsOf(c connection) (withAddress, nodePort frontend) {
	withAddress = frontend{schema.FamilyOf(c.to.Addr()), c.to.Addr(), c.protocol, c.to.Port()}
	nodePort = withAddress
	nodePort.address = withAddress.family.Wildcard()
	return withAddress, nodePort
}
