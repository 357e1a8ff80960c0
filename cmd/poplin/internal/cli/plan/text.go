package plan

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	policies "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/view"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// writeReview prints a plan against a base. Of the operations, it prints only the numbers.
func writeReview(w io.Writer, p api.Plan, verbose bool) error {
	WriteFindings(w, p, verbose)

	if p.Node != "" && len(p.Operations) > 0 {
		display.Printf(w, "On %s: %d to add, %d to change, %d to delete. Use -v to list them.\n",
			p.Node, p.Summary.Add, p.Summary.Change, p.Summary.Delete)
	}
	_, err := display.Printf(w, "%s from %s to %s.\n", cmp.Or(countConsequences(p), "No changes"), cmp.Or(p.From, "no documents"), p.Revision)
	return err
}

// countConsequences returns a text such as "1 harmful effect, 2 warnings", or "" if nothing changes.
func countConsequences(p api.Plan) string {
	counts := map[api.Severity]int{}
	for _, c := range p.Consequences {
		counts[c.Severity] += max(c.Omitted, 1)
	}

	var parts []string
	for _, s := range severities {
		if n := counts[s.severity]; n > 0 {
			parts = append(parts, schema.Plural(n, s.noun))
		}
	}

	if len(parts) == 0 && !p.InSync() {
		return "Changes of the host only"
	}
	return strings.Join(parts, ", ")
}

// howApplied explains api.Plan.Rollout.
func howApplied(rollout string) string {
	switch rollout {
	case "":
		return ""
	case "forced":
		return "Nodes apply this change of the network at once, and never roll it back, because poplin/force has a new value."
	case "rolled back":
		return "This revision has a change of the network that was rolled back. Nodes try it again only after `poplin ack`."
	}
	return "Nodes apply this revision " + rollout + "."
}

// WriteFindings prints all of a plan but its operations.
func WriteFindings(w io.Writer, p api.Plan, verbose bool) {
	p.Errors.WriteText(w, false)
	if p.HeldBack != "" {
		display.Printf(w, "This revision will be held back: %s. `poplin status` will then say how to go on.\n", p.HeldBack)
	}
	if text := howApplied(p.Rollout); text != "" {
		display.Printf(w, "%s\n", text)
	}
	if p.Waiting != "" {
		display.Printf(w, "This node is waiting for %s.", p.Waiting)
		if p.Withheld > 0 {
			display.Printf(w, " Up to %d changes are postponed until then and are not listed here.", p.Withheld)
		}
		fmt.Fprintln(w)
	}

	WriteConsequences(w, p.Consequences, verbose)
	if verbose {
		writeConnectionChanges(w, p.Connections)
	}
	writePlannedConnections(w, p.OpenConnections, verbose)
	for _, n := range p.Notes {
		display.Printf(w, "Note: %s\n", n)
	}
	for _, c := range p.Conflicts {
		display.Printf(w, "Conflict: %s\n  Remedy: %s\n", c.What, c.Remedy)
	}
	for _, problem := range p.Problems {
		display.Printf(w, "Problem: %s\n  Remedy: %s\n", problem.What, problem.Remedy)
	}
}

// Write prints the consequences of a plan, then its operations grouped by the
// objects' group.
func Write(w io.Writer, p api.Plan, verbose bool) error {
	WriteFindings(w, p, verbose)
	if p.InSync() {
		_, err := display.Printf(w, "No changes. This host matches revision %s.\n", p.Revision)
		return err
	}
	if len(p.Operations) == 0 && p.Waiting == "" { // the firewall and Projects have no operations
		_, err := display.Printf(w, "%s for revision %s.\n", countConsequences(p), p.Revision)
		return err
	}

	if p.From != "" && p.From != p.Revision {
		display.Printf(w, "Changes on %s from revision %s to %s:\n", p.Node, p.From, p.Revision)
	} else {
		display.Printf(w, "Changes on %s for revision %s:\n", p.Node, p.Revision)
	}
	if !verbose {
		p.Operations = foldPolicyElements(p.Operations)
	}
	for _, g := range groupOperations(p.Operations) {
		if err := g.write(w, verbose); err != nil {
			return err
		}
	}
	hint := " Use -v to list everything."
	if verbose {
		hint = ""
	}
	_, err := display.Printf(w, "%d to add, %d to change, %d to delete, %d unchanged.%s\n", p.Summary.Add, p.Summary.Change,
		p.Summary.Delete, p.Summary.Unchanged, hint)
	return err
}

// Limits of what is printed without --verbose.
const (
	MaxConsequences = 10
	MaxHarmful      = 40
	maxNames        = 3
)

// severities are in the order of the output.
var severities = []struct {
	severity    api.Severity
	title, noun string
}{
	{api.Harmful, "Harmful", "harmful effect"},
	{api.Warning, "Warnings", "warning"},
	{api.Info, "Info", "minor effect"},
}

// section has the lines for the consequences of one severity.
type section struct {
	title string
	lines []string
}

func sectionsOf(list []api.Consequence, verbose bool) []section {
	var out []section
	for _, s := range severities {
		own := slices.DeleteFunc(slices.Clone(list), func(c api.Consequence) bool { return c.Severity != s.severity })
		if len(own) > 0 {
			out = append(out, section{s.title, consequenceLines(own, s.noun, verbose)})
		}
	}
	return out
}

func WriteConsequences(w io.Writer, list []api.Consequence, verbose bool) {
	for _, s := range sectionsOf(list, verbose) {
		display.Printf(w, "%s:\n", s.title)
		for _, line := range s.lines {
			display.Printf(w, "%s\n", line)
		}
		fmt.Fprintln(w)
	}
}

