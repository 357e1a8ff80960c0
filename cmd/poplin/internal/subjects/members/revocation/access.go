package revocation

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

var errUnreadable = errors.New("cannot read the host")

// access has all by which a host may recognize the members. It comes from the documents and gossip, never from the host.
type access struct {
	nodes     map[string]*schema.Node // empty: every host is a member
	keys      map[string]bool
	addresses map[netip.Addr]bool
	// keyless has the addresses of nodes whose documents have no key. Gossip may not have delivered theirs yet.
	keyless map[netip.Addr]bool

	// subnets says for each subnet with a known owner whether that is a member.
	subnets map[netip.Prefix]bool
	// hasAllSubnets says that the other subnets belong to no member.
	hasAllSubnets bool
}

func newAccess(c *schema.Config, self string, gossip peerlist.Snapshot) access {
	a := access{
		nodes: map[string]*schema.Node{}, keys: map[string]bool{}, subnets: map[netip.Prefix]bool{},
		addresses: map[netip.Addr]bool{}, keyless: map[netip.Addr]bool{},
	}

	for _, n := range c.Nodes {
		name := n.Meta.Name.Name
		a.nodes[name] = n
		a.keys[n.PublicKey] = true
		a.addresses[schema.MeshAddress(name, "")] = true

		for _, address := range append(slices.Clone(n.Addresses), n.Advertise.Addr()) {
			a.addresses[address] = true
			a.keyless[address] = a.keyless[address] || n.PublicKey == ""
		}
	}

	for _, p := range gossip.Peers {
		if n := a.nodes[p.Name]; n != nil && n.PublicKey == "" {
			a.keys[p.PublicKey] = true
		}
	}
	for _, p := range c.PodsOn(self) {
		a.keys[p.ClientKey] = true
	}

	a.addSubnets(c, gossip)
	return a
}

func (a *access) addSubnets(c *schema.Config, gossip peerlist.Snapshot) {
	hasSubnet := map[string]bool{}
	for _, o := range gossip.Owners {
		a.subnets[o.Prefix] = a.nodes[o.Node] != nil
		hasSubnet[o.Node] = true
	}

	for _, s := range c.Subnets {
		if s.Node == "" {
			continue
		}

		for _, subnet := range s.CIDRs {
			a.subnets[subnet] = true
		}
		hasSubnet[s.Node] = hasSubnet[s.Node] || !c.Cluster.DockerHas(s.Bridge) // a node claims another one beside that of Docker
	}

	mayHaveClaimed := func(n *schema.Node) bool { return !n.External && !hasSubnet[n.Meta.Name.Name] }
	a.hasAllSubnets = gossip.Joined || !slices.ContainsFunc(c.Nodes, mayHaveClaimed)
}

// allows reports whether an object may stay. It is false for those that admit packets of a former member.
func (a access) allows(o reconciler.Object) bool {
	if p, ok := o.(object.WireGuardPeer); ok && p.Grants() {
		return a.keys[p.PublicKey]
	}
	if len(a.nodes) == 0 {
		return true
	}

	switch o := o.(type) {
	case object.WireGuardPeer:
		return a.keys[o.PublicKey] || a.keyless[o.Endpoint.Addr()]
	case object.TunnelPeer:
		return a.nodes[o.Node] != nil
	case object.Element:
		switch o.Set {
		case object.SetPeers:
			return a.addresses[o.Address]
		case object.SetPeerSubnets:
			isOfMember, isKnown := a.subnets[o.Prefix]
			return isOfMember || (!isKnown && !a.hasAllSubnets)
		}
	}
	return true
}

// deletions returns the operations that leave only allowed objects.
func (a access) deletions(observed reconciler.State) reconciler.Plan {
	var plan reconciler.Plan
	for g, o := range observed.Objects() {
		if !a.allows(o) {
			plan = append(plan, reconciler.Op{Verb: reconciler.Delete, Before: o, Group: g.Name, Cause: reconciler.CauseConfig})
		}
	}
	return plan
}

// lockOut deletes the objects of a target that admit former members, and verifies that they are gone. It returns their number.
//
// It calls current after it has read the target. A round may add a new member meanwhile, which older documents would lack.
func lockOut(ctx context.Context, t reconciler.Target, current func() access) (deleted int, err error) {
	observed, err := t.Observe(ctx)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errUnreadable, err)
	}

	a := current()
	plan := a.deletions(observed.State)
	if len(plan) == 0 {
		return 0, nil
	}

	refusal := t.Apply(ctx, plan, observed.State.Only(a.allows))
	if observed, err = t.Observe(ctx); err != nil {
		return 0, fmt.Errorf("%w: %w", errUnreadable, err)
	}

	left := a.deletions(observed.State)
	if len(left) == 0 {
		return len(plan), nil
	}
	if refusal == nil {
		refusal = errors.New("it is still there")
	}
	return 0, fmt.Errorf("cannot delete %s: %w", left[0].Before, refusal)
}
