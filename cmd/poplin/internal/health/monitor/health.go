// Package monitor checks whether what the rounds have applied works.
//
//	health.go                   what peers learn of the problems of this node
//	paths.go                    probes through the overlay
//	filters.go, unserved.go     rules of other programs, and the load-balancer addresses that they block
//	conntrack.go                full tables of connections
//	address_owners.go           connections of pods that have ended
//	dns.go                      listeners and upstreams of the DNS server
//	disk.go                     a state directory that cannot be written
//	forged.go                   packets with a false source
//	differences.go              peers that keep running other documents
//	traffic/                    whether the overlay is in use
package monitor

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// healthInterval is how often the problems of this node are read for its peers.
const healthInterval = time.Second

// A reading visits all peers. So without a round, a node skips one in a row for each peersPerSkip peers, and at most maxSkips.
const (
	peersPerSkip = 10
	maxSkips     = 29
)

// Health tells the peers about the problems of this node.
type Health struct {
	// Status returns a status of which the whole list of Problems and the Peers are valid, or false before the first round.
	Status func() (_ api.Status, known bool)
	// Rounds returns the number of rounds so far.
	Rounds func() int
	// Alerting returns what notifiers need of that status.
	Alerting func(api.Status) *record.Alerting
	// Announce publishes without a round.
	Announce func(record.Health)
	Log      *slog.Logger
}

// Run publishes until ctx ends. Many problems begin and end without a round, so it polls.
func (h Health) Run(ctx context.Context) error {
	var damper healthDamper
	var budget healthBudget
	var rounds, skips int

	publish := func() error {
		before := rounds
		if rounds = h.Rounds(); rounds == before && skips > 0 {
			skips--
			return nil
		}

		if s, known := h.Status(); known {
			skips = min(len(s.Peers)/peersPerSkip, maxSkips)
			health := record.HealthOf(problems.SumUp(s.Problems))
			health.Alerting = h.Alerting(s)
			h.Announce(budget.admit(damper.update(health, time.Now()), len(s.Peers), time.Now()))
		}
		return nil
	}

	hasFailed := false
	for wake.Wait(ctx, wake.NextTick(healthInterval)) {
		err := panics.Catch(publish)
		if err != nil && !hasFailed {
			h.Log.Error("cannot read the status", "error", err)
		}
		hasFailed = err != nil
	}
	return nil
}

const (
	// maxTextPause limits the pause between two publications of the same problem with another text.
	maxTextPause = time.Hour
	// textSettled is how long a text must stay the same to end the pause. An age in minutes never does.
	textSettled = 2 * time.Minute
)

// healthDamper keeps texts with ages or counts from causing steady gossip. Another problem passes
// at once. Each new text of the same problem doubles the pause before the next one passes.
type healthDamper struct {
	published, seen     record.Health
	publishedAt, seenAt time.Time // of their last change
	pause               time.Duration
}

// update returns what to publish. Its Alerting is the same pointer until something changes.
func (d *healthDamper) update(h record.Health, now time.Time) record.Health {
	if now.Sub(d.seenAt) >= textSettled {
		d.pause = 0
	}
	if !reflect.DeepEqual(h, d.seen) {
		d.seen, d.seenAt = h, now
	}

	switch {
	case !reflect.DeepEqual(withoutTexts(h), withoutTexts(d.published)):
		d.pause = 0
	case reflect.DeepEqual(h, d.published), now.Sub(d.publishedAt) < d.pause:
		return d.published
	default:
		d.pause = min(max(2*d.pause, healthInterval), maxTextPause)
	}

	d.published, d.publishedAt = h, now
	return h
}

const (
	// healthBurst is the number of changes that a node can publish in a row.
	healthBurst = 3
	// healthCost is the pause after that, for each peer.
	healthCost = 500 * time.Millisecond
)

// healthBudget limits how often a node publishes its problems. Each change goes to all peers. In an
// overloaded cluster the problems of all nodes change all the time, and news of them would add to the
// load. With the budget, a node receives about two changes a second, whatever the size of the cluster.
type healthBudget struct {
	published record.Health
	full      time.Time // when the budget has recovered from all changes
}

// admit returns h, or the last published health while the budget is spent. The first critical problem
// always passes, because peers would show the node as working. Its end waits that much longer.
//
// The state of a notifier always passes too, because others would repeat its messages. It costs nothing,
// or a busy notifier would keep the problems of its node from being published.
func (b *healthBudget) admit(h record.Health, peers int, now time.Time) record.Health {
	firstCritical, sendersChanged := h.Urgency(b.published)
	if sendersChanged {
		b.published = h
	}

	cost := time.Duration(peers) * healthCost
	debt := max(b.full.Sub(now), 0)

	if h != b.published && (firstCritical || debt <= (healthBurst-1)*cost) {
		b.published = h
		b.full = now.Add(debt + cost)
	}
	return b.published
}

func withoutTexts(h record.Health) record.Health {
	h.Worst.What, h.Worst.Remedy = "", ""
	if h.Alerting != nil {
		h.Alerting = new(*h.Alerting)
		h.Alerting.Problems = slices.Clone(h.Alerting.Problems)
		for i := range h.Alerting.Problems {
			h.Alerting.Problems[i].What = ""
			h.Alerting.Problems[i].Remedy = ""
		}
	}
	return h
}
