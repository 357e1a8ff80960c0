package daemon

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// steadyAfter is how long endpoints must stay to count as a recovery. Docker uses the same time for its restart delay.
const steadyAfter = 10 * time.Second

// relapses finds the services that lose their endpoints again right after they got them, as in a crash loop. Their
// outage then lasts until endpoints stay, or it would consist of moments too short for a message. It belongs to the rounds.
type relapses struct {
	outages map[schema.Name]outage
	// next is when the first unsteady service becomes steady, or zero.
	next  time.Time
	timer *time.Timer
}

type outage struct {
	ended       time.Time // zero while the service is down
	hasRelapsed bool
}

// record returns the unsteady services of a round, sorted.
func (r *relapses) record(snap round.Snapshot, now time.Time) (unsteady []schema.Name) {
	before := r.outages
	r.outages = map[schema.Name]outage{}
	r.next = time.Time{}

	for _, s := range snap.Result.Services {
		name := s.Document.Meta.Name
		o, exists := before[name]
		if !o.ended.IsZero() && now.Sub(o.ended) >= steadyAfter {
			o = outage{}
			exists = false
		}

		// The endpoints on a node that may only be paused are not ready, but still in use.
		isInUse := slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool { return len(f.Endpoints) > 0 })
		switch {
		case !isInUse && round.IsDown(snap, s):
			o = outage{hasRelapsed: o.hasRelapsed || !o.ended.IsZero()}
		case exists:
			o.ended = cmp.Or(o.ended, now)
		default:
			continue
		}
		r.outages[name] = o

		if o.hasRelapsed && !o.ended.IsZero() {
			unsteady = append(unsteady, name)
			if end := o.ended.Add(steadyAfter); r.next.IsZero() || end.Before(r.next) {
				r.next = end
			}
		}
	}
	return unsteady
}

// schedule requests the round in which the next service becomes steady.
func (r *relapses) schedule(kick func()) {
	if r.timer != nil {
		r.timer.Stop()
	}
	if !r.next.IsZero() {
		r.timer = time.AfterFunc(time.Until(r.next), kick)
	}
}
