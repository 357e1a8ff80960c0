package nft

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// protectedFlags keep all other sockets from changing or flushing a table while its own is open. The table
// stays when that socket closes, and the next one can adopt it. They need Linux 6.9.
const protectedFlags = nftables.TableFlagOwner | nftables.TableFlagPersist

// protection says whether the tables should have protectedFlags, and which have them. Target.mu guards it.
type protection struct {
	isAllowed   bool
	isNeeded    atomic.Bool // the tables check policies; read without the lock
	isSupported func() bool
	isStale     bool // tables were read since the last update
	// persistent has the tables that a socket can adopt, and owned those that the current socket owns.
	persistent, owned map[schema.Family]bool
}

func (p *protection) isWanted() bool { return p.isAllowed && p.isNeeded.Load() && p.isSupported() }

// supportsProtection reports whether the kernel of a network namespace (0: the current one) has protectedFlags. It
// creates a table twice in one transaction, which fails in any case and changes nothing.
func supportsProtection(netns int) bool {
	c, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(netns))
	if err != nil {
		return false
	}
	defer c.CloseLasting()

	table := &nftables.Table{Name: object.TableName + "-probe", Family: nftables.TableFamilyIPv4, Flags: protectedFlags}
	c.CreateTable(table)
	c.CreateTable(table)
	return errors.Is(c.Flush(), unix.EEXIST) // Flush returns the first error
}

// AllowProtection says whether the target may own its tables while they check policies. A new target may not.
func (t *Target) AllowProtection(isAllowed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.protection.isAllowed = isAllowed
	t.updateProtection()
}

// NeedsProtection reports whether the tables check policies, and the kernel can protect them. It does not wait for commits.
func (t *Target) NeedsProtection() bool {
	return t.protection.isNeeded.Load() && t.protection.isSupported()
}

// checksPolicies is true in the mode audit, too. A copy at the switch to enforce would reset the counters of denials.
func checksPolicies(o reconciler.Object) bool {
	c, ok := o.(object.Chain)
	return ok && c.Method.IsPolicy()
}

// notePolicies records whether a state checks policies.
func (p *protection) notePolicies(s reconciler.State) {
	for _, o := range s.Objects() {
		if checksPolicies(o) {
			p.isNeeded.Store(true)
			return
		}
	}
	p.isNeeded.Store(false)
}

// notePlan is notePolicies for the result of a plan. It skips the many plans that cannot change the answer.
func (p *protection) notePlan(plan reconciler.Plan, desired reconciler.State) {
	matters := func(op reconciler.Op) bool {
		return op.Object().Kind() == reconciler.KindTable || checksPolicies(op.Object())
	}
	if slices.ContainsFunc(plan, matters) {
		p.notePolicies(desired)
	}
}

// noteRead records the flags of the tables that were read.
func (p *protection) noteRead(tables map[schema.Family]tableContent, seen reconciler.State) {
	for f, table := range tables {
		p.persistent[f] = table.flags&^nftables.TableFlagOwner == nftables.TableFlagPersist // adoption would wake a dormant table
	}

	p.notePolicies(seen)
	p.isStale = true
}

// noteCommit records the flags of the tables that a transaction has deleted or created.
func (p *protection) noteCommit(x *transaction) {
	for _, f := range x.drop {
		delete(p.persistent, f)
		delete(p.owned, f)
	}
	for _, f := range x.create {
		if x.flags == protectedFlags {
			p.persistent[f] = true
			p.owned[f] = true
		}
	}
}

// updateProtection takes or releases the tables. A failure only leaves them as they are on older kernels, so it fails no round.
func (t *Target) updateProtection() {
	t.protection.isStale = false

	var err error
	switch {
	case t.protection.isWanted():
		err = errors.Join(t.adoptTables(), t.copyPlainTables())
	case len(t.protection.owned) > 0:
		err = t.disconnect()
	}

	if err != nil {
		t.log.Warn("cannot protect the nftables tables from other programs", "error", err)
	}
}

// adoptTables makes the socket own the tables that an earlier one has left.
func (t *Target) adoptTables() error {
	for _, f := range slices.Sorted(maps.Keys(t.tables)) {
		if !t.protection.persistent[f] || t.protection.owned[f] {
			continue
		}
		if err := t.connect(); err != nil {
			return err
		}

		table := ruleset.KernelTable(f)
		table.Flags = protectedFlags
		t.conn.AddTable(table)
		// The marker is empty. This fails the transaction if the table was deleted meanwhile, so that it leaves no empty one.
		t.conn.FlushChain(&nftables.Chain{Table: table, Name: ruleset.MarkerName()})
		if err := t.conn.Flush(); err != nil {
			return errors.Join(fmt.Errorf("adopting table %s %s: %w", f.NFT(), object.TableName, err), t.disconnect())
		}
		t.protection.owned[f] = true
	}
	return nil
}

// copyPlainTables replaces each intact table that lacks the flag persist with a copy, because the kernel sets that flag only
// on new tables. A round could not do that: until gossip is joined, only the kernel knows the pods of other nodes.
func (t *Target) copyPlainTables() error {
	for _, f := range slices.Sorted(maps.Keys(t.tables)) {
		if t.protection.persistent[f] || t.tables[f] != object.NewTable(f) || slices.Contains(t.monitor.changed(), f) {
			continue
		}

		x, err := t.copyOf(f)
		if err == nil {
			err = t.send(x)
		}
		if err == nil {
			err = t.recordTables(reconciler.Plan{{Verb: reconciler.Add, After: object.NewTable(f)}})
		}
		if err != nil {
			return fmt.Errorf("copying table %s %s: %w", f.NFT(), object.TableName, err)
		}
	}
	return nil
}

// copyOf returns the transaction that recreates a table with its content. Clients keep their affinity; counters restart.
func (t *Target) copyOf(f schema.Family) (*transaction, error) {
	x := &transaction{drop: []schema.Family{f}, create: []schema.Family{f}}
	for _, o := range objectsOfFamily(t.seen, f) {
		x.addObject(o)
	}
	if f == schema.Bridge {
		return x, nil
	}

	entries, err := t.affinityEntries(f)
	for _, e := range entries {
		if e.expires > 0 {
			x.affinity = append(x.affinity, nftables.SetElement{Key: e.key, Timeout: e.expires})
		}
	}
	return x, err
}
