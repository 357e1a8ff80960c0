package runner

import (
	"context"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema/wake"
)

// Node is what a probation needs from the daemon. Any goroutine may call its functions.
type Node struct {
	// Tick is the unit of all times of a probation.
	Tick time.Duration
	// Kick requests a round.
	Kick      func()
	LastRound func() Round
	// Applied returns the revision of the last round or nil, and why it is not applied or "".
	Applied func() (_ *revision.Revision, unapplied string)

	Members    func() peerlist.Snapshot
	PingGossip func(peer string, at netip.AddrPort) bool
	// PingOverlay reports whether a peer answers through the overlay, to a small or to a full-size packet.
	PingOverlay func(ctx context.Context, peer string, fullSize bool) bool
	// Upstreams returns the nameservers to which the node's DNS server forwards.
	Upstreams func() []netip.AddrPort
}

// Round is what the checks need to know about the last round.
type Round struct {
	// Revision is nil until a round has computed a desired state.
	Revision *revision.Revision
	View     view.View
	// Failure says why rounds do not work, or is "".
	Failure string
}

// Run gives rollouts their ticks, their peers and the results of their checks, until ctx ends. It has no
// timer while no change is pending.
func (r *Runner) Run(ctx context.Context, node Node) error {
	checks := &checkRunner{Node: node, running: map[rollout.Check]*runningCheck{}}
	defer checks.stop()

	var ticks <-chan time.Time
	for isTick := false; ; {
		in := r.input(checks, isTick)
		state, changed := r.step(in)
		checks.run(ctx, state.Checks(in), state.Phase.Applied())
		if changed {
			node.Kick()
		}

		if !state.NeedsTicks() {
			ticks = nil
		} else if ticks == nil {
			ticks = time.Tick(node.Tick)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-r.o.Wake:
			isTick = false
		case <-ticks:
			isTick = true
		}
	}
}

func (r *Runner) input(checks *checkRunner, isTick bool) rollout.Input {
	in := rollout.Input{Self: r.o.Node, Tick: isTick}
	progress := r.o.Documents.Progress()
	if progress.Pending == nil {
		return in
	}

	members := checks.Members()
	in.Joined = members.Joined
	in.Protected = r.servers.protected(progress.Confirmed.Config, progress.Pending.Config).names()
	in.Results = checks.results()

	r.mu.Lock()
	defer r.mu.Unlock()

	r.excluded = nil
	for _, p := range members.Peers {
		if progress.Revoked[p.Name].Excludes(p.PublicKey) {
			r.excluded = append(r.excluded, p.Name)
			continue
		}
		if p.External {
			continue
		}

		// A stopped daemon gives no verdict, although its pods may work.
		in.Peers = append(in.Peers, rollout.Peer{Name: p.Name, Alive: p.State == record.Alive && !p.Stopping, Verdict: p.Rollout})
	}
	return in
}

// Finish is called after each round. Each change of the documents or of a peer causes one.
func (r *Runner) Finish() { wake.Signal(r.o.Wake) }
