package mesh

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// A peer must miss solicitations for a minute. That outlasts both the detection of a failure and the start of a switch port.
const (
	solicitInterval = 5 * time.Second
	maxMisses       = 12
)

// Twins finds sites that have the network of a pool, and no router to tell them apart. It uses ARP and NDP, because the
// path of a tunnel is no evidence: servers that share a private network may call each other at their public addresses.
//
// It only reports, and moves no address, because a broken switch looks the same.
type Twins struct {
	// Solicit asks for an address on a link, and reports whether an answer is still missing.
	Solicit   func(link string, a netip.Addr) (isMissing bool, _ error)
	LastRound func() round.Snapshot

	mu sync.Mutex
	// misses counts the solicitations of each pair. It is 0 for a peer that has answered, which is not asked again.
	misses map[linkPair]int
}

// linkPair is this node and a live peer, which should be neighbours on the link of a pool.
type linkPair struct {
	peer, link  string
	own, theirs netip.Addr
	// unbound is a load-balancer address of the pool that has no zones.
	unbound netip.Addr
	pool    schema.AddrRange
}

// PoolAddresses returns record.Info.PoolAddresses.
func PoolAddresses(in round.Inputs) []netip.Addr {
	var out []netip.Addr
	for _, pool := range in.Revision.Config.Cluster.LoadBalancerCIDRs {
		if _, own := poolAddress(in, pool); own.IsValid() && !slices.Contains(out, own.Addr()) {
			out = append(out, own.Addr())
		}
	}
	return out
}

// poolAddress returns the address and prefix length of this host in the network of a private pool.
// It returns zero values if a router identifies the site, or the link is broken.
func poolAddress(in round.Inputs, pool schema.AddrRange) (link string, own netip.Prefix) {
	l, isBroken := in.BrokenLinkTo(pool.First)
	if isBroken || !slices.Contains(in.Routers, noRouter) || !schema.IsBehindNAT(pool.First) {
		return "", netip.Prefix{}
	}

	for _, network := range l.Networks {
		if i := slices.IndexFunc(l.Addresses, network.Contains); i >= 0 && network.Contains(pool.First) {
			return l.Name, netip.PrefixFrom(l.Addresses[i], network.Bits())
		}
	}
	return "", netip.Prefix{}
}

// linkPairs returns the pairs of all pools that have an address without zones.
func linkPairs(snap round.Snapshot) []linkPair {
	if snap.Inputs.Revision == nil || !snap.Inputs.Members.Joined {
		return nil
	}

	var out []linkPair
	for _, pool := range snap.Inputs.Revision.Config.Cluster.LoadBalancerCIDRs {
		link, own := poolAddress(snap.Inputs, pool)
		unbound := firstUnbound(snap, pool)
		if !own.IsValid() || !unbound.IsValid() {
			continue
		}

		for _, p := range snap.Inputs.Members.Peers {
			i := slices.IndexFunc(p.PoolAddresses, own.Contains)
			if i >= 0 && p.State == record.Alive && !p.Stopping && !p.Leaving {
				out = append(out, linkPair{p.Name, link, own.Addr(), p.PoolAddresses[i], unbound, pool})
			}
		}
	}
	return out
}

// firstUnbound returns a load-balancer address of a pool that has no zones, or the zero value.
func firstUnbound(snap round.Snapshot, pool schema.AddrRange) netip.Addr {
	for _, b := range snap.Result.Outside.LoadBalancerAddresses {
		if pool.Contains(b.Address) && snap.Inputs.Revision.Config.Cluster.ZonesOf(b.Address) == nil {
			return b.Address
		}
	}
	return netip.Addr{}
}

// Run solicits peers until ctx ends.
func (t *Twins) Run(ctx context.Context) error {
	for ticks := time.Tick(solicitInterval); wake.Wait(ctx, ticks); {
		t.step(t.LastRound())
	}
	return nil
}

func (t *Twins) step(snap round.Snapshot) {
	t.mu.Lock()
	defer t.mu.Unlock()

	before := t.misses
	t.misses = map[linkPair]int{}

	for _, pair := range linkPairs(snap) {
		misses, isKnown := before[pair]
		isMissing := !isKnown || misses > 0

		var err error
		if isMissing && pair.own != pair.theirs {
			isMissing, err = t.Solicit(pair.link, pair.theirs)
		}

		switch {
		case err != nil: // no evidence, so the next step asks again
			t.misses[pair] = max(misses, 1)
		case isMissing:
			t.misses[pair] = misses + 1
		default:
			t.misses[pair] = 0
		}
	}
}

// Problems reports each pool whose link lacks a peer, unless the routers of other nodes have already shown several sites.
func (t *Twins) Problems(snap round.Snapshot) []record.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()

	var out []record.Problem
	for _, pair := range linkPairs(snap) {
		if t.misses[pair] <= maxMisses {
			continue
		}

		p := pair.problem(snap.Inputs)
		isSame := func(o record.Problem) bool { return o.Code == p.Code && o.Subject == p.Subject }
		if !slices.ContainsFunc(out, isSame) && !slices.ContainsFunc(snap.Result.Problems, isSame) {
			out = append(out, p)
		}
	}
	return out
}

func (p linkPair) problem(in round.Inputs) record.Problem {
	evidence := fmt.Sprintf("its address %s does not answer on %s of %s", p.theirs, p.link, in.Node)
	if p.own == p.theirs {
		evidence = fmt.Sprintf("its address %s is also that of %s", p.theirs, in.Node)
	}

	unbound := p.pool.String()
	if len(in.Revision.Config.Cluster.LoadBalancerZones) > 0 { // ranges must not overlap
		unbound = p.unbound.String()
	}

	return record.Problem{
		Code: "load-balancer-site-ambiguous", Subject: "range " + p.pool.String(),
		What: fmt.Sprintf("the load-balancer addresses %s may be announced at the wrong site: %s has that network, but %s",
			p.pool, p.peer, evidence),
		Remedy: fmt.Sprintf("name their site in spec.loadBalancerZones of the Cluster, such as [{range: %q, zones: [home]}], "+
			"and give only the Nodes of that site the label %s: home; if both nodes are at one site, repair that network",
			unbound, schema.ZoneLabel),
	}
}
