// Package rules proves Expectations, and says what a revision changes for them. It is pure.
//
// A proof asks package reach about each client and each way, as a plan and `poplin explain packet` do. It uses only the
// documents, so that it gives the same result on a laptop and on every node. Only `validate` adds the published ports of Projects.
//
//	rules.go     what validate, admission and a plan get
//	prove.go     the statements of an Expectation, and the counterexamples to allow
//	exclude.go   those to deny and only
//	server.go    what the field to stands for
//	clients.go   whom the entries of allow and deny stand for
//	future.go    the pods that do not exist yet
//	projects.go  the containers of Projects
//	weakened.go  Expectations that promise less than before
package rules

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Guards decide about a revision.
var Guards = guard.Rules{
	Guards: []guard.Guard{{Kind: guard.Access, Check: checkBroken}},
}

// Plan adds to plans, and to `poplin validate`.
var Plan = consequence.Rules{
	Compare: map[consequence.Section]func(*consequence.Comparison){consequence.Workloads: compare},
	Errors:  Prove,
}

// Prove returns an error for each statement of an Expectation that does not hold. published may be nil.
func Prove(c *schema.Config, published consequence.Published) (out schema.Diagnostics) {
	if len(c.Expectations) == 0 {
		return nil
	}

	w := newWorld(c, published)
	for _, e := range c.Expectations {
		for _, f := range w.prove(e) {
			out = append(out, schema.Diagnostic{
				Severity: schema.Error, File: f.place.File, Line: f.place.Line, Column: f.place.Column, Width: 1,
				Object: "Expectation " + e.Meta.Name.String(), Path: f.path, Message: f.message,
			})
		}
	}
	return out
}

// checkBroken returns a reason if a statement fails that has held before. That is so if the former documents meet it, or
// if they met all of the Expectation's former text.
func checkBroken(step guard.Step) string {
	if len(step.After.Expectations) == 0 {
		return ""
	}

	var before *world
	after := newWorld(step.After, nil)
	for _, e := range step.After.Expectations {
		failures := after.prove(e)
		if len(failures) == 0 {
			continue
		}

		if before == nil {
			before = newWorld(step.Before, nil)
		}

		known := before.prove(e)
		if former := lists.Search(step.Before.Expectations, e.Meta.Name); former != nil && len(before.prove(former)) == 0 {
			known = nil
		}

		for _, f := range lists.Filter(failures, func(f failure) bool { return !f.isHarmless }) {
			isKnown := func(k failure) bool { return k.path == f.path || k.path == pathTo }
			if !slices.ContainsFunc(known, isKnown) {
				return fmt.Sprintf("it breaks the Expectation %s (%s): %s", e.Meta.Name, f.place, f.message)
			}
		}
	}
	return ""
}
