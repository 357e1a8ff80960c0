// Package tracker decides what one target is told, and when. It is pure.
//
// Every notifier of the cluster follows all alerts, and publishes the open ones that it has told. An alert belongs to the
// notifier that told it, which also tells its end. There is no election and no lock:
//
//   - The notifiers stand in the order of their nodes' names. The first one tells an alert that has lasted for settle and
//     belongs to nobody. Each further one waits a turn longer, in case those before it do not see the alert.
//   - If a notifier is down, the others inherit what it has delivered. What it had only queued belongs to nobody.
//   - A notifier that cannot deliver is down for the one that has told the target so. If the target is down for all, nobody
//     can tell it, and each message stays in one queue.
//   - If an alert belongs to two notifiers, the later one in the order gives it up.
//
// So the two sides of a partition both tell, and a notifier that dies right after a message causes a second one.
package tracker

import (
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/overlay/record"
)

const (
	// settle is how long an alert or its end must last. Restarts and redeployments are shorter.
	settle = 15 * time.Second
	// blink is the longest absence of an alert that does not start settle again, such as the restart of a broken container.
	blink = 3 * time.Second
	// reboot replaces settle for a node that was shut down.
	reboot = 3 * time.Minute
	// gather is how much sooner an alert is told if a message leaves anyway.
	gather = 10 * time.Second
	turn   = 20 * time.Second

	// An alert is flapping if it is told for the flapCount-th time, or if its short appearances add up to flapTotal.
	// It has ended, and is forgotten, when it has stayed away for calm.
	flapCount = 3
	flapTotal = time.Minute
	calm      = 10 * time.Minute
)

// State is what a Tracker keeps across restarts.
type State struct {
	Cluster string `json:"cluster,omitempty"`
	Node    string `json:"node,omitempty"`
	// Others are the nodes with a notifier that runs, sorted.
	Others []string `json:"others,omitempty"`

	Watches []*watch `json:"watches,omitempty"`
	// Inherited are the alerts that were taken from notifiers that were down, by node. Those still list them.
	Inherited claims `json:"inherited,omitempty"`
	Queue     queue  `json:"queue,omitzero"`
}

// watch is an alert that is active, or has been lately.
type watch struct {
	Alert notify.Alert `json:"alert"`
	// Open says that the alert belongs to this notifier.
	Open     bool      `json:"open,omitempty"`
	Began    time.Time `json:"began"`
	Affected []string  `json:"affected,omitempty"`
	// Replaced are the told alerts whose place this one has taken.
	Replaced []record.AlertID `json:"replaced,omitempty"`
	Times    int              `json:"times,omitempty"` // how often it was told
	Flapping bool             `json:"flapping,omitempty"`

	isActive bool
	isTold   bool          // another notifier has told this appearance
	changed  time.Time     // when isActive last changed, or the alert's end was last in doubt
	waiting  time.Time     // since when it could be told
	brief    time.Duration // the sum of the appearances that nobody told
	lasted   time.Duration // the part of brief that only blinks have interrupted

	// hasLastWord says that a message of this notifier may arrive after those of others. It then keeps telling the alert
	// until what it has sent is true, whoever else does so.
	hasLastWord bool
}

// Tracker follows the alerts for one target.
type Tracker struct {
	State
	target       string
	wantsNotices bool

	observed time.Time // of the last feed
	unheard  []string
	peers    peers
	delivery delivery
}

// New returns the tracker of a target, which continues from a saved state or from the zero State.
func New(target string, wantsNotices bool, saved State, now time.Time) *Tracker {
	saved.Watches = slices.DeleteFunc(saved.Watches, func(w *watch) bool { return w == nil })
	for _, w := range saved.Watches {
		w.changed, w.waiting = now, now
	}
	return &Tracker{State: saved, target: target, wantsNotices: wantsNotices, delivery: newDelivery()}
}

// Saved returns the state to keep. It leaves out the alerts that this notifier has never told, whose texts change often.
func (t *Tracker) Saved() State {
	s := t.State
	s.Watches = slices.DeleteFunc(slices.Clone(s.Watches), func(w *watch) bool { return !w.Open && w.Times == 0 })
	return s
}

