package runner

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// timeoutTicks is how long one probe may take.
	timeoutTicks = 3
	// slowTicks replaces timeoutTicks once a probe has timed out. On a slow line, a lookup and a connection take three seconds each.
	slowTicks = 7
	// serverTicks is the pause after a server outside of the cluster has answered. SSH servers
	// penalize a client that connects every second without logging in.
	serverTicks = 5
)

var (
	errNoReply = errors.New("no reply")
	errNoRound = errors.New("the node is not configured yet")
)

// checkRunner repeats the checks of a rollout, each in its own goroutine. Only the driver may call its methods.
type checkRunner struct {
	Node

	onProbation bool
	running     map[rollout.Check]*runningCheck
	goroutines  sync.WaitGroup
}

type runningCheck struct {
	cancel func()

	mu    sync.Mutex
	known bool
	err   error
}

// run starts and stops checks. On probation they start when the change is in the kernel, so that no
// result is older than the change.
func (r *checkRunner) run(ctx context.Context, checks []rollout.Check, onProbation bool) {
	r.onProbation = onProbation
	if known, _ := r.applied(); !known {
		checks = nil
	}

	maps.DeleteFunc(r.running, func(c rollout.Check, running *runningCheck) bool {
		isOver := !slices.Contains(checks, c)
		if isOver {
			running.cancel()
		}
		return isOver
	})

	for _, c := range checks {
		if r.running[c] == nil && c.Kind != rollout.Applied {
			ctx, cancel := context.WithCancel(ctx)
			running := &runningCheck{cancel: cancel}
			r.running[c] = running
			r.goroutines.Go(func() { r.repeat(ctx, c, running) })
		}
	}
}

func (r *checkRunner) stop() {
	for _, running := range r.running {
		running.cancel()
	}
	r.goroutines.Wait()
}

// results returns the last result of each check that has one.
func (r *checkRunner) results() map[rollout.Check]error {
	out := map[rollout.Check]error{}
	for c, running := range r.running {
		running.mu.Lock()
		if running.known {
			out[c] = running.err
		}
		running.mu.Unlock()
	}

	if known, err := r.applied(); known {
		out[rollout.Check{Kind: rollout.Applied}] = err
	}
	return out
}

// applied is the check rollout.Applied. Before the change, it asks only that rounds work.
func (r *checkRunner) applied() (known bool, _ error) {
	tried, unapplied := r.Applied()
	failure := r.LastRound().Failure

	switch {
	case failure != "":
		return true, errors.New(failure)
	case tried == nil || r.onProbation != (tried.Fallback != nil):
		return false, nil
	case r.onProbation && unapplied != "":
		return true, errors.New(unapplied)
	}
	return true, nil
}

func (r *checkRunner) repeat(ctx context.Context, c rollout.Check, running *runningCheck) {
	timeout := timeoutTicks * r.Tick
	if c.Kind == rollout.Ping || c.Kind == rollout.LargePing {
		timeout = slowTicks * r.Tick // pings end earlier by themselves, unless the line is slow
	}

	for {
		deadline := time.Now().Add(timeout)
		limited, cancel := context.WithDeadline(ctx, deadline)
		err := r.probe(limited, c)
		cancel()

		if !time.Now().Before(deadline) {
			timeout = slowTicks * r.Tick
		}

		running.mu.Lock()
		running.known, running.err = true, err
		running.mu.Unlock()

		pause := r.Tick
		if err == nil && (c.Kind == rollout.Protected || c.Kind == rollout.Upstream) {
			pause *= serverTicks
		}
		if !wake.Wait(ctx, time.After(pause)) {
			return
		}
	}
}

func (r *checkRunner) probe(ctx context.Context, c rollout.Check) error {
	switch c.Kind {
	case rollout.Protected:
		return r.connect(ctx, c.Target)
	case rollout.Upstream:
		return r.askUpstreams(ctx)
	}

	last := r.LastRound()
	if last.Revision == nil {
		return errNoRound
	}
	if c.Kind == rollout.GossipPing {
		return r.pingGossip(ctx, last, c.Target)
	}

	if r.PingOverlay(ctx, c.Target, c.Kind != rollout.Ping) {
		return nil
	}
	return errNoReply
}

// pingGossip tries each address at which a peer may listen, with the change or without it. Gossip itself
// takes seconds to learn that a peer has moved.
func (r *checkRunner) pingGossip(ctx context.Context, last Round, name string) error {
	var tried []netip.AddrPort
	try := func(at netip.AddrPort) bool {
		if !at.IsValid() || ctx.Err() != nil || slices.Contains(tried, at) {
			return false
		}
		tried = append(tried, at)
		return r.PingGossip(name, at)
	}

	running, peer := last.Revision, last.View.Peer(name)
	for _, c := range []*schema.Config{running.Config, running.Fallback} {
		if c == nil || peer == nil {
			continue
		}
		if at := c.Cluster.InnerGossip(name); at.IsValid() {
			if try(at) {
				return nil
			}
			continue
		}
		if n := c.Node(name); n != nil && n.Advertise.Port() != 0 && try(n.Advertise) {
			return nil
		}
		if slices.ContainsFunc(peer.Underlay, func(a netip.Addr) bool { return try(netip.AddrPortFrom(a, c.Cluster.Gossip.Port)) }) {
			return nil
		}
	}
	return errNoReply
}

// connect fails also if a pod may have answered in the server's place.
func (r *checkRunner) connect(ctx context.Context, server string) error {
	address, err := Connect(ctx, server)
	if running := r.LastRound().Revision; err == nil && running != nil && running.Fallback != nil {
		if taker := hostfit.Diverts(running.Fallback, running.Config, address); taker != "" {
			return errors.New(taker + " takes its packets")
		}
	}
	return err
}

func (r *checkRunner) askUpstreams(ctx context.Context) error {
	if running := r.LastRound().Revision; running == nil || !running.Config.Cluster.DNS.Enabled {
		if running != nil && running.Fallback != nil {
			return nil // the change switches DNS off
		}
		return errors.New("DNS is off")
	}

	return AskAny(ctx, r.Upstreams())
}
