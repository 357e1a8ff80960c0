package daemon

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
)

const (
	// healthInterval is how often the problems of this node are read for its peers.
	healthInterval = time.Second
	// costlyInterval is how often costly components are asked, unless somebody reads the full status.
	costlyInterval = 10 * time.Second
)

// publishHealth tells the peers about the problems of this node until ctx ends. Many problems
// begin and end without a round, so it polls.
func (d *Daemon) publishHealth(ctx context.Context, n *node) error {
	var damper healthDamper
	var budget healthBudget
	publish := func() error {
		if snap := d.status.snapshot(); snap.Inputs.Revision != nil {
			n.problems.read(n.components, snap, costlyInterval)
			s := d.readStatus(statusProblems)
			health := damper.update(record.HealthOf(s.Problems), time.Now())
			n.gossip.announceHealth(budget.admit(health, len(s.Peers), time.Now()))
		}
		return nil
	}

	hasFailed := false
	for wake.Wait(ctx, wake.NextTick(healthInterval)) {
		err := panics.Catch(publish)
		if err != nil && !hasFailed {
			d.o.Log.Error("cannot read the status", "error", err)
		}
		hasFailed = err != nil
	}
	return nil
}

// problemCache has the problems that the components last reported. Some components wait for
// a round or read the host, so a brief status takes their problems from here.
type problemCache struct {
	latest atomic.Pointer[problemReading]
}

// problemReading is immutable.
type problemReading struct {
	byComponent [][]view.Problem
	// costlyAt and revision say when the costly components were asked.
	costlyAt time.Time
	revision *revision.Revision
}

// read asks the components for their problems. It skips the costly ones if their last answers are
// younger than maxAge, and are about the same documents and containers.
func (c *problemCache) read(components []component, snap report.Snapshot, maxAge time.Duration) []view.Problem {
	last := c.latest.Load()
	next := &problemReading{costlyAt: time.Now(), revision: snap.Inputs.Revision}
	reuses := last != nil && last.revision == next.revision && next.costlyAt.Sub(last.costlyAt) < maxAge
	if reuses {
		next.costlyAt = last.costlyAt
	}

	for i, component := range components {
		if _, isCostly := component.(costly); isCostly && reuses {
			next.byComponent = append(next.byComponent, last.byComponent[i])
		} else {
			next.byComponent = append(next.byComponent, component.Problems(snap))
		}
	}

	if reuses {
		c.latest.CompareAndSwap(last, next) // a full reading from the meantime is newer
	} else {
		c.latest.Store(next)
	}
	return slices.Concat(next.byComponent...)
}

// last returns the result of the last read, and whether there was one.
func (c *problemCache) last() ([]view.Problem, bool) {
	if last := c.latest.Load(); last != nil {
		return slices.Concat(last.byComponent...), true
	}
	return nil, false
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

// update returns what to publish.
func (d *healthDamper) update(h record.Health, now time.Time) record.Health {
	if now.Sub(d.seenAt) >= textSettled {
		d.pause = 0
	}
	if h != d.seen {
		d.seen, d.seenAt = h, now
	}

	switch {
	case withoutTexts(h) != withoutTexts(d.published):
		d.pause = 0
	case h == d.published, now.Sub(d.publishedAt) < d.pause:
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
func (b *healthBudget) admit(h record.Health, peers int, now time.Time) record.Health {
	cost := time.Duration(peers) * healthCost
	debt := max(b.full.Sub(now), 0)

	isUrgent := h.Critical > 0 && b.published.Critical == 0
	if h != b.published && (isUrgent || debt <= (healthBurst-1)*cost) {
		b.published = h
		b.full = now.Add(debt + cost)
	}
	return b.published
}

func withoutTexts(h record.Health) record.Health {
	h.Worst.What, h.Worst.Remedy = "", ""
	return h
}
