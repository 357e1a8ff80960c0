// Package alerts finds the serious problems of the whole cluster. `status --check --strict`, the metrics and
// poplin-notify all read this list, so they agree.
//
//	serious.go    which problems are serious
//	cluster.go    the problems of all nodes, each once
//	alerts.go     the component of the daemon, and what it publishes
//	notifier.go   the socket of poplin-notify
//	feed.go       what that program reads
//
// It sends no message: the daemon does not talk to the internet, and knows no URL.
package alerts

import (
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/proxies"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Options connect the component with the daemon. None of the functions waits for a round.
type Options struct {
	RunDir, ConfigDir string

	Status       func() api.Status
	LastRound    func() rounds.Snapshot
	Members      func() membership.Snapshot
	Certificates func() []record.Problem
	Log          *slog.Logger
}

// Alerts is the component of the daemon. It is safe for concurrent use.
type Alerts struct {
	o        Options
	notifier notifier

	mu          sync.Mutex
	published   *record.Alerting
	publishedAt time.Time
}

// New returns the component.
func New(o Options) *Alerts { return &Alerts{o: o} }

// textAge is how long published texts stay while the problems are the same. Many texts have an age or a count.
const textAge = 10 * time.Minute

// Publish returns what the notifiers of other nodes need, for the problems of this node's status. It returns the same
// pointer until that changes.
func (a *Alerts) Publish(status []record.Problem) *record.Alerting {
	next := (&record.Alerting{Problems: a.ownProblems(status), Senders: a.notifier.senders()}).Normalize()

	a.mu.Lock()
	defer a.mu.Unlock()

	last := a.published
	switch {
	case len(next.Problems) == 0 && len(next.Senders) == 0:
		next = nil
	case last == nil || !reflect.DeepEqual(last.Senders, next.Senders) || !slices.EqualFunc(last.Problems, next.Problems, isSame):
	case time.Since(a.publishedAt) < textAge || slices.Equal(last.Problems, next.Problems):
		return last
	}

	a.published, a.publishedAt = next, time.Now()
	return next
}

func isSame(a, b record.Problem) bool { return a.Code == b.Code && a.Subject == b.Subject }

// ownProblems returns the serious problems that only this node can see, as many as it can publish.
func (a *Alerts) ownProblems(status []record.Problem) []record.Problem {
	var own []record.Problem
	for _, p := range status {
		if originOf(p) == fromStatus && !slices.ContainsFunc(own, func(o record.Problem) bool { return isSame(o, p) }) {
			own = append(own, p)
		}
	}
	own = append(own, a.o.Certificates()...)

	a.mu.Lock()
	last := a.published
	a.mu.Unlock()

	// A critical problem must get through, even if a warning then seems to have ended.
	own, _ = limit(own, record.MaxAlertingProblems, func(p record.Problem) bool {
		return p.Critical || last != nil && slices.ContainsFunc(last.Problems, func(o record.Problem) bool { return isSame(o, p) })
	})
	return own
}

// read returns what this node knows now.
func (a *Alerts) read() cluster {
	c := cluster{status: a.o.Status(), members: a.o.Members(), commitSubject: delivery.Status(a.o.ConfigDir).Subject}
	c.own = a.ownProblems(c.status.Problems)

	c.told = map[record.AlertID]bool{}
	for _, senders := range c.senders(a.notifier.senders()) {
		for _, s := range senders {
			for _, id := range slices.Concat(s.Delivered, s.Queued) {
				c.told[id] = true
			}
		}
	}

	snap := a.o.LastRound()
	if snap.Inputs.Revision != nil {
		// A daemon forgets at its start which services had endpoints. The notifiers remember.
		hadEndpoints := func(name schema.Name) bool {
			if _, isLost := slices.BinarySearchFunc(snap.LostEndpoints, name, schema.Name.Compare); isLost || len(c.told) == 0 {
				return isLost
			}
			return c.told[c.alertOf(record.Problem{Code: codeNoEndpoints, Subject: "service " + name.String()}.WithSeverity()).ID]
		}
		for _, s := range snap.Result.Services {
			c.shared = append(c.shared, report.UnreadyService(s, hadEndpoints)...)
		}
		c.shared = append(c.shared, proxies.FailingRoutes(snap)...)
	}

	return c
}

// List returns the serious problems of the cluster.
func (a *Alerts) List() api.Alerts {
	c := a.read()
	out := api.Alerts{APIVersion: api.APIVersion, Kind: "Alerts", Node: c.status.Node, Alerts: []api.Alert{}}
	for _, alert := range c.alerts() {
		out.Alerts = append(out.Alerts, api.Alert{Problem: alert.Problem, Nodes: alert.Nodes})
	}

	out.Notifiers = map[string][]string{}
	for node, senders := range c.senders(a.notifier.senders()) {
		for _, s := range senders {
			if !s.Down {
				out.Notifiers[s.Target] = append(out.Notifiers[s.Target], node)
				slices.Sort(out.Notifiers[s.Target])
			}
		}
	}
	return out
}

// Counts returns the number of alerts by code, for a metric. Critical problems share the code "critical", because other
// nodes must not create labels at will.
func (a *Alerts) Counts() map[string]int {
	const anyCritical = string(record.SeverityCritical)
	counts := map[string]int{anyCritical: 0}
	for code := range seriousWarnings {
		counts[string(code)] = 0
	}

	for _, alert := range a.List().Alerts {
		if alert.Problem.Critical {
			counts[anyCritical]++
		} else {
			counts[string(alert.Problem.Code)]++
		}
	}
	return counts
}
