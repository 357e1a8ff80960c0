package rules

import (
	"cmp"
	"fmt"
	"maps"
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
	for was, now := range changes.Pairs(before.Expectations, after.Expectations, name) {
		if was == nil {
			added = append(added, now.Meta.Name.String())
			continue
		}
		if now != nil && changes.Same(was, now) {
			continue
		}

		successors := lists.Filter(after.Expectations, func(e *schema.Expectation) bool { return destinationKey(e) == destinationKey(was) })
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

// destinationKey is equal for two spellings of a destination.
func destinationKey(e *schema.Expectation) string {
	to := e.To
	if to.URL != nil {
		return to.URL.String()
	}

	namespace := cmp.Or(to.Namespace, e.Namespace)
	if to.Address.IsValid() {
		namespace = ""
	}
	return fmt.Sprintln(to.Address, to.Kind, namespace, to.Name, to.Labels, to.Port, cmp.Or(to.Protocol, schema.TCP))
}

// lostStatements describes what an Expectation has promised, and its successors do not.
func lostStatements(was *schema.Expectation, successors []*schema.Expectation) (lost []string) {
	keeps := func(old schema.Clients, list func(*schema.Expectation) []schema.Clients) bool {
		return slices.ContainsFunc(successors, func(e *schema.Expectation) bool { return includes(e, list(e), was, old) })
	}

	for _, old := range was.Allow {
		if !keeps(old, func(e *schema.Expectation) []schema.Clients { return e.Allow }) {
			lost = append(lost, "it no longer needs "+old.Text+" to get through")
		}
	}
	for _, old := range was.Deny {
		if !keeps(old, func(e *schema.Expectation) []schema.Clients { return e.Deny }) {
			lost = append(lost, "it no longer keeps "+old.Text+" out")
		}
	}

	if was.Only && !slices.ContainsFunc(successors, func(e *schema.Expectation) bool { return e.Only }) {
		return append(lost, "it no longer keeps everybody else out")
	}

	// A further entry of allow is an exception to only, and to a wider entry of deny. One successor without any is enough.
	var exceptions []string
	for _, e := range successors {
		if was.Only && !e.Only || !was.Only && len(e.Deny) == 0 {
			continue
		}

		exceptions = nil
		for _, c := range e.Allow {
			if (was.Only || mayOverlap(was.Deny, c)) && !includes(was, was.Allow, e, c) {
				exceptions = append(exceptions, "it now lets "+c.Text+" in")
			}
		}
		if len(exceptions) == 0 {
			break
		}
	}
	return append(lost, exceptions...)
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

// mayOverlap reports whether some entries may stand for a client of another one.
func mayOverlap(list []schema.Clients, c schema.Clients) bool {
	return slices.ContainsFunc(list, func(wide schema.Clients) bool {
		switch {
		case wide.Group == schema.Internet:
			return c.Range.IsValid() && schema.IsPublic(c.Range.Addr())
		case wide.Range.IsValid() && c.Range.IsValid():
			return wide.Range.Overlaps(c.Range)
		case wide.Labels != nil && c.Labels != nil:
			return len(c.Labels) > len(wide.Labels)
		}
		return wide.Name == ""
	})
}
