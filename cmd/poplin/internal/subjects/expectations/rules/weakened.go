package rules

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// compare finds the statements that no Expectation makes any more. They may move from one document to another.
func compare(c *consequence.Comparison) {
	before, after := c.Before.Config, c.After.Config
	name := func(e *schema.Expectation) schema.Name { return e.Meta.Name }

	var added, changed []string
	var w *world
	for was, now := range changes.Pairs(before.Expectations, after.Expectations, name) {
		if was == nil {
			added = append(added, now.Meta.Name.String())
			continue
		}
		if now != nil && changes.Same(was, now) {
			continue
		}

		if w == nil {
			w = newWorld(after, nil)
		}

		successors := w.successorsOf(was)
		switch lost := lostStatements(was, successors); {
		case len(lost) == 0:
			changed = append(changed, was.Meta.Name.String())
		case now == nil:
			c.Add(consequence.Outage, "the Expectation %s is removed, so nothing checks who reaches %s", was.Meta.Name, was.To.Text)
		case len(successors) == 0:
			c.Add(consequence.Outage, "the Expectation %s no longer checks who reaches %s", was.Meta.Name, was.To.Text)
		default:
			c.Add(consequence.Outage, "the Expectation %s is weaker: %s", was.Meta.Name, record.JoinNames(lost))
		}
	}

	c.AddNames(consequence.Other, "Expectations: %d added", added)
	c.AddNames(consequence.Other, "Expectations: %d changed, and none weaker", changed)
}

// successorsOf returns the Expectations whose destination includes that of a former one, however they spell it.
func (w *world) successorsOf(was *schema.Expectation) []*schema.Expectation {
	former, err := w.findDestination(was)

	return lists.Filter(w.config.Expectations, func(e *schema.Expectation) bool {
		if e.Namespace == was.Namespace && e.To.Text == was.To.Text {
			return true
		}
		if err != nil {
			return false
		}

		d, _ := w.findDestination(e) // one with an error names nothing
		return len(lists.Without(former.named, d.named)) == 0
	})
}

// lostStatements describes what an Expectation has promised, and its successors do not.
func lostStatements(was *schema.Expectation, successors []*schema.Expectation) (lost []string) {
	// gaps returns the entries that a successor has added to a list, and that are exceptions to a former entry.
	gaps := func(old schema.Clients, e *schema.Expectation, list, former []schema.Clients) []schema.Clients {
		return lists.Filter(list, func(c schema.Clients) bool { return mayOverlap(old, c) && !includes(was, former, e, c) })
	}

	for _, old := range was.Allow {
		keeps := func(e *schema.Expectation) bool {
			return includes(e, e.Allow, was, old) && len(gaps(old, e, e.Deny, was.Deny)) == 0
		}
		if !slices.ContainsFunc(successors, keeps) {
			lost = append(lost, "it no longer needs all of "+old.Text+" to get through")
		}
	}

	for _, old := range was.Deny {
		keeps := func(e *schema.Expectation) bool {
			mayCoverOld := func(c schema.Clients) bool { return mayCover(c, old) }
			mayAdmit := includes(e, e.Allow, was, old) || slices.ContainsFunc(e.Allow, mayCoverOld)
			return (includes(e, e.Deny, was, old) || e.Only && !mayAdmit) && len(gaps(old, e, e.Allow, was.Allow)) == 0
		}
		if !slices.ContainsFunc(successors, keeps) {
			lost = append(lost, "it no longer keeps all of "+old.Text+" out")
		}
	}

	if !was.Only {
		return lost
	}

	further := []string{"it no longer keeps everybody else out"}
	for _, e := range lists.Filter(successors, func(e *schema.Expectation) bool { return e.Only }) {
		added := lists.Filter(e.Allow, func(c schema.Clients) bool { return !includes(was, was.Allow, e, c) })
		if further = lists.Map(added, func(c schema.Clients) string { return "it now lets " + c.Text + " in" }); len(further) == 0 {
			break
		}
	}
	return append(lost, further...)
}

// includes reports whether an entry in a list of one Expectation stands for all clients of an entry of another.
func includes(owner *schema.Expectation, list []schema.Clients, other *schema.Expectation, c schema.Clients) bool {
	return slices.ContainsFunc(list, func(wide schema.Clients) bool {
		isSameNamespace := cmp.Or(wide.Namespace, owner.Namespace) == cmp.Or(c.Namespace, other.Namespace)

		switch {
		case wide.Group != "":
			return wide.Group == schema.Everybody || wide.Group == c.Group || wide.Group == schema.AllPods && c.Labels != nil
		case wide.Range.IsValid():
			return c.Range.IsValid() && wide.Range.Bits() <= c.Range.Bits() && wide.Range.Contains(c.Range.Addr())
		case wide.Labels != nil && c.Labels != nil:
			union := maps.Clone(c.Labels)
			maps.Copy(union, wide.Labels)
			return isSameNamespace && maps.Equal(union, c.Labels)
		}
		return isSameNamespace && wide.Name != "" && wide.Name == c.Name
	})
}

// mayCover reports whether an entry may stand for clients of another, and is not the narrower one. The labels of a pod may
// match two selectors unless these give one key different values.
func mayCover(c, other schema.Clients) bool {
	if mayOverlap(other, c) {
		return false
	}
	if c.Labels == nil || other.Labels == nil {
		return mayOverlap(c, other)
	}

	for key, value := range c.Labels {
		if wanted, isSet := other.Labels[key]; isSet && wanted != value {
			return false
		}
	}
	return true
}

// mayOverlap reports whether an entry may stand for some of the clients of a wider one. A name may be that of a pod or a node.
func mayOverlap(wide, c schema.Clients) bool {
	isPrivate := func(p netip.Prefix) bool { return p.Bits() <= c.Range.Bits() && p.Contains(c.Range.Addr()) }

	switch {
	case wide.Group == schema.Everybody || c.Group == schema.Everybody:
		return true
	case wide.Group == schema.Internet:
		return c.Range.IsValid() && !slices.ContainsFunc(schema.NonPublicRanges(), isPrivate)
	case wide.Range.IsValid():
		return wide.Range.Overlaps(c.Range) || c.Group == schema.Internet
	case wide.Group == schema.AllNodes:
		return c.Name != "" || c.Range.IsValid() && c.Range.IsSingleIP()
	case wide.Group == schema.AllPods:
		return c.Name != "" || c.Labels != nil
	case wide.Labels != nil:
		return c.Name != "" || len(c.Labels) > len(wide.Labels)
	}
	return false
}
