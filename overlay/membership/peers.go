package membership

import (
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// peerTable knows the nodes of the cluster: which belong to it, which are alive, what they have published, and where to dial them.
// It sends nothing.
type peerTable struct {
	opts      *Options
	settings  *Settings
	self      *self
	ledger    *ledger.Ledger // only read
	conflicts conflicts      // only read

	roster  roster
	members members
	joining joining
	records *record.Set // of all nodes, including this one
}

// restore fills the table with what an earlier run has saved.
func (t *peerTable) restore(f ledgerFile) {
	t.roster = roster{names: f.Roster, removed: map[string]bool{}}
	for _, name := range f.Removed {
		t.roster.removed[name] = true
	}

	t.members = newMembers(t.opts.Timing, f.Failed)
	t.joining = joining{timing: t.opts.Timing, started: t.opts.Now(), hadPeers: f.Peers, dialed: map[netip.AddrPort]bool{}}

	t.records = record.NewSet()
	for _, r := range f.Records {
		if r.Check() == nil {
			t.records.Put(r)
		}
	}
}

// names returns the names of the other nodes of the cluster.
func (t *peerTable) names() map[string]bool {
	names := make(map[string]bool, len(t.settings.Roster))
	for _, n := range t.settings.Roster {
		names[n.Name] = true
	}
	if len(names) == 0 {
		for r := range t.records.All() {
			if t.members.isAlive(r.Node) || t.ledger.Tombstone(r.Node) < r.Latest() {
				names[r.Node] = true
			}
		}
		for name, m := range t.members.byName {
			if m.alive {
				names[name] = true
			}
		}
	}
	delete(names, t.self.Node)
	return names
}

// alive lists the alive members of the roster, sorted by name, and when the
// first of them came up.
func (t *peerTable) alive() (names []string, since time.Time) {
	for name, known := range t.members.byName {
		if !known.alive || !t.roster.includes(name) {
			continue
		}
		names = append(names, name)
		if since.IsZero() || known.since.Before(since) {
			since = known.since
		}
	}
	slices.Sort(names)
	return names, since
}

// recordOf returns the current record of a node: that of the installation that
// is alive, or else of the latest one. It returns the zero value if there is
// none.
func (t *peerTable) recordOf(name string) record.Record {
	var latest record.Record
	for _, r := range t.records.OfNode(name) {
		if m := t.members.byName[name]; m != nil && m.alive && m.meta.ID == r.ID {
			return r
		}
		if latest.ID == "" || r.Birth > latest.Birth {
			latest = r
		}
	}
	return latest
}

// recordVersions returns the versions of the records of peers.
func (t *peerTable) recordVersions(peers []peerlist.Peer) []recordVersion {
	out := make([]recordVersion, len(peers))
	for i := range peers {
		r := t.recordOf(peers[i].Name)
		out[i] = recordVersion{r.State, r.Boot, r.Stamp, r.Partial}
	}
	return out
}

func (t *peerTable) state(name string, now time.Time) (state record.Liveness, stopping bool) {
	if t.roster.nodes[name].External {
		return record.Alive, false
	}
	if m := t.members.byName[name]; m != nil && !m.alive && m.address.IsValid() && m.address == t.self.network.Address {
		return record.Failed, false // a former name of this host
	}
	return t.members.state(name, t.recordOf(name), !t.joining.done || t.joining.isEarly(now), now)
}

// hasOtherClock reports whether the clock of a member is more than a day ahead of
// this node's, or behind it. In the second case its latest record looks old,
// although each node renews its record.
func (t *peerTable) hasOtherClock(name string, now time.Time) bool {
	m := t.members.byName[name]
	if m == nil || !m.alive {
		return false
	}
	r := t.recordOf(name)
	isBehind := r.Boot == m.meta.Boot && ledger.StampOf(now.Add(-refreshEvery)).TooFarAhead(r.Stamp.Time())
	return isBehind || now.Sub(m.ahead) <= refusedTimeout
}

// expectMember gives memberlist some time to find a node that has just started. In a large cluster its record
// often comes first, and all nodes would tell all others that it has failed.
func (t *peerTable) expectMember(r record.Record) {
	entries, _ := t.ledger.Len()
	_, isExpected := t.members.expected[r.Node]
	if entries <= smallCluster || isExpected || t.members.byName[r.Node] != nil {
		return
	}

	now, patience := t.opts.Now(), t.opts.Timing.GiveUp+3*lag.Allowance()
	if now.Sub(r.Stamp.Time()).Abs() < 3*patience {
		t.members.expected[r.Node] = now.Add(patience)
	}
}

// setExchanged records that this node has all records of a peer.
func (t *peerTable) setExchanged(peer string, now time.Time) {
	if t.joining.setExchanged(now) {
		t.opts.Log.Info("gossip joined", "through", peer)
	}
}

// mayStartAlone reports whether this node may claim a subnet before it has met
// a peer.
func (t *peerTable) mayStartAlone() bool {
	return t.roster.onlyHas(t.self.Node) || t.opts.Bootstrap && !t.joining.hadPeers
}

// stopped lists the addresses of the members that memberlist has lost since they said that they would stop.
func (t *peerTable) stopped() (out []netip.AddrPort) {
	for name, m := range t.members.byName {
		if !m.alive && t.recordOf(name).Stopping != 0 {
			out = append(out, m.address)
		}
	}
	return out
}

// absent lists the addresses at which absent nodes may be reached: those of the
// roster, or of the known records if there is none.
func (t *peerTable) absent() []netip.AddrPort {
	found, alive := map[netip.AddrPort]bool{}, make(map[netip.AddrPort]bool, len(t.members.byName))
	port := t.opts.Address.Port()
	if t.self.network.Address.IsValid() {
		port = t.self.network.Address.Port()
	}
	for _, m := range t.members.byName {
		if m.alive && m.unconfirmed.IsZero() {
			alive[m.address] = true
		}
	}
	for name := range t.names() {
		m, node := t.members.byName[name], t.roster.nodes[name]
		if m != nil && m.alive && m.unconfirmed.IsZero() || node.External {
			continue
		}
		if node.Tunnelled {
			found[node.Gossip] = true
			continue
		}

		r := t.recordOf(name)
		found[r.Gossip] = true
		if own := t.self.network.Address.Addr(); len(t.roster.nodes) == 0 && own.IsValid() && own.Is4() != r.Gossip.Addr().Is4() {
			for _, a := range r.Underlay { // gossip has moved to the other family with spec.overlay.underlayFamily
				found[netip.AddrPortFrom(a, port)] = true
			}
		}
		if m != nil {
			found[m.address] = true
		}
		if node.Gossip.IsValid() {
			found[node.Gossip] = true
		} else {
			for _, a := range node.Addresses {
				found[netip.AddrPortFrom(a, port)] = true
			}
		}
		found[t.conflicts[name].Other] = true
	}
	for _, address := range t.opts.Join {
		if !alive[address] {
			found[address] = true
		}
	}
	var out []netip.AddrPort
	for address := range found {
		if address.IsValid() && address != t.self.network.Address {
			out = append(out, address)
		}
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return out
}
