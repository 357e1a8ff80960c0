package monitor

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// eventDelay is how long the kernel may take to report a change of the rules that has taken effect.
	eventDelay = 200 * time.Millisecond
	// recheckPause is the pause after a failed search.
	recheckPause = 5 * time.Second

	// gapFile has the start of a gap until its connections are searched. It is in the run directory, so it outlasts no boot.
	gapFile = "rule-gap"
)

// RuleGaps ends the connections that got past the node's rules while those were missing, as after a reload of the host's
// firewall. Older connections stay, even if the rules would no longer allow them.
type RuleGaps struct {
	o    GapOptions
	wake chan struct{}

	mu           sync.Mutex
	isFirstStart bool      // the host has never had the rules
	intact       time.Time // when the rules were last seen complete; zero before the first such round
	gap          *gap      // whose connections have not been searched yet
	err          error     // of the last search
}

// gap is a time without the rules.
type gap struct {
	since time.Time // zero if unknown
	isDue bool      // the rules are back, and know the pods of the other nodes
}

// connectionChecker is implemented by nft.Target.
type connectionChecker interface {
	RecheckConnections(ctx context.Context, since time.Time, route func(netip.Addr) ruleset.Hop) (int, error)
}

// GapOptions configure RuleGaps.
type GapOptions struct {
	Kernel  connectionChecker
	NextHop router
	RunDir  string
	Log     *slog.Logger
}

// NewRuleGaps continues with the gap that the previous daemon has left. On the first start of a host, its open connections are left alone.
func NewRuleGaps(o GapOptions, isFirstStart bool) *RuleGaps {
	g := &RuleGaps{o: o, isFirstStart: isFirstStart, wake: make(chan struct{}, 1)}

	if text, err := os.ReadFile(filepath.Join(o.RunDir, gapFile)); err == nil {
		since, _ := time.Parse(time.RFC3339Nano, string(text)) // zero stands for an unknown time
		g.gap = &gap{since: since}
	}
	return g
}

// ForgetGap removes the note of a gap from a run directory.
func ForgetGap(runDir string) error { return durable.Remove(filepath.Join(runDir, gapFile)) }

// setGap also notes the gap for the next daemon, which will find the rules complete.
func (g *RuleGaps) setGap(pending *gap) {
	g.gap = pending

	var err error
	if pending == nil {
		err = ForgetGap(g.o.RunDir)
	} else {
		err = durable.WriteFile(filepath.Join(g.o.RunDir, gapFile), pending.since.AppendFormat(nil, time.RFC3339Nano), 0o600)
	}

	if err != nil {
		g.o.Log.Warn("cannot note when the rules were missing", "error", err)
	}
}

// Finish notes whether a round had to restore rules.
func (g *RuleGaps) Finish(snap round.Snapshot) {
	g.mu.Lock()
	defer g.mu.Unlock()

	r := snap.LastRound
	restores, replaces := restoresRules(r.Plan)
	hasTables := r.Finished(reconciler.KindTable) && len(snap.Result.Subnets) > 0

	if restores && !g.isFirstStart {
		since := g.startOfGap(replaces, snap.Result.Host.Conntrack.Timestamps)
		if g.gap != nil {
			since = g.gap.since
		}
		g.setGap(&gap{since: since})
	}
	if hasTables && (!restores || g.isFirstStart) {
		g.intact = r.Started.Add(-eventDelay)
		g.isFirstStart = false
	}

	if g.gap != nil && hasTables && (snap.Inputs.Members.Joined || !snap.Inputs.Gossip) {
		g.gap.isDue = true
		wake.Signal(g.wake)
	}
}

// restoresRules reports whether a plan creates a table or repairs a part of one, and whether a former table was there.
func restoresRules(plan reconciler.Plan) (restores, replaces bool) {
	for _, op := range plan {
		_, isTable := op.After.(object.Table)
		restores = restores || isTable || (op.Cause == reconciler.CauseDrift && object.TableFamily(op.Object()) != 0)
		replaces = replaces || (isTable && hadRules(op.Before))
	}
	return restores, replaces
}

// hadRules reports whether a table, or nil, may have had all rules of some release.
func hadRules(before reconciler.Object) bool {
	table, exists := before.(object.Table)
	return exists && table.Damage != object.DamageOnlyGuard
}

// startOfGap returns the earliest time at which the rules may have been missing.
func (g *RuleGaps) startOfGap(replaces, hasTimestamps bool) time.Time {
	switch {
	case !g.intact.IsZero() && hasTimestamps:
		return time.Now().Add(-time.Since(g.intact)) // the kernel uses the wall clock, which may have been set since
	case g.intact.IsZero() && replaces:
		return time.Unix(1, 0) // an upgrade replaces tables, too; the connections of earlier releases have no timestamps
	}
	return time.Time{}
}

// Run searches the connections of each gap until ctx ends.
func (g *RuleGaps) Run(ctx context.Context) error {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.wake:
		case <-retry:
		}

		if err := g.Repair(ctx); err != nil {
			retry = time.After(recheckPause)
		}
	}
}

// Repair searches the connections of the last gap, if that is due.
func (g *RuleGaps) Repair(ctx context.Context) error {
	g.mu.Lock()
	searched := g.gap
	isDue := searched != nil && searched.isDue
	g.mu.Unlock()

	if !isDue {
		return nil
	}

	count, err := g.o.Kernel.RecheckConnections(ctx, searched.since, g.cachedRoutes(ctx))
	if count > 0 {
		g.o.Log.Info("ended connections that began while the rules were missing", "count", count)
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	if err != nil && g.err == nil && ctx.Err() == nil {
		g.o.Log.Warn("cannot check the connections that began while the rules were missing", "error", err)
	}
	g.err = err

	if err == nil && g.gap == searched {
		g.setGap(nil)
	}
	return err
}

// cachedRoutes returns a function that looks up the route to each address once.
func (g *RuleGaps) cachedRoutes(ctx context.Context) func(netip.Addr) ruleset.Hop {
	known := map[netip.Addr]ruleset.Hop{}

	return func(a netip.Addr) ruleset.Hop {
		if _, isKnown := known[a]; !isKnown {
			h, err := g.o.NextHop(ctx, a)
			if err != nil {
				h = linux.NextHop{Refused: err.Error()}
			}
			known[a] = ruleset.Hop{Local: h.Local, Refused: h.Refused, Link: h.Link, Gateway: h.Gateway, Address: h.Masquerade}
		}
		return known[a]
	}
}

// Problems reports that connections cannot be checked.
func (g *RuleGaps) Problems(round.Snapshot) []record.Problem {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.err == nil {
		return nil
	}
	return []record.Problem{{
		Code: "policy-connections-kept", Subject: "host",
		What:   "connections that began while the rules were missing may go on, because checking them fails: " + round.FirstLines(g.err),
		Remedy: "check that the kernel has the module nf_conntrack_netlink; the daemon keeps trying",
	}}
}
