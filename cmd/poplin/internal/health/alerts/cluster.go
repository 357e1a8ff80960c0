package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
)

// cluster is what one node knows at one moment. Its methods are pure.
type cluster struct {
	status api.Status
	// members has the last records of all peers, also of those that do not answer.
	members map[string]*peerlist.Peer
	// own are the senders of this node's notifier.
	own []record.Sender
	// told has the alerts for which any notifier is responsible.
	told map[record.AlertID]bool
	// commitSubject returns the first line of the message of a revision, or "".
	commitSubject func(revision string) string
}

// ownAlerts returns the alerts that this node finds. An unsure problem only keeps an alert that is told already.
func (c cluster) ownAlerts() (out []notify.Alert) {
	for _, p := range c.status.Problems {
		if !p.IsAlert() || (p.Unsure && len(c.told) == 0) {
			continue
		}

		if a := c.alertOf(p, c.status.Node); !p.Unsure || c.told[a.ID] {
			out = append(out, a)
		}
	}
	return out
}

// alerts returns those of all nodes, with causes before their effects, and those for which peers had no room.
func (c cluster) alerts() (found []notify.Alert, omitted []record.AlertID) {
	found = c.ownAlerts()
	for _, peer := range c.status.Peers {
		if !isHeard(peer) {
			continue
		}

		published := c.publishedBy(peer.Name)
		omitted = append(omitted, published.Omitted...)
		for _, p := range published.Problems {
			found = append(found, c.alertOf(p, peer.Name))
		}
	}

	// A node that is blocked by another one knows less of the cause.
	slices.SortStableFunc(found, func(a, b notify.Alert) int {
		return cmp.Or(
			compile.CompareTrueFirst(!a.Problem.Unsure, !b.Problem.Unsure),
			compile.CompareTrueFirst(c.cutsOff(a), c.cutsOff(b)),
			compile.CompareTrueFirst(isAboutNode(a), isAboutNode(b)),
			compile.CompareTrueFirst(a.Problem.Critical, b.Problem.Critical),
			compile.CompareTrueFirst(a.Problem.Code != "revision-blocked", b.Problem.Code != "revision-blocked"))
	})
	found = merge(c.withoutEffectsOnPeers(found))

	slices.Sort(omitted)
	isFound := func(id record.AlertID) bool {
		return slices.ContainsFunc(found, func(a notify.Alert) bool { return a.ID == id })
	}
	return found, slices.DeleteFunc(slices.Compact(omitted), isFound)
}

func isAboutNode(a notify.Alert) bool {
	kind, _ := a.Problem.About()
	return kind == "node"
}

// publishedBy returns what a peer has last published. Its codes may be those of a later release.
func (c cluster) publishedBy(node string) record.Alerting {
	if m := c.members[node]; m != nil && m.Health.Alerting != nil {
		return *m.Health.Alerting
	}
	return record.Alerting{}
}

// others returns the problems that are no alerts: all of this node, and the worst of each peer.
func (c cluster) others() (found []notify.Alert) {
	add := func(p record.Problem, node string) {
		if p.What != "" && !p.IsAlert() && !p.Unsure {
			published := record.HealthOf([]record.Problem{p}).Worst
			found = append(found, notify.NewAlert(string(p.Code), published.What, p, node))
		}
	}

	for _, p := range c.status.Problems {
		add(p, c.status.Node)
	}
	for _, peer := range c.status.Peers {
		if isHeard(peer) && !peer.Health.Worst.Code.IsShared() {
			add(peer.Health.Worst, peer.Name)
		}
	}
	return merge(found)
}

// alertOf decides which problems are the same alert: those with one code and one subject, unless that is a part of a host.
func (c cluster) alertOf(p record.Problem, nodes ...string) notify.Alert {
	if p.Code.IsShared() {
		nodes = nil
	}

	switch kind, name := p.About(); kind {
	case "node":
		alert := notify.NodeAlert(name, p)
		alert.Planned = c.members[name] != nil && c.members[name].Leaving
		return alert
	case "revision":
		// One commit can be held back on one node and blocked on the others.
		p.What += c.commitNote(name)
		return notify.NewAlert(string(kind), name, p, nodes...)
	case "project":
		// The alert of one version replaces that of another.
		alert := notify.NewAlert(fmt.Sprint(p.Code, " ", p.Subject), "", p, nodes...)
		alert.Topic, _, _ = strings.Cut(p.Subject, "#")
		return alert
	case "certificate", "route":
		return notify.NewAlert(p.Subject, string(p.Code), p, nodes...)
	case "host", "class", "link", "module", "chain":
		alert := notify.NewAlert(fmt.Sprint(p.Code, " ", p.Subject, " ", nodes), "", p, nodes...)
		alert.Planned = p.Code == "node-unlisted" && c.status.AppliedDigest == "" // `poplin enroll` starts a host before its commit
		return alert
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

// isHeard reports whether what a peer has published is current.
func isHeard(peer api.Peer) bool { return peer.State == string(record.Alive) && !peer.Stopped }
