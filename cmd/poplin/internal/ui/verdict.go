package ui

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/notify"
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

// maxCauses limits the alerts that a verdict repeats.
const maxCauses = 3

// verdictOf puts the alerts of the cluster into words. It finds no fault itself, so it agrees with the checks and the messages.
func verdictOf(s api.Status, alerts api.Alerts, o Overview) Verdict {
	var causes []string
	for _, r := range o.Revisions {
		if r.Level != Good {
			causes = append(causes, fmt.Sprintf("revision %s is %s on %s", r.Revision, r.State, record.JoinNames(r.Nodes)))
		}
	}

	v := Verdict{Warning, "The cluster works in part", nil}
	for _, a := range slices.Concat(alerts.Alerts, alerts.Others) {
		if a.Problem.Critical && marksNode(a.Problem) {
			v = Verdict{Critical, "The cluster needs attention", nil}
		} else if a.Problem.Critical && v.Level != Critical {
			v = Verdict{Critical, "The newest revision is not in force", nil}
		}
	}

	switch {
	case s.Revision == "" && len(causes) == 0: // it knows nothing about the cluster
		if v.Level != Critical {
			v.Level = Pending
		}
		return Verdict{v.Level, "This node has no documents yet", []string{"it waits for " + s.Waiting}}
	case len(alerts.Alerts) == 0 && v.Level != Critical:
		return verdictWithoutAlerts(s, o, causes)
	}

	named := alerts.Alerts
	if isCutOff(alerts) { // that problem names the nodes that do not answer
		v = Verdict{Critical, "This node may be cut off", nil}
		named = slices.DeleteFunc(ownFaultFirst(s.Node, alerts), func(a api.Alert) bool {
			return a.Problem.Code == "peer-failed" || !a.Problem.IsAlert() && a.Problem.Code != cutOff
		})
	}

	for _, a := range named[:min(len(named), maxCauses)] {
		v.Causes = append(v.Causes, notify.Describe(a.Problem, a.Nodes))
	}
	if more := len(named) + alerts.Omitted - len(v.Causes); more > 0 {
		v.Causes = append(v.Causes, "and "+schema.Plural(more, "more alert"))
	}
	v.Causes = append(v.Causes, causes...)
	return v
}

// cutOff is the problem of a node that hears less than half of the cluster.
const cutOff record.ProblemCode = "cut-off"

func isCutOff(alerts api.Alerts) bool {
	return slices.ContainsFunc(alerts.Others, func(a api.Alert) bool { return a.Problem.Code == cutOff })
}

// ownFaultFirst returns all problems. If the node is cut off, they begin with its faults that may be the cause, and then with
// that problem: the other nodes may only seem to have failed.
func ownFaultFirst(node string, alerts api.Alerts) []api.Alert {
	all := slices.Concat(alerts.Alerts, alerts.Others)
	if !isCutOff(alerts) {
		return all
	}

	rank := func(a api.Alert) int {
		switch p := a.Problem; {
		case slices.Contains(a.Nodes, node) && p.IsAlert() && (p.Code == "relay-unreachable" || p.Explains("overlay-silent")):
			return 0
		case p.Code == cutOff:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(all, func(a, b api.Alert) int { return rank(a) - rank(b) })
	return all
}

// verdictWithoutAlerts says that the cluster works, unless a part of it is changing or unknown.
func verdictWithoutAlerts(s api.Status, o Overview, changes []string) Verdict {
	unknown := nodesWith(o, func(n Node) bool { return n.State == Unknown })
	stopped := nodesWith(o, func(n Node) bool { return n.State == Stopped })
	differs := slices.ContainsFunc(livePeers(s), func(p api.Peer) bool { return p.Digest != "" && p.Digest != s.Digest })

	switch {
	case s.Waiting != "":
		return Verdict{Pending, "This node is not ready", []string{"it waits for " + s.Waiting}}
	case len(unknown) > 0:
		return Verdict{Pending, "This node is joining the cluster", []string{"it has not heard of " + record.JoinNames(unknown) + " yet"}}
	case len(stopped) > 0:
		cause := fmt.Sprintf("the daemon on %s does not answer, but pods there are still used", record.JoinNames(stopped))
		return Verdict{Pending, "A daemon is stopped", []string{cause}}
	case len(o.Paths) > 0:
		return Verdict{Pending, "A path between nodes is in doubt", nil}
	case len(changes) > 0:
		return Verdict{Pending, "A change is under way", changes}
	case differs:
		return Verdict{Pending, "The nodes run different revisions", nil}
	case !s.InSync:
		return Verdict{Pending, "A change is under way", []string{s.Node + " is not in sync yet"}}
	}

	v := Verdict{Level: Good, Title: "The cluster works"}
	if len(o.Problems) > 0 {
		v.Title += ", with " + schema.Plural(len(o.Problems), "warning")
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
