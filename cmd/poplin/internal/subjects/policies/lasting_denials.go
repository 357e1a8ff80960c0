package policies

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// The pause that ends a streak is spec.alerts.deniedFor, within these limits. The lower one outlasts
	// the pauses of a client that retries, and the upper one lets a problem end in reasonable time.
	minStreakPause = time.Minute
	maxStreakPause = 15 * time.Minute

	// maxStreakTargets limits the destinations that a streak keeps.
	maxStreakTargets = 8
)

// streak has the denials of one pod without a long pause.
type streak struct {
	first, last time.Time
	// targets has the last denial of some destinations, in the order in which they appeared.
	targets []api.Denial
}

// streaks are by the name of the pod that connects. Other clients have none, so no scanner outside of
// the cluster can start one.
type streaks map[string]*streak

func streakPause(deniedFor time.Duration) time.Duration {
	return min(max(deniedFor, minStreakPause), maxStreakPause)
}

// update adds new denials, and forgets the streaks that have ended.
func (all streaks) update(fresh []api.Denial, deniedFor time.Duration, now time.Time) {
	if deniedFor == 0 {
		clear(all)
		return
	}

	pause := streakPause(deniedFor)
	maps.DeleteFunc(all, func(_ string, s *streak) bool { return now.Sub(s.last) > pause })

	for _, d := range fresh {
		if d.From.Pod == "" {
			continue
		}

		s := all[d.From.Pod]
		if s == nil {
			s = &streak{first: d.Last}
			all[d.From.Pod] = s
		}
		s.add(d, pause)
	}
}

func (s *streak) add(d api.Denial, pause time.Duration) {
	if d.Last.After(s.last) {
		s.last = d.Last
	}
	s.targets = slices.DeleteFunc(s.targets, func(t api.Denial) bool { return s.last.Sub(t.Last) > pause })

	i := slices.IndexFunc(s.targets, func(t api.Denial) bool {
		return t.To == d.To && t.Port == d.Port && t.Protocol == d.Protocol && t.Direction == d.Direction
	})
	if i >= 0 {
		s.targets[i] = d
	} else {
		s.targets = append(s.targets[max(len(s.targets)+1-maxStreakTargets, 0):], d)
	}
}

// Problems reports the pods that have been denied for spec.alerts.deniedFor. A problem ends after a
// pause, and at once if the pod is gone or the policies allow its connections. A shorter streak is unsure,
// because it may have begun before the daemon did.
func (w *Denials) Problems(snap round.Snapshot) []record.Problem {
	c := snap.Inputs.Revision.Config
	deniedFor := c.Cluster.Alerts.DeniedFor
	if deniedFor == 0 || len(c.Policies) == 0 {
		return nil
	}

	current := w.copyStreaks()
	if len(current) == 0 {
		return nil
	}

	v := newVerdicts(c)
	var out []record.Problem
	for _, s := range current {
		if i := slices.IndexFunc(s.targets, v.stillDenies); i >= 0 {
			p := describeStreak(s.targets[i], s.first, c.PolicyMode())
			p.Unsure = s.last.Sub(s.first) < deniedFor
			out = append(out, p)
		}
	}
	return out
}

// copyStreaks returns copies of the streaks, the oldest first.
func (w *Denials) copyStreaks() (out []streak) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, s := range w.streaks {
		out = append(out, streak{s.first, s.last, slices.Clone(s.targets)})
	}

	slices.SortFunc(out, func(a, b streak) int {
		return cmp.Or(a.first.Compare(b.first), cmp.Compare(a.targets[0].From.Pod, b.targets[0].From.Pod))
	})
	return out
}

// stillDenies reports whether the next attempt would be denied, too. A destination that is gone counts
// as denied, so that a problem outlasts its redeployment.
func (v verdicts) stillDenies(d api.Denial) bool {
	if _, exists := v.end(d.From); !exists {
		return false
	}
	if _, exists := v.end(d.To); !exists {
		return true
	}

	attempt := api.OpenConnection{From: d.From, To: d.To, Protocol: d.Protocol, Port: d.Port, Directions: []string{d.Direction}}
	return len(v.deniedAt(attempt)) > 0
}

func describeStreak(d api.Denial, since time.Time, mode schema.PolicyMode) record.Problem {
	verb := "has been denying"
	if mode == schema.PolicyAudit {
		verb = "would have been denying"
	}

	destination := cmp.Or(d.To.Pod, d.To.Address.String())
	port, target := d.Protocol, d.To.Address.String()
	if d.Port != 0 {
		port = fmt.Sprintf("port %d/%s", d.Port, d.Protocol)
		target = fmt.Sprintf("%s/%s", netip.AddrPortFrom(d.To.Address, d.Port), d.Protocol)
	}

	return record.Problem{
		Code: "policy-denials", Subject: "pod " + d.From.Pod,
		What: fmt.Sprintf("NetworkPolicy %s connections of pod %s since %s, such as to %s (%s, at %s)",
			verb, d.From.Pod, since.UTC().Format(time.DateTime+" MST"), destination, port, d.Direction),
		Remedy: fmt.Sprintf("allow them or stop the client; `poplin explain packet --from %s --to %s` names the rule to add, "+
			"and `poplin status policies` lists all denials", d.From.Pod, target),
	}
}
