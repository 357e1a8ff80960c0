package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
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

func (c *core) onConflict(e gossip.Conflict) {
	meta, err := record.DecodeMetadata(e.Meta)
	if err != nil || e.Name == c.self.Node && meta.Boot == c.self.boot {
		return // in the second case it is this node, at its former address
	}
	id := c.self.ID
	if e.Name != c.self.Node {
		id = ""
		m := c.members.byName[e.Name]
		if m != nil && m.meta.Boot == meta.Boot {
			return // one daemon that changes its address, perhaps back and forth on probation
		}
		if m != nil {
			id = m.meta.ID
		}
	}
	c.addConflict(conflict{Conflict: e, meta: meta, sameID: id == meta.ID, certain: id != meta.ID && e.Address != e.Other})
}

func (c *core) addConflict(e conflict) {
	now := c.now()
	known := c.conflicts.has(e.Name, now)
	c.conflicts.add(e, now)
	if !known && c.conflicts.has(e.Name, now) {
		c.opts.Log.Warn("two nodes have the same name", "node", e.Name, "address", e.Address.String(), "other", e.Other.String())
	}
}

// endConflictsAt forgets the conflicts of a host that has joined under a new name.
func (c *core) endConflictsAt(newName string, address netip.AddrPort) {
	for name, e := range c.conflicts {
		if name == newName || e.Address == e.Other || (address != e.Address && address != e.Other) {
			continue
		}

		delete(c.conflicts, name)
		if name == c.self.Node {
			c.self.stale = nil // the later records were those of that host
		}
	}
}

// conflictWitnesses returns the peers to dial while it is not certain whether another
// installation with this node's name still runs. If both announce one address, one of
// them receives no gossip. They then contradict each other only at a push/pull, which
// memberlist starts every 30 s or less often, and peers can miss each contradiction.
func (c *core) conflictWitnesses(now time.Time) []netip.AddrPort {
	e, found := c.conflicts[c.self.Node]
	if !found || e.sameID || c.conflicts.has(c.self.Node, now) || now.Sub(e.last) > moveTimeout {
		return nil
	}

	var out []netip.AddrPort
	alive, _ := c.members.alive(c.roster)
	for _, name := range alive[:min(len(alive), maxRequests)] {
		out = append(out, c.members.byName[name].address)
	}
	return out
}

// isTwin reports whether an alive message of a member comes from a second machine
// with its name and address. The two contradict each other's messages, so the
// random number of a former start comes back again and again.
//
// It can also come back after a restart, until the member has refuted what others
// remember of it. So one return proves nothing, and a clone needs moveTimeout.
func (c *core) isTwin(name string, address netip.AddrPort, meta record.Metadata) bool {
	m := c.members.byName[name]
	if m == nil || !m.alive || m.address != address || m.meta.Boot == meta.Boot {
		return false
	}
	if m.formerBoot == meta.Boot {
		twin := m.meta
		if meta.Birth > twin.Birth {
			twin = meta
		}

		isRepeated := c.now().Sub(c.conflicts[name].last) <= conflictTimeout
		certain := isRepeated && meta.ID != m.meta.ID
		c.addConflict(conflict{Conflict: gossip.Conflict{Name: name, Address: address, Other: address}, meta: twin, certain: certain})
	}
	// The one that was installed first keeps the name.
	return c.conflicts.has(name, c.now()) && c.conflicts[name].meta.Boot == meta.Boot
}

// If peers have a later record of this node staleLimit times within staleWindow,
// another machine uses its ID.
const (
	staleWindow = time.Minute
	staleLimit  = 3
)

// checkGeneration starts a new generation if a peer has a later record of this
// node than the node has published. Then the state directory was restored from
// a backup, or the node has a clone. boot is "" if it is not known.
func (c *core) checkGeneration(known ledger.State, boot string, now time.Time) {
	s := &c.self
	isOwn := known.Version <= s.record.Version && (boot == s.boot || boot == "")
	if known.Generation < s.Generation || known.Generation == s.Generation && isOwn {
		return
	}
	s.stale = slices.DeleteFunc(s.stale, func(t time.Time) bool { return now.Sub(t) > staleWindow })
	if len(s.stale) < staleLimit {
		s.stale = append(s.stale, now)
		c.nextGeneration(known.Generation)
	}
}

// findClone says where another machine uses this node's ID; "" if nowhere.
func (c *core) findClone(now time.Time) string {
	for name, m := range c.members.byName {
		if m.alive && m.meta.ID == c.self.ID && m.meta.Boot != c.self.boot {
			return fmt.Sprintf("%s at %s", name, m.address.Addr())
		}
	}
	if e := c.conflicts[c.self.Node]; e.sameID && c.conflicts.has(c.self.Node, now) {
		return e.Other.Addr().String()
	}
	if stale := c.self.stale; len(stale) == staleLimit && now.Sub(stale[0]) <= staleWindow {
		return "another machine"
	}
	return ""
}

// mustNotPublish reports whether this node is a clone, or an older node with its
// name is alive. Any member can make it look so, so with node keys only the key decides.
func (c *core) mustNotPublish(now time.Time) bool {
	if c.settings.NodeKeys {
		return false
	}
	return c.findClone(now) != "" || c.conflicts.has(c.self.Node, now) && c.conflicts[c.self.Node].meta.Birth < c.self.Birth
}