// Observe takes the feed of the daemon, and queues what is due.
func (t *Tracker) Observe(f notify.Feed, now time.Time) {
	t.Cluster, t.Node = f.Cluster, f.Node
	t.observed = now
	t.peers.update(f.Senders, t.target, t.isOnlyDownForOthers(), now)
	t.Others = slices.Sorted(maps.Keys(t.peers.running))

	// The end of an alert is in doubt while the daemon is not ready, the feed has no room for it, or none of its nodes is heard.
	t.unheard = f.Unheard
	isBlind := slices.Contains(f.Unheard, f.Node)
	t.follow(f.Alerts, now, func(a notify.Alert) bool {
		return isBlind || slices.Contains(f.Omitted, a.ID) || (len(a.Nodes) > 0 && len(t.heard(a.Nodes)) == 0)
	})

	t.share(now)
	t.tell(time.Duration(t.peers.rank(t.Node, t.Queue.isFailing(now), now))*turn, now)
}

// heard returns those of the nodes whose problems are known.
func (t *Tracker) heard(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(t.unheard, node) })
}

// follow notes which alerts are active.
func (t *Tracker) follow(alerts []notify.Alert, now time.Time, isInDoubt func(notify.Alert) bool) {
	active := map[record.AlertID]bool{}
	for _, a := range alerts {
		if a.Notice && !t.wantsNotices {
			continue
		}
		active[a.ID] = true

		w := t.find(a.ID)
		if w == nil {
			w = &watch{}
			t.Watches = append(t.Watches, w)
		}
		w.appear(a, now)
	}

	for _, w := range t.Watches {
		if !active[w.Alert.ID] {
			w.disappear(now)
			if w.Open && isInDoubt(w.Alert) {
				w.changed = now
			}
		}
	}

	t.Watches = slices.DeleteFunc(t.Watches, func(w *watch) bool { return !w.Open && !w.isActive && now.Sub(w.changed) >= calm })
}

func (t *Tracker) find(id record.AlertID) *watch {
	if i := slices.IndexFunc(t.Watches, func(w *watch) bool { return w.Alert.ID == id }); i >= 0 {
		return t.Watches[i]
	}
	return nil
}

func (w *watch) appear(a notify.Alert, now time.Time) {
	// The end of an alert repeats the words of its message, and names all nodes that have had it.
	if w.Open {
		a.Problem = w.Alert.Problem
	}
	if !w.isActive && !w.Open {
		w.Affected = nil
	}
	w.Alert, w.Affected = a, slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.Affected, a.Nodes))))

	if w.isActive {
		return
	}

	if now.Sub(w.changed) > blink {
		w.lasted = 0
	}

	w.isActive, w.changed = true, now
	if !w.Open && !w.Flapping {
		w.Began, w.waiting = now, now
	}
}

func (w *watch) disappear(now time.Time) {
	if !w.isActive {
		return
	}

	if !w.Open && !w.Flapping && !w.Alert.Planned && !w.Alert.Notice {
		// One long appearance is no flapping. It goes untold if this notifier has left it to others.
		appearance := min(max(now.Sub(w.waiting), 0), settle)
		w.lasted = min(w.lasted+appearance, settle)
		w.brief += appearance
		w.Flapping, w.waiting = w.brief >= flapTotal, now
	}
	w.isActive, w.isTold, w.changed = false, false, now
}

// share settles which alerts belong to this notifier.
func (t *Tracker) share(now time.Time) {
	t.inherit(now)

	for _, w := range t.Watches {
		w.hasLastWord = t.Queue.has(w.Alert.ID) || w.hasLastWord && w.Open != w.isActive
		if owner, isOwned := t.peers.owner(w.Alert.ID, t.Inherited, now); isOwned && !w.hasLastWord {
			if !w.Open && !w.isActive {
				w.changed = now // an heir must still know the alert
			}
			if w.waiting.Before(now) { // a later time is the pause of a withdrawn alert
				w.waiting = now
			}
			w.brief = 0
			w.isTold = w.isActive
			w.Open = w.Open && (t.Node < owner || !t.peers.isRunning(owner))
			w.Flapping = w.Flapping && w.Open
		}
	}
}

// inherit takes the alerts of notifiers that are down, each once. One that returns gets those back that are still open.
// It does not know that the others have ended, so its claim to them stays void.
func (t *Tracker) inherit(now time.Time) {
	next := claims{}
	for node, ids := range t.Inherited {
		for _, id := range ids {
			w := t.find(id)
			goesBack := t.peers.isRunning(node) && w != nil && (w.Open || w.isTold)
			if t.peers.sender(node).Has(id) && !goesBack {
				next[node] = append(next[node], id)
			}
		}
	}

	for node, ids := range t.peers.orphans(now) {
		for _, id := range ids {
			if slices.Contains(next[node], id) {
				continue
			}

			// All heirs take it. Before they can tell its end, all but one give it up.
			next[node] = append(next[node], id)
			if w := t.find(id); w != nil && !w.Open {
				w.Open, w.changed = true, now
			}
		}
	}
	t.Inherited = next
}

