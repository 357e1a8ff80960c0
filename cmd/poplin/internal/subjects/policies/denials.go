package policies

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	denialInterval = 2 * time.Second
	// maxOwnerRounds limits the rounds whose addresses are kept from one read to the next.
	maxOwnerRounds = 16
)

// denialSource is the part of nft.Target that knows denials.
type denialSource interface {
	DenialTotals(ctx context.Context) (map[nft.DenialCounter]uint64, error)
	Denied(ctx context.Context) (nft.Denied, error)
}

// Denials collects what NetworkPolicy denies. It reads nothing while
// policies are off.
type Denials struct {
	kernel    denialSource
	log       *slog.Logger
	activated chan struct{}

	// mu guards what rounds and status use, and is never held during a read.
	mu               sync.Mutex
	mode             schema.PolicyMode // changes only under reading, too
	owners           ownerHistory
	dropped, audited api.DenialCounts
	deniedFor        time.Duration // spec.alerts.deniedFor
	streaks          streaks

	reading sync.Mutex
	denials denialLog
	stale   bool  // the flows must be read even if no total changes
	err     error // of the last read
	// inherited has the flows from before the activation until the first read, which knows their names.
	inherited   nft.Denied
	inheritedAt time.Time
}

// NewDenials returns Denials that read the sets of nftables.
func NewDenials(kernel denialSource, log *slog.Logger) *Denials {
	return &Denials{kernel: kernel, log: log, activated: make(chan struct{}, 1), streaks: streaks{}}
}

// Prepare notes the mode of a round, and who has which address in it.
func (w *Denials) Prepare(in round.Inputs, result round.Result) {
	cluster := in.Revision.Config.Cluster
	if mode := in.Revision.Config.PolicyMode(); mode != w.currentMode() {
		w.setMode(mode)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.deniedFor = cluster.Alerts.DeniedFor
	if !w.mode.Active() {
		w.owners = nil
		clear(w.streaks)
		return
	}

	if len(w.owners) == maxOwnerRounds {
		w.owners = slices.Delete(w.owners, 1, 2)
	}
	w.owners = append(w.owners, newRoundOwners(cluster, result))
}

func (w *Denials) currentMode() schema.PolicyMode {
	w.mu.Lock()
	defer w.mu.Unlock()

	return w.mode
}

// setMode reads the kernel before the round changes it, so that denials count for the mode that they had.
func (w *Denials) setMode(mode schema.PolicyMode) {
	w.Refresh(context.Background())

	w.reading.Lock()
	defer w.reading.Unlock()

	if mode.Active() && !w.currentMode().Active() {
		w.inherit(context.Background())
		w.stale = true
	}

	w.mu.Lock()
	w.mode = mode
	w.mu.Unlock()

	if mode.Active() {
		wake.Signal(w.activated) // last, or Run could see the old mode and wait again
	}
}

// inherit reads what the previous daemon has counted. The kernel does not record the mode of these denials.
// A read that fails now fails again, and is logged then.
func (w *Denials) inherit(ctx context.Context) {
	w.denials.totals, _ = w.kernel.DenialTotals(ctx)
	for _, n := range w.denials.totals {
		if n > 0 {
			w.inherited, _ = w.kernel.Denied(ctx)
			w.inheritedAt = time.Now()
			return
		}
	}
}

// Run reads the denials while policies are active, until ctx ends.
func (w *Denials) Run(ctx context.Context) error {
	for wake.Wait(ctx, w.activated) {
		for w.currentMode().Active() && wake.Wait(ctx, wake.NextTick(denialInterval)) {
			w.Refresh(ctx)
		}
	}
	return nil
}

// Refresh reads the denials since the last read.
func (w *Denials) Refresh(ctx context.Context) {
	w.reading.Lock()
	defer w.reading.Unlock()

	w.mu.Lock()
	mode, active := w.mode, len(w.owners) > 0
	w.mu.Unlock()
	if !active || !mode.Active() {
		return
	}

	started := time.Now()
	fresh, err := w.read(ctx, mode)
	if err != nil && w.err == nil && ctx.Err() == nil {
		w.log.Warn("cannot read the denials of policies", "error", err)
	}
	w.err = err

	w.mu.Lock()
	defer w.mu.Unlock()

	w.dropped, w.audited = w.denials.dropped, w.denials.audited
	w.streaks.update(fresh, w.deniedFor, time.Now())
	for err == nil && len(w.owners) > 1 && w.owners[1].since.Before(started) {
		w.owners = slices.Delete(w.owners, 0, 1)
	}
}

// read lists the flows, of which there can be thousands, only if a total has changed. It returns the new denials.
func (w *Denials) read(ctx context.Context, mode schema.PolicyMode) ([]api.Denial, error) {
	totals, err := w.kernel.DenialTotals(ctx)
	if err != nil {
		return nil, err
	}

	if w.stale = w.denials.addTotals(totals, mode) || w.stale; !w.stale {
		return nil, nil
	}

	flows, err := w.kernel.Denied(ctx)
	if err != nil {
		return nil, err
	}

	w.mu.Lock()
	owners := slices.Clone(w.owners)
	w.mu.Unlock()

	if len(w.inherited.Flows) > 0 {
		w.denials.addFlows(w.inherited, "", owners, w.inheritedAt)
		w.inherited = nft.Denied{}
	}

	w.stale = false
	return w.denials.addFlows(flows, mode, owners, time.Now()), nil
}

// Describe adds the totals to a status.
func (w *Denials) Describe(s *api.Status, _ round.Snapshot) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if s.Policies != nil {
		s.Policies.Dropped, s.Policies.Audited = w.dropped, w.audited
	}
}

// List adds the denials up to now to a report.
func (w *Denials) List(ctx context.Context, p *api.Policies) {
	w.Refresh(ctx)

	w.reading.Lock()
	defer w.reading.Unlock()

	w.denials.describe(p, time.Now())
	if w.err != nil && p.Mode.Active() {
		p.Incomplete = append(p.Incomplete, "cannot read the kernel: "+w.err.Error())
	}
}
