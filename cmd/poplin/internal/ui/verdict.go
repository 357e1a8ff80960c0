package ui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Level is how urgently something needs an operator.
type Level string

// The levels.
const (
	Good     Level = "good"
	Pending  Level = "pending" // needs only time, or is not known
	Warning  Level = "warning"
	Critical Level = "critical"
)

func levelOf(p record.Problem) Level {
	if p.Critical {
		return Critical
	}
	return Warning
}

// Verdict says whether the cluster works.
type Verdict struct {
	Level Level  `json:"level"`
	Title string `json:"title"`
	// Causes are short sentences that explain the title.
	Causes []string `json:"causes"`
}

// Problem is a problem that one or more nodes report.
type Problem struct {
	Level  Level              `json:"level"`
	Code   record.ProblemCode `json:"code"`
	What   string             `json:"what"`
	Remedy string             `json:"remedy"`
	Nodes  []string           `json:"nodes"`
}

// mergeProblems returns all problems of this node and the worst of each live peer, the critical ones first.
func mergeProblems(s api.Status) []Problem {
	var problems []Problem
	add := func(node string, p record.Problem) {
		start, isShortened := strings.CutSuffix(p.What, "…")
		i := slices.IndexFunc(problems, func(known Problem) bool {
			hasText := known.What == p.What || isShortened && strings.HasPrefix(known.What, start)
			return hasText && known.Code == p.Code && known.Level == levelOf(p)
		})
		if i < 0 {
			i = len(problems)
			problems = append(problems, Problem{Level: levelOf(p), Code: p.Code, What: p.What, Remedy: p.Remedy})
		}
		problems[i].Nodes = append(problems[i].Nodes, node)
	}

	for _, p := range s.Problems {
		add(s.Node, p)
	}
	for _, peer := range livePeers(s) {
		if peer.Health.Worst != (record.Problem{}) {
			add(peer.Name, peer.Health.Worst)
		}
	}

	order := []Level{Critical, Warning}
	slices.SortStableFunc(problems, func(a, b Problem) int { return slices.Index(order, a.Level) - slices.Index(order, b.Level) })
	return problems
}

// judge says that the cluster works only if no node knows a reason against it.
func judge(s api.Status, o Overview) Verdict {
	var faults, changes []string
	if names := nodesWith(o, func(n Node) bool { return n.State == Alive && n.Level == Critical }); len(names) > 0 {
		faults = append(faults, countText(len(names), "%s has a critical problem", "%s have critical problems", record.JoinNames(names)))
	}
	if len(o.Paths) > 0 {
		paths := schema.Plural(len(o.Paths), "path")
		faults = append(faults, countText(len(o.Paths), "%s between nodes is broken", "%s between nodes are broken", paths))
	}

	var stopped []string
	for _, r := range o.Revisions {
		text := fmt.Sprintf("revision %s is %s on %s", r.Revision, r.State, record.JoinNames(r.Nodes))
		switch r.Level {
		case Critical:
			stopped = append(stopped, text)
		case Pending:
			changes = append(changes, text)
		}
	}

	outages := listOutages(o)
	causes := slices.Concat(stopped, outages, faults, changes)
	switch {
	case s.Revision == "" && len(stopped) == 0: // it knows nothing about the cluster
		level := Pending
		if len(faults) > 0 {
			level = Critical
		}
		return Verdict{level, "This node has no documents yet", []string{"it waits for " + s.Waiting}}
	case len(faults) > 0:
		return Verdict{Critical, "The cluster needs attention", causes}
	case len(stopped) > 0 || slices.ContainsFunc(o.Problems, func(p Problem) bool { return p.Level == Critical }):
		return Verdict{Critical, "The newest revision is not in force", causes}
	case len(outages) > 0:
		return Verdict{Warning, "The cluster works in part", causes}
	}
	return judgeWorking(s, o, changes)
}

// listOutages returns the parts of the cluster that do not answer.
func listOutages(o Overview) (outages []string) {
	if names := nodesWith(o, func(n Node) bool { return n.State == Failed }); len(names) > 0 {
		outages = append(outages, countText(len(names), "%s does not answer", "%s do not answer", record.JoinNames(names)))
	}

	if names := nodesWith(o, func(n Node) bool { return n.State == Stopped }); len(names) > 0 {
		outages = append(outages, fmt.Sprintf("the daemon on %s does not answer, but pods there are still used", record.JoinNames(names)))
	}

	if o.Unavailable > 0 {
		services := schema.Plural(o.Unavailable, "service")
		outages = append(outages, countText(o.Unavailable, "%s has no ready endpoint", "%s have no ready endpoint", services))
	}
	return outages
}

// judgeWorking judges a cluster without a known fault.
func judgeWorking(s api.Status, o Overview, changes []string) Verdict {
	unknown := nodesWith(o, func(n Node) bool { return n.State == Unknown })
	differs := slices.ContainsFunc(livePeers(s), func(p api.Peer) bool { return p.Digest != "" && p.Digest != s.Digest })

	switch {
	case s.Waiting != "":
		return Verdict{Pending, "This node is not ready", []string{"it waits for " + s.Waiting}}
	case len(unknown) > 0:
		return Verdict{Pending, "This node is joining the cluster", []string{"it has not heard of " + record.JoinNames(unknown) + " yet"}}
	case len(changes) > 0:
		return Verdict{Pending, "A change is under way", changes}
	case differs:
		return Verdict{Warning, "The nodes run different revisions", nil}
	case !s.InSync:
		return Verdict{Pending, "A change is under way", []string{s.Node + " is not in sync yet"}}
	}

	v := Verdict{Level: Good, Title: "The cluster works"}
	if len(o.Problems) > 0 {
		v.Title += ", with " + schema.Plural(len(o.Problems), "warning")
	}
	if old := nodesWith(o, func(n Node) bool { return n.State == Alive && n.Version == "" }); len(old) > 0 {
		v.Causes = []string{"problems of " + record.JoinNames(old) + " are not known: release 0.1.0 does not tell them"}
	}
	return v
}

func nodesWith(o Overview, matches func(Node) bool) (names []string) {
	for _, n := range o.Nodes {
		if matches(n) {
			names = append(names, n.Name)
		}
	}
	return names
}

// countText formats the subject with the singular or the plural form of a sentence.
func countText(n int, singular, plural, subject string) string {
	if n == 1 {
		return fmt.Sprintf(singular, subject)
	}
	return fmt.Sprintf(plural, subject)
}