// tell queues one message if an alert or an end is due. delay is the time that this notifier leaves to those before it.
func (t *Tracker) tell(delay time.Duration, now time.Time) {
	remaining := map[*watch]time.Duration{}
	for _, w := range t.Watches {
		if left, isNews := t.remaining(w, delay, now); isNews {
			remaining[w] = left
		}
	}
	if len(remaining) == 0 || slices.Min(slices.Collect(maps.Values(remaining))) > 0 {
		return
	}

	var events []Event
	for _, w := range t.Watches {
		if left, isNews := remaining[w]; isNews && left <= gather {
			e := w.toggle(now)
			if e.State == Resolved {
				e.Nodes = t.heard(e.Nodes) // the others may still have the problem
			}
			events = append(events, e)
		}
	}
	t.Queue.add(events)
}

// remaining returns the time until an alert or its end is due. It closes an alert that another one has replaced.
func (t *Tracker) remaining(w *watch, delay time.Duration, now time.Time) (_ time.Duration, isNews bool) {
	switch {
	case !w.Open && (w.isActive || w.Flapping):
		if t.Queue.isFailing(now) && t.isAboutTarget(w.Alert.Problem) {
			w.waiting = now
			return 0, false
		}
		if w.Alert.Planned {
			return reboot + delay - now.Sub(w.waiting), true
		}
		return settle + delay - min(w.lasted, w.brief) - now.Sub(w.waiting), true

	case w.Open && !w.isActive:
		if next := t.successor(w); next != nil {
			_, isOwned := t.peers.owner(next.Alert.ID, t.Inherited, now)
			w.Open, w.changed = !next.Open && !isOwned, now
			if !w.Open {
				next.replace(w)
			}
			return 0, false
		}
		if w.Flapping {
			return calm - now.Sub(w.changed), true
		}
		return settle - now.Sub(w.changed), !w.Alert.Notice
	}
	return 0, false
}

func (t *Tracker) isAboutTarget(p record.Problem) bool {
	return p.Code == notify.CodeUndelivered && p.Subject == notify.TargetSubject(t.target)
}

// toggle opens or closes an alert, and returns the event.
func (w *watch) toggle(now time.Time) Event {
	e := Event{ID: w.Alert.ID, State: Firing, Problem: w.Alert.Problem, Nodes: w.Alert.Nodes, Began: w.Began}

	switch w.Open, w.brief = !w.Open, 0; {
	case w.Alert.Notice:
		e.State = Notice
	case w.Open:
		w.Times++
		w.Flapping = w.Flapping || w.Times >= flapCount
		e.Flapping = w.Flapping
	default:
		e.State, e.Nodes, e.Ended, e.Flapping = Resolved, w.Affected, w.changed, w.Flapping
		e.Replaced = w.Replaced
		w.Replaced = nil
		if w.Flapping {
			w.Times, w.Flapping = 0, false
		}
		w.changed = now
	}
	return e
}

// Sender returns what the other notifiers must know of this one.
func (t *Tracker) Sender(now time.Time) record.Sender {
	s := record.Sender{Target: t.target, Failing: t.Queue.isFailing(now)}

	// An alert whose end is still queued counts as delivered, so that an heir tells the end.
	for _, e := range slices.Concat(t.Queue.Refused.Events, t.Queue.Events) {
		switch {
		case s.Has(e.ID):
		case e.State == Resolved:
			s.Delivered = append(s.Delivered, e.ID)
		default:
			s.Queued = append(s.Queued, e.ID)
		}
	}

	// The open ones come first, in case the lists are cut.
	var delivered []record.AlertID
	for _, w := range t.Watches {
		if w.Open && !s.Has(w.Alert.ID) {
			delivered = append(delivered, w.Alert.ID)
		}
	}
	s.Delivered = append(delivered, s.Delivered...)
	slices.Reverse(s.Queued)

	return (&record.Alerting{Senders: []record.Sender{s}}).Normalize().Senders[0]
}
