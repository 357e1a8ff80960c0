package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
)

// cluster is what one node knows at one moment. Its methods are pure.
type cluster struct {
	status api.Status
	// members has the last records of all peers, also of those that do not answer.
	members membership.Snapshot
	// own are the problems that this node publishes, and shared those that every node finds by itself.
	own, shared []record.Problem
	// told has the alerts for which any notifier is responsible.
	told map[record.AlertID]bool
	// commitSubject returns the first line of the message of a revision, or "".
	commitSubject func(revision string) string
}

// alerts returns the serious problems of all nodes, with causes before their effects.
func (c cluster) alerts() []notify.Alert {
	var found []notify.Alert
	for _, p := range c.own {
		found = append(found, c.alertOf(p, c.status.Node))
	}

	members := c.membersByName()
	for _, peer := range c.status.Peers {
		if !isHeard(peer) {
			continue
		}
		for _, p := range problemsOf(members[peer.Name].Health) {
			found = append(found, c.alertOf(p, peer.Name))
		}
	}

	// Nobody talks to a node that is removed, so all other nodes and their endpoints seem to have failed. What is
	// told already stays, or it would seem to have ended.
	isMember := !slices.ContainsFunc(c.own, func(p record.Problem) bool { return p.Code == codeUnlisted })
	for _, p := range c.shared {
		if a := c.alertOf(p); isMember || c.told[a.ID] {
			found = append(found, a)
		}
	}

	// A node that is blocked by another one knows less of the cause.
	slices.SortStableFunc(found, func(a, b notify.Alert) int {
		return cmp.Or(
			compile.CompareTrueFirst(a.Problem.Critical, b.Problem.Critical),
			compile.CompareTrueFirst(a.Problem.Code != codeBlocked, b.Problem.Code != codeBlocked))
	})

	if !isMember {
		return merge(found)
	}
	return append(c.lostNodes(), merge(found)...)
}

// problemsOf returns the serious problems that a peer has published.
func problemsOf(h record.Health) []record.Problem {
	problems := []record.Problem{h.Worst} // all that release 0.2.0 publishes
	if a := h.Alerting; a != nil && len(a.Problems) > 0 {
		problems = slices.Clone(a.Problems)
	}
	return slices.DeleteFunc(problems, func(p record.Problem) bool { return !isPublished(p) })
}

// alertOf decides which problems are the same alert: those with one code and one subject, unless that is a part of a host.
func (c cluster) alertOf(p record.Problem, nodes ...string) notify.Alert {
	kind, name, _ := strings.Cut(p.Subject, " ")
	switch kind {
	case "revision":
		// One commit can be held back on one node and blocked on the others.
		p.What += c.commitNote(name)
		return notify.NewAlert(kind, name, p, nodes...)
	case "certificate", "route":
		return notify.NewAlert(p.Subject, string(p.Code), p, nodes...)
	case "host", "class", "link", "module", "chain":
		return notify.NewAlert(fmt.Sprint(p.Code, " ", p.Subject, " ", nodes), "", p, nodes...)
	}
	return notify.NewAlert(fmt.Sprint(p.Code, " ", p.Subject), "", p, nodes...)
}

// commitNote returns the subject of a revision's commit as the end of a sentence, or "".
func (c cluster) commitNote(revision string) string {
	if subject := c.commitSubject(revision); subject != "" {
		return fmt.Sprintf(" (commit %q)", subject)
	}
	return ""
}

// merge joins the alerts that have one ID. The first one gives the texts.
func merge(found []notify.Alert) []notify.Alert {
	var out []notify.Alert
	index := map[record.AlertID]int{}
	for _, a := range found {
		if i, exists := index[a.ID]; exists {
			out[i].Nodes = append(out[i].Nodes, a.Nodes...)
			continue
		}
		index[a.ID] = len(out)
		out = append(out, a)
	}

	for i := range out {
		slices.Sort(out[i].Nodes)
		out[i].Nodes = slices.Compact(out[i].Nodes)
	}
	return out
}

// lostNodes returns one alert for each peer that has failed, or whose daemon is lost. Status sums them up in one problem.
func (c cluster) lostNodes() []notify.Alert {
	members := c.membersByName()

	var out []notify.Alert
	for _, peer := range c.status.Peers {
		var p record.Problem
		switch member := members[peer.Name]; {
		case peer.State == string(view.Failed):
			p = record.Problem{
				Code: "peer-failed", What: fmt.Sprintf("node %s does not answer: services do not use its endpoints", peer.Name),
				Remedy: fmt.Sprintf("check the host and its network, and run `systemctl status poplin` on %s", peer.Name),
			}.WithSeverity()
		case peer.Stopped && member.State == view.Failed:
			p = record.Problem{
				Code: notify.CodeDaemonLost, What: fmt.Sprintf("the daemon on %s does not answer, but pods there are reachable", peer.Name),
				Remedy: fmt.Sprintf("run `systemctl status poplin` on %s; if it runs, let gossip through the firewalls", peer.Name),
			}.WithSeverity()
		default:
			continue
		}

		alert := notify.NodeAlert(peer.Name, p)
		if alert.Planned = members[peer.Name].Leaving; alert.Planned {
			alert.Problem.What = fmt.Sprintf("node %s was shut down, and has not come back", peer.Name)
		}
		out = append(out, alert)
	}
	return out
}

func (c cluster) membersByName() map[string]membership.Peer {
	members := make(map[string]membership.Peer, len(c.members.Peers))
	for _, m := range c.members.Peers {
		members[m.Name] = m
	}
	return members
}

// isHeard reports whether what a peer has published is current.
func isHeard(peer api.Peer) bool { return peer.State == string(view.Alive) && !peer.Stopped }
