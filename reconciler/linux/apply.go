package linux

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Apply implements reconciler.Target. An operation fails with a
// *reconciler.ConflictError if a foreign link, namespace or route has the name
// that it needs.
func (t *Target) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	if t.options.ReadOnly {
		return errReadOnly
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.desired = desired
	defer t.saveContainerLinks()
	return errors.Join(t.applyPlan(ctx, plan), t.pruneSysctls(desired), t.pruneFiles(desired))
}

// Delete deletes objects outside of a round, the last one first. Missing ones are no error.
func (t *Target) Delete(ctx context.Context, objects []reconciler.Object) error {
	if len(objects) == 0 {
		return nil
	}
	if t.options.ReadOnly {
		return errReadOnly
	}

	var plan reconciler.Plan
	for _, o := range slices.Backward(objects) {
		plan = append(plan, reconciler.Op{Verb: reconciler.Delete, Before: o})
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return t.applyPlan(ctx, plan)
}

// applyPlan applies a plan. It discards the observations of the namespaces that
// the plan changes. The caller holds t.mu.
func (t *Target) applyPlan(ctx context.Context, plan reconciler.Plan) error {
	if _, err := t.findPods(); err != nil {
		return err
	}
	if err := t.recordFiles(plan); err != nil {
		return err
	}
	t.hostObjects, t.host.foreign = nil, nil
	t.host.foundLink = kernelLink{}
	for _, p := range t.pods {
		p.conn.foreign = nil
	}
	return reconciler.Each(ctx, plan, func(_ context.Context, op reconciler.Op) error {
		if p := t.pods[podOf(op.Object())]; p != nil {
			p.group = nil
			p.operations++
			if t.isContainer(p) {
				return t.applyInContainer(p, op)
			}
		}
		return t.applyOp(op)
	})
}

// applyOp carries out one operation.
func (t *Target) applyOp(op reconciler.Op) error {
	if kind := op.Object().Kind(); kind == reconciler.KindLink || kind == reconciler.KindNamespace {
		t.host.foundLink = kernelLink{}
	}

	remove := op.Verb == reconciler.Delete
	switch o := op.Object().(type) {
	case object.Namespace:
		if remove {
			return t.removePod(o.Name)
		}
		return t.addNamespace(o.Name)
	case object.Link:
		if remove {
			return t.deleteManagedLink(o)
		}
		return t.setLink(o)
	case object.Sysctl:
		if remove {
			return t.removeSysctl(object.Sysctl{Netns: o.Netns, Name: o.Name})
		}
		t.noteNewSysctl(o, op.Cause)
		return t.setSysctl(o)
	case object.Address:
		return t.applyAddress(o, remove)
	case object.Neighbour:
		return t.applyNeighbour(o, remove)
	case object.FDBEntry:
		return t.applyFDBEntry(o, remove)
	case object.Route:
		return t.applyRoute(op, o)
	case object.ProxyNeighbour:
		return t.applyProxyNeighbour(o, remove)
	case object.File:
		return t.applyFile(o, remove)
	case object.Hairpin:
		return t.applyHairpin(o, remove)
	}
	return fmt.Errorf("objects of type %T are not of this target", op.Object())
}

// removePod removes a namespace and the records of the settings inside it.
func (t *Target) removePod(name string) error {
	if err := t.deleteNamespace(name); err != nil {
		return err
	}
	return t.records.removeSysctls(func(r sysctlRecord) bool { return r.Netns == name })
}

func (t *Target) applyAddress(a object.Address, remove bool) error {
	c, existing, err := t.findLink(a.Netns, a.Link)
	switch {
	case remove && errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !t.isManagedLink(existing):
		return &reconciler.ConflictError{Conflict: linkConflict(a.Netns, existing)}
	case remove:
		return c.deleteAddress(existing.index, a.Prefix)
	}
	return c.addAddress(existing.index, a.Prefix)
}

func (t *Target) applyRoute(op reconciler.Op, r object.Route) error {
	c, existing, err := t.findLink(r.Netns, r.Link)
	switch {
	case op.Verb == reconciler.Delete && errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case op.Verb == reconciler.Delete:
		return c.deleteRoute(existing.index, r)
	}

	c.deleteNetworkBroadcasts(existing.index, r)
	if op.Verb == reconciler.Change {
		return c.replaceRoute(existing.index, r)
	}
	return c.addRoute(existing.index, r)
}

// findLink looks up a link; without a name, only its namespace. The error is
// os.ErrNotExist if one of them is missing.
func (t *Target) findLink(netns, name string) (*conn, kernelLink, error) {
	c, err := t.connectionTo(netns)
	if err != nil || name == "" {
		return c, kernelLink{}, err
	}

	// The routes and entries of all peers have one link. Looking it up for each would double the requests to the kernel.
	if netns == "" && name == c.foundLink.name {
		return c, c.foundLink, nil
	}

	existing, ok, err := c.link(name)
	if err == nil && !ok {
		err = fmt.Errorf("link %s is missing: %w", name, os.ErrNotExist)
	}
	if err == nil && netns == "" {
		c.foundLink = existing
	}
	return c, existing, err
}
