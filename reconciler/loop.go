package reconciler

import (
	"context"
	"sync"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// The loop's timings.
const (
	// maxRoundInterval is the longest time between two rounds.
	maxRoundInterval = time.Minute
	// minRetryPause and maxRetryPause are the shortest and the longest pause after a
	// failed round. The pause doubles with each failure.
	minRetryPause = 200 * time.Millisecond
	maxRetryPause = 10 * time.Second
)

// Loop runs the rounds of an engine on one goroutine. Others request a round
// with Kick.
type Loop struct {
	mu     sync.Mutex // held during a round
	engine *Engine
	kick   chan struct{}
	// computeDesired computes the desired state from an observation.
	computeDesired func(context.Context, Observation) (Desired, error)
	// report receives the result of every round, on the goroutine of Run.
	report func(Round)
}

// NewLoop returns a loop for e. Only the goroutine of Run calls computeDesired and
// report.
func NewLoop(e *Engine, computeDesired func(context.Context, Observation) (Desired, error), report func(Round)) *Loop {
	return &Loop{engine: e, kick: make(chan struct{}, 1), computeDesired: computeDesired, report: report}
}

// Kick requests a round. It never blocks. All kicks during a round together
// cause one more round.
func (l *Loop) Kick() { wake.Signal(l.kick) }

// Run runs rounds until ctx is done: one at once, then one after each kick, after
// each change that a target reports, after a pause if a round failed, and every minute.
func (l *Loop) Run(ctx context.Context) error {
	for _, t := range l.engine.targets {
		go l.forwardChanges(ctx, t.Changes())
	}
	retry := minRetryPause
	for {
		round := l.round(ctx)
		if ctx.Err() != nil {
			return nil
		}
		l.report(round)
		pause := maxRoundInterval
		if round.Err == nil || len(round.Done) > 0 { // an old failure must not delay the retry of a new one
			retry = minRetryPause
		}
		if round.Err != nil {
			pause, retry = retry, min(2*retry, maxRetryPause)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.kick:
		case <-time.After(pause):
		}
	}
}

func (l *Loop) round(ctx context.Context) Round {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.engine.Converge(ctx, func(o Observation) (Desired, error) { return l.computeDesired(ctx, o) })
}

// BetweenRounds calls f while no round is running, so that f can observe and plan
// with the engine.
func (l *Loop) BetweenRounds(f func(*Engine)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.engine)
}

// forwardChanges calls Kick for each change that a target reports.
func (l *Loop) forwardChanges(ctx context.Context, changes <-chan struct{}) {
	for wake.Wait(ctx, changes) {
		l.Kick()
	}
}
