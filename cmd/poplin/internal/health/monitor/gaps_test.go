package monitor

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

type fakeChecker struct {
	searches []time.Time
	err      error
}

func (f *fakeChecker) RecheckConnections(_ context.Context, since time.Time, _ func(netip.Addr) ruleset.Hop) (int, error) {
	f.searches = append(f.searches, since)
	return 0, f.err
}

func (f *fakeChecker) options(t *testing.T) GapOptions {
	return GapOptions{Kernel: f, RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
}

func roundAt(started time.Time, plan ...reconciler.Op) round.Snapshot {
	var snap round.Snapshot
	snap.LastRound = reconciler.Round{Plan: plan, Started: started, Verified: true}
	snap.Result.Subnets = []compile.Subnet{{}}
	snap.Result.Host.Conntrack.Timestamps = true
	snap.Inputs.Gossip = true
	snap.Inputs.Members.Joined = true
	return snap
}

func TestRuleGaps(t *testing.T) {
	table := object.NewTable(schema.IPv4)
	created := reconciler.Op{Verb: reconciler.Add, After: table}
	replaced := reconciler.Op{Verb: reconciler.Change, Before: object.Table{Family: schema.IPv4}, After: table}
	guardReplaced := reconciler.Op{Verb: reconciler.Change, Before: object.Table{Damage: object.DamageOnlyGuard}, After: table}
	element := reconciler.Op{Verb: reconciler.Add, After: object.Element{Family: schema.IPv4}, Cause: reconciler.CauseConfig}
	drift := element
	drift.Cause = reconciler.CauseDrift

	start := time.Now().Add(-time.Hour)
	last := start.Add(time.Minute)
	unknown, intact := []time.Time{{}}, []time.Time{last.Add(-eventDelay)}

	early := roundAt(start, created)
	early.Inputs.Members.Joined = false
	unstamped := roundAt(time.Now(), created)
	unstamped.Result.Host.Conntrack.Timestamps = false

	for name, c := range map[string]struct {
		isFirstStart bool
		rounds       []round.Snapshot
		want         []time.Time
	}{
		"first start":          {true, []round.Snapshot{roundAt(start, created), roundAt(last)}, nil},
		"restart and a change": {false, []round.Snapshot{roundAt(start), roundAt(last, element)}, nil},
		"flush":                {true, []round.Snapshot{roundAt(last, created), roundAt(time.Now(), created)}, intact},
		"deleted element":      {false, []round.Snapshot{roundAt(start), roundAt(last), roundAt(time.Now(), drift)}, intact},
		"flush while stopped":  {false, []round.Snapshot{roundAt(start, created), roundAt(last)}, unknown},
		"only the guard":       {false, []round.Snapshot{roundAt(start, guardReplaced), roundAt(last)}, unknown},
		"before gossip":        {false, []round.Snapshot{early}, nil},
		"after gossip":         {false, []round.Snapshot{early, roundAt(last)}, unknown},
		"no timestamps":        {false, []round.Snapshot{roundAt(last), unstamped}, unknown},
		"upgrade":              {false, []round.Snapshot{roundAt(start, replaced)}, []time.Time{time.Unix(1, 0)}},
	} {
		kernel := &fakeChecker{}
		g := NewRuleGaps(kernel.options(t), c.isFirstStart)
		for _, r := range c.rounds {
			g.Finish(r)
			_ = g.Repair(t.Context())
		}

		if len(kernel.searches) != len(c.want) || (len(c.want) > 0 && kernel.searches[0].Sub(c.want[0]).Abs() > 10*time.Second) {
			t.Errorf("%s: searched since %v, want %v", name, kernel.searches, c.want)
		}
	}
}

func TestFailedSearchOfAGapIsReportedAndRepeated(t *testing.T) {
	kernel := &fakeChecker{err: errors.New("no module")}
	g := NewRuleGaps(kernel.options(t), false)
	g.Finish(roundAt(time.Now(), reconciler.Op{Verb: reconciler.Add, After: object.NewTable(schema.IPv4)}))

	for i, problems := range []int{1, 0} {
		_ = g.Repair(t.Context())
		if got := g.Problems(round.Snapshot{}); len(got) != problems || len(kernel.searches) != i+1 {
			t.Fatalf("after %d searches: %v", len(kernel.searches), got)
		}
		kernel.err = nil
	}
}

func TestGapOutlastsTheDaemon(t *testing.T) {
	kernel := &fakeChecker{}
	o := kernel.options(t)
	intact := time.Now().Add(-time.Hour)

	first := NewRuleGaps(o, false)
	first.Finish(roundAt(intact))
	first.Finish(roundAt(time.Now(), reconciler.Op{Verb: reconciler.Add, After: object.NewTable(schema.IPv4)}))

	for range 2 {
		next := NewRuleGaps(o, false)
		next.Finish(roundAt(time.Now()))
		_ = next.Repair(t.Context())
	}

	if len(kernel.searches) != 1 || kernel.searches[0].Sub(intact).Abs() > time.Minute {
		t.Errorf("searched since %v, want once since %v", kernel.searches, intact)
	}
}
