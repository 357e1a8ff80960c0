package nft

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Apply implements reconciler.Target. It commits a plan in one or a few
// transactions; see split. If another program changed the tables in the
// meantime, Apply reads them and tries the remaining operations once more.
func (t *Target) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(plan) == 0 {
		return nil
	}
	if err := errors.Join(ruleset.Check(plan), t.checkTables(plan)); err != nil {
		return err
	}
	changes := plan
	isTable := func(op reconciler.Op) bool { return op.Object().Kind() == reconciler.KindTable }
	if slices.ContainsFunc(plan, isTable) && t.desired.Len() > 0 {
		// The plan does not list what a recreated table contained.
		changes = slices.Concat(plan, reconciler.Diff(t.desired, desired))
	}
	t.desired = desired
	t.protection.notePlan(plan, desired)
	defer t.updateProtection()

	err := t.applyPlan(plan, desired)
	if isRetryable(err) {
		t.log.Debug("nftables: trying again", "error", err)
		err = t.retry(ctx, plan, desired)
	}
	// A part of a failed plan may have been committed.
	t.addFreedIDs(changes)
	t.purger.schedule(ctx, changes, desired)
	if err != nil {
		t.monitor.markAllChanged()
		return err
	}
	if err := t.deleteFreedAffinity(); err != nil {
		t.log.Warn("cannot delete affinity entries of removed endpoints", "error", err)
	}
	return t.processEvents()
}

// applyPlan commits a plan and updates seen.
func (t *Target) applyPlan(plan reconciler.Plan, desired reconciler.State) error {
	expected := t.withoutConflicts(desired)
	difference := reconciler.Diff(t.seen, expected)
	if err := t.commit(plan); err != nil {
		return err
	}
	if len(difference) != len(plan) {
		var known bool
		if expected, known = afterPart(expected, difference, plan); !known {
			t.monitor.markAllChanged()
			return nil
		}
	}
	t.seen = expected
	return t.recordTables(plan)
}

// afterPart returns the content of the tables after a plan that is only a part of the difference
// to desired. That saves reading them in every round while one element fails. The content is
// not known if tables or ranges are involved, which replace more than the plan lists.
func afterPart(desired reconciler.State, difference, plan reconciler.Plan) (_ reconciler.State, known bool) {
	planned := map[reconciler.Op]bool{}
	for _, op := range plan {
		if e, ok := op.After.(object.Element); ok && ruleset.IsRange(e) || op.Object().Kind() == reconciler.KindTable {
			return desired, false
		}
		planned[reconciler.Op{Before: op.Before, After: op.After}] = true
	}

	old := &reconciler.Group{Name: groupName}
	missing, incomplete := map[reconciler.Object]bool{}, map[*reconciler.Group]bool{}
	for _, op := range difference {
		if change := (reconciler.Op{Before: op.Before, After: op.After}); planned[change] {
			delete(planned, change)
			continue
		}
		if op.Before != nil {
			old.Objects = append(old.Objects, op.Before)
		}
		if op.After != nil {
			missing[op.After] = true
			incomplete[desired.Group(op.Group)] = true
		}
	}

	for g := range incomplete {
		old.Objects = append(old.Objects, slices.DeleteFunc(slices.Clone(g.Objects), func(o reconciler.Object) bool { return missing[o] })...)
	}
	return desired.Replace(slices.Collect(maps.Keys(incomplete)), []*reconciler.Group{old}), len(planned) == 0
}

// withoutConflicts returns desired without the tables that another program
// owns.
func (t *Target) withoutConflicts(desired reconciler.State) reconciler.State {
	if len(t.foreign) == 0 {
		return desired
	}
	return desired.Only(func(o reconciler.Object) bool { return !t.foreign[object.TableFamily(o)] })
}

// checkTables returns an error for operations on another program's table, or on
// a damaged table that the plan does not recreate.
func (t *Target) checkTables(plan reconciler.Plan) error {
	damaged := map[schema.Family]object.Table{}
	for f, table := range t.tables {
		if table != object.NewTable(f) {
			damaged[f] = table
		}
	}
	for _, op := range plan {
		if table, ok := op.Before.(object.Table); ok {
			delete(damaged, table.Family)
		}
	}
	for _, op := range plan {
		f := object.TableFamily(op.Object())
		if t.foreign[f] {
			return &reconciler.OpError{Op: op, Err: &reconciler.ConflictError{Conflict: conflict(f)}}
		}
		if table, ok := damaged[f]; ok {
			return &reconciler.OpError{Op: op, Err: fmt.Errorf("%s must be recreated first", table)}
		}
	}
	return nil
}

// recordTables records the tables that an applied plan created or deleted.
func (t *Target) recordTables(plan reconciler.Plan) error {
	var created []schema.Family
	for _, op := range plan {
		if table, ok := op.Before.(object.Table); ok {
			delete(t.tables, table.Family)
			delete(t.handles, table.Family)
		}
		if table, ok := op.After.(object.Table); ok {
			t.tables[table.Family] = table
			created = append(created, table.Family)
		}
	}
	if len(created) == 0 {
		return nil
	}
	return withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		for _, f := range created {
			r := &reader{conn: conn, family: f}
			if err := r.readTable(); err != nil {
				return err
			}
			t.handles[f] = r.content.handle
		}
		return nil
	})
}

// commit sends the transactions of a plan.
func (t *Target) commit(plan reconciler.Plan) error {
	steps := split(plan, t.seen)
	for i, x := range steps {
		if err := t.send(x); err != nil {
			return fmt.Errorf("nftables transaction %d of %d: %w", i+1, len(steps), err)
		}
	}
	return nil
}

// send commits one transaction. After an error it closes the socket, in which answers may be left.
func (t *Target) send(x *transaction) error {
	if err := t.connect(); err != nil {
		return err
	}
	if t.protection.isWanted() {
		x.flags = protectedFlags
	}

	err := x.send(t.conn)
	if err == nil {
		err = t.conn.Flush()
	}
	if err != nil {
		return errors.Join(err, t.reconnect())
	}

	t.protection.noteCommit(x)
	return nil
}

// isRetryable reports whether an error may mean that the tables have changed
// since the plan was made, or that their content is unknown.
func isRetryable(err error) bool {
	for _, e := range []error{unix.ENOENT, unix.EEXIST, unix.EBUSY, unix.ENOBUFS, unix.ERESTART, unix.EAGAIN} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// retry reads the tables and applies the remaining operations of a plan.
func (t *Target) retry(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	t.monitor.markAllChanged()
	if err := t.observe(ctx); err != nil {
		return err
	}
	requested := make(map[reconciler.Key]bool, len(plan))
	for _, op := range plan {
		requested[op.Object().Key()] = true
	}
	var remaining reconciler.Plan
	for _, op := range reconciler.Diff(t.seen, desired) {
		if requested[op.Object().Key()] {
			remaining = append(remaining, op)
		}
	}
	if err := t.checkTables(remaining); err != nil {
		return err
	}
	return t.applyPlan(remaining, desired)
}