// consequenceLines returns the lines for consequences of one severity. It counts each line and name that it leaves out.
func consequenceLines(list []api.Consequence, noun string, verbose bool) (lines []string) {
	limit := MaxConsequences
	if list[0].Severity == api.Harmful {
		limit = MaxHarmful
	}

	// Each kind of access has its own limit, so that losses do not hide gains.
	var shown []api.Consequence
	seen, omitted, last := map[string]int{}, map[string]int{}, map[string]int{}
	for _, c := range list {
		if c.Setting == "" && !verbose { // a setting may be the cause of all other lines
			if seen[c.Access]++; seen[c.Access] > limit {
				omitted[c.Access] += max(c.Omitted, 1)
				continue
			}
			last[c.Access] = len(shown)
		}
		shown = append(shown, c)
	}

	for i, c := range shown {
		names := c.Names
		if len(names) > maxNames+1 && !verbose {
			names = append(slices.Clone(names[:maxNames]), fmt.Sprintf("and %d more", len(names)-maxNames))
		}
		if len(names) > 0 {
			c.What += " (" + strings.Join(names, ", ") + ")"
		}
		lines = append(lines, c.What)

		if n := omitted[c.Access]; n > 0 && i == last[c.Access] {
			lines = append(lines, "and "+schema.Plural(n, "more "+noun)+"; -v lists more")
		}
	}
	return lines
}

// policyGroup is the group of all elements of policies, without --verbose.
const policyGroup = "policies"

// foldPolicyElements moves the elements of policies, which have a group for each pod and node, into one group.
func foldPolicyElements(list []api.Operation) []api.Operation {
	list = slices.Clone(list)
	for i, op := range list {
		// The key is "element FAMILY TABLE SET { … }".
		if words := strings.Fields(op.Key); op.Kind == "element" && len(words) > 3 && object.SetName(words[3]).IsPolicy() {
			list[i].Group, list[i].Origin = policyGroup, api.Origin{}
		}
	}
	return list
}

// operationGroup has the operations on one group of objects.
type operationGroup struct {
	name       string
	operations []api.Operation
}

// groupOperations collects operations by group, in the order in which the
// groups first occur.
func groupOperations(list []api.Operation) []*operationGroup {
	var out []*operationGroup
	byName := map[string]*operationGroup{}
	for _, op := range list {
		g := byName[op.Group]
		if g == nil {
			g = &operationGroup{name: op.Group}
			byName[op.Group] = g
			out = append(out, g)
		}
		g.operations = append(g.operations, op)
	}
	return out
}

func (g *operationGroup) write(w io.Writer, verbose bool) error {
	name, removed := g.name, ""
	if name == "" {
		name = "not in the documents"
	}
	origin := g.operations[0].Origin
	if g.removed() {
		removed = " (removed)"
	}
	line := name
	if origin.File != "" {
		line = fmt.Sprintf("%-*s  %s%s", planColumn, name, schema.Place{File: origin.File, Line: origin.Line}, removed)
	}
	lines := []string{line}
	elements := map[string]int{}
	var order []string
	for _, op := range g.operations {
		if !verbose && op.Kind == "element" && (len(g.operations) > 4 || g.name == policyGroup) {
			key := op.Verb + "\t" + op.Cause
			if elements[key]++; elements[key] == 1 {
				order = append(order, key)
			}
			continue
		}
		lines = append(lines, fmt.Sprintf("  %-*s  %s", planColumn-2, operationText(op), op.Cause))
	}
	for _, key := range order {
		verb, cause, _ := strings.Cut(key, "\t")
		text := fmt.Sprintf("%s %d elements", sign(verb), elements[key])
		if elements[key] == 1 {
			text = sign(verb) + " 1 element"
		}
		lines = append(lines, fmt.Sprintf("  %-*s  %s", planColumn-2, text, cause))
	}
	for _, line := range lines {
		if _, err := display.Printf(w, "%s\n", line); err != nil {
			return err
		}
	}
	return nil
}

// planColumn is the column of origins and causes, unless a line is longer.
const planColumn = 60

// removed reports whether all operations of the group are deletions.
func (g *operationGroup) removed() bool {
	for _, op := range g.operations {
		if op.Verb != "delete" {
			return false
		}
	}
	return true
}

func operationText(op api.Operation) string {
	switch op.Verb {
	case "add":
		return "+ " + op.After
	case "delete":
		return "- " + op.Before
	}
	return "~ " + ChangeText(op.Before, op.After)
}

// ChangeText formats a change as the words that both texts start with, then the
// old and the new words. Of the words that both texts end with, only a closing
// brace is printed.
func ChangeText(before, after string) string {
	a, b := strings.Fields(before), strings.Fields(after)
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	end := 0
	for end < len(a)-n && end < len(b)-n && a[len(a)-1-end] == b[len(b)-1-end] {
		end++
	}
	text := fmt.Sprintf("%s %s → %s", strings.Join(a[:n], " "), strings.Join(a[n:len(a)-end], " "), strings.Join(b[n:len(b)-end], " "))
	if end > 0 && a[len(a)-1] == "}" {
		text += " }"
	}
	return text
}

func sign(verb string) string {
	return map[string]string{"add": "+", "change": "~", "delete": "-"}[verb]
}

// writePlannedConnections prints the open connections of a plan.
func writePlannedConnections(w io.Writer, list []api.OpenConnection, verbose bool) {
	if len(list) == 0 {
		return
	}

	limit := MaxConsequences
	if verbose {
		limit = len(list)
	}

	t := display.NewTable(w)
	fmt.Fprintln(t, "Open connections that the policies of this revision would deny if they were made again:")
	policies.WriteOpenConnections(t, list, limit)
	fmt.Fprintln(t)
	_ = t.Flush() // the last line of the plan reports an error
}
