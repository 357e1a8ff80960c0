// Package alerts finds the serious problems of the whole cluster. `status --check --strict`, the page, the metrics and
// poplin-notify all read this list, so they agree.
//
//	cluster.go    the problems of all nodes, each once
//	paths.go      the cause of a broken path on its other end
//	alerts.go     the component of the daemon, and what it publishes
//	notifier.go   the socket of poplin-notify
//	feed.go       what that program reads
//
// It sends no message: the daemon does not talk to the internet, and knows no URL.
package alerts

import (
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// Options connect the component with the daemon. None of the functions waits for a round.
type Options struct {
	RunDir, ConfigDir string

	// Status has the whole list of problems.
	Status  func() api.Status
	Members func() peerlist.Snapshot
	Log     *slog.Logger
}

// Alerts is the component of the daemon. It is safe for concurrent use.
type Alerts struct {
	o        Options
	notifier notifier
	root     fs.FS // the file system of the host
}

// New returns the component.
func New(o Options) *Alerts { return &Alerts{o: o, root: os.DirFS("/")} }

// Publish returns what the other nodes need to know of this node's alerts and of its notifier, or nil.
func (a *Alerts) Publish(status api.Status) *record.Alerting {
	if len(a.notifier.senders()) == 0 && !slices.ContainsFunc(status.Problems, record.Problem.IsAlert) {
		return nil // the usual case, which needs no look at the peers
	}

	c := a.clusterOf(status)
	c.commitSubject = func(string) string { return "" } // the node that tells adds it

	own := slices.DeleteFunc(c.ownAlerts(), func(a notify.Alert) bool { return a.Problem.Code.IsShared() })
	kept, omitted := c.limit(merge(own), record.MaxAlertingProblems)

	next := &record.Alerting{Omitted: omitted, Senders: c.own}
	for _, alert := range kept {
		alert.Problem.Unsure = false // gossip has no such field
		next.Problems = append(next.Problems, alert.Problem)
	}
	if len(next.Problems) == 0 && len(next.Senders) == 0 {
		return nil
	}
	return next.Normalize()
}

// read returns what this node knows now.
func (a *Alerts) read() cluster {
	c := a.clusterOf(a.o.Status())
	c.commitSubject = delivery.Status(a.o.ConfigDir).Subject
	return c
}

func (a *Alerts) clusterOf(status api.Status) cluster {
	c := cluster{status: status, own: a.notifier.senders(), members: map[string]*peerlist.Peer{}, told: map[record.AlertID]bool{}}
	peers := a.o.Members().Peers
	for i := range peers {
		c.members[peers[i].Name] = &peers[i]
	}

	for _, senders := range c.senders(c.own) {
		for _, s := range senders {
			for _, id := range slices.Concat(s.Delivered, s.Queued) {
				c.told[id] = true
			}
		}
	}
	return c
}

// List returns the serious problems of the cluster.
func (a *Alerts) List() api.Alerts {
	c := a.read()
	alerts, omitted := c.alerts()
	out := api.Alerts{
		APIVersion: api.APIVersion, Kind: "Alerts", Node: c.status.Node, Alerts: listed(alerts), Omitted: len(omitted), Others: listed(c.others()),
	}

	out.Notifiers = map[string][]string{}
	for node, senders := range c.senders(c.own) {
		for _, s := range senders {
			if !s.Down {
				out.Notifiers[s.Target] = append(out.Notifiers[s.Target], node)
				slices.Sort(out.Notifiers[s.Target])
			}
		}
	}
	return out
}

func listed(alerts []notify.Alert) []api.Alert {
	out := []api.Alert{}
	for _, a := range alerts {
		out = append(out, api.Alert{Problem: a.Problem, Nodes: a.Nodes})
	}
	return out
}

// Counts returns the number of alerts by code, for a metric. Critical problems and the codes of later releases share the
// code "critical", because other nodes must not create labels at will.
func (a *Alerts) Counts() map[string]int {
	const anyCritical = string(record.SeverityCritical)
	counts := map[string]int{anyCritical: 0}
	for _, code := range record.ProblemCodes() {
		if p := (record.Problem{Code: code}.WithSeverity()); p.IsAlert() && !p.Critical {
			counts[string(code)] = 0
		}
	}

	for _, alert := range a.List().Alerts {
		if _, hasLabel := counts[string(alert.Problem.Code)]; hasLabel {
			counts[string(alert.Problem.Code)]++
		} else {
			counts[anyCritical]++
		}
	}
	return counts
}
