package membership

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/record"
)

// conflict is a second node with the name of another one.
type conflict struct {
	gossip.Conflict
	meta        record.Metadata // of the second node
	sameID      bool
	certain     bool      // it is not the same node at an earlier time
	first, last time.Time // when it was reported
}

// conflicts holds the second nodes by name.
type conflicts map[string]conflict

const (
	// conflictTimeout is how long a conflict lasts after it was last reported.
	// memberlist reports it again with each push/pull of the two nodes.
	conflictTimeout = 2 * time.Minute
	// moveTimeout is how long a node that was restarted or moved to another address
	// may conflict with itself, until the others know.
	moveTimeout = 15 * time.Second
)

// add stores a conflict.
func (c conflicts) add(next conflict, now time.Time) {
	before := c[next.Name]
	isNew := now.Sub(before.last) > conflictTimeout
	next.first, next.last = before.first, now
	next.certain = next.certain || before.certain && !isNew
	if isNew {
		next.first = now
	}
	c[next.Name] = next
}

// has reports whether two nodes have the name.
func (c conflicts) has(name string, now time.Time) bool {
	e, found := c[name]
	return found && now.Sub(e.last) <= conflictTimeout && (e.certain || e.last.Sub(e.first) >= moveTimeout)
}

// namesakes finds hosts that share a name or an ID, and decides whether this node must be silent because of one.
type namesakes struct {
	opts     *Options
	settings *Settings
	self     *self
	peers    *peerTable

	conflicts conflicts
}

func (n *namesakes) onConflict(e gossip.Conflict) {
	meta, err := record.DecodeMetadata(e.Meta)
	if err != nil || e.Name == n.self.Node && meta.Boot == n.self.boot {
		return // in the second case it is this node, at its former address
	}
	id := n.self.ID
	if e.Name != n.self.Node {
		id = ""
		m := n.peers.members.byName[e.Name]
		if m != nil && m.meta.Boot == meta.Boot {
			return // one daemon that changes its address, perhaps back and forth on probation
		}
		if m != nil {
			id = m.meta.ID
		}
	}
	n.addConflict(conflict{Conflict: e, meta: meta, sameID: id == meta.ID, certain: id != meta.ID && e.Address != e.Other})
}

func (n *namesakes) addConflict(e conflict) {
	now := n.opts.Now()
	known := n.conflicts.has(e.Name, now)
	n.conflicts.add(e, now)
	if !known && n.conflicts.has(e.Name, now) {
		n.opts.Log.Warn("two nodes have the same name", "node", e.Name, "address", e.Address.String(), "other", e.Other.String())
	}
}

// endConflictsAt forgets the conflicts of a host that has joined under a new name.
func (n *namesakes) endConflictsAt(newName string, address netip.AddrPort) {
	for name, e := range n.conflicts {
		if name == newName || e.Address == e.Other || (address != e.Address && address != e.Other) {
			continue
		}

		delete(n.conflicts, name)
		if name == n.self.Node {
			n.self.stale = nil // the later records were those of that host
		}
	}
}

// conflictWitnesses returns the peers to dial while it is not certain whether another
// installation with this node's name still runs. If both announce one address, one of
// them receives no gossip. They then contradict each other only at a push/pull, which
// memberlist starts every 30 s or less often, and peers can miss each contradiction.
func (n *namesakes) conflictWitnesses(now time.Time) []netip.AddrPort {
	e, found := n.conflicts[n.self.Node]
	if !found || e.sameID || n.conflicts.has(n.self.Node, now) || now.Sub(e.last) > moveTimeout {
		return nil
	}

	var out []netip.AddrPort
	alive, _ := n.peers.alive()
	for _, name := range alive[:min(len(alive), maxRequests)] {
		out = append(out, n.peers.members.byName[name].address)
	}
	return out
}

// isTwin reports whether an alive message of a member comes from a second machine
// with its name and address. The two contradict each other's messages, so the
// random number of a former start comes back again and again.
//
// It can also come back after a restart, until the member has refuted what others
// remember of it. So one return proves nothing, and a clone needs moveTimeout.
func (n *namesakes) isTwin(name string, address netip.AddrPort, meta record.Metadata) bool {
	m := n.peers.members.byName[name]
	if m == nil || !m.alive || m.address != address || m.meta.Boot == meta.Boot {
		return false
	}
	if m.formerBoot == meta.Boot {
		twin := m.meta
		if meta.Birth > twin.Birth {
			twin = meta
		}

		isRepeated := n.opts.Now().Sub(n.conflicts[name].last) <= conflictTimeout
		certain := isRepeated && meta.ID != m.meta.ID
		n.addConflict(conflict{Conflict: gossip.Conflict{Name: name, Address: address, Other: address}, meta: twin, certain: certain})
	}
	// The one that was installed first keeps the name.
	return n.conflicts.has(name, n.opts.Now()) && n.conflicts[name].meta.Boot == meta.Boot
}

// findClone says where another machine uses this node's ID; "" if nowhere.
func (n *namesakes) findClone(now time.Time) string {
	for name, m := range n.peers.members.byName {
		if m.alive && m.meta.ID == n.self.ID && m.meta.Boot != n.self.boot {
			return fmt.Sprintf("%s at %s", name, m.address.Addr())
		}
	}
	if e := n.conflicts[n.self.Node]; e.sameID && n.conflicts.has(n.self.Node, now) {
		return e.Other.Addr().String()
	}
	if stale := n.self.stale; len(stale) == staleLimit && now.Sub(stale[0]) <= staleWindow {
		return "another machine"
	}
	return ""
}

// mustNotPublish reports whether this node is a clone, or an older node with its
// name is alive. Any member can make it look so, so with node keys only the key decides.
func (n *namesakes) mustNotPublish(now time.Time) bool {
	if n.settings.NodeKeys {
		return false
	}
	return n.findClone(now) != "" || n.conflicts.has(n.self.Node, now) && n.conflicts[n.self.Node].meta.Birth < n.self.Birth
}
