package tracker

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/poplin-net/poplin/overlay/record"
)

// EventState says what has happened to an alert.
type EventState string

// The states of an event.
const (
	Firing   EventState = "firing"
	Resolved EventState = "resolved"
	Notice   EventState = "notice"
	Test     EventState = "test"
)

// Event is the beginning or the end of an alert.
type Event struct {
	ID       record.AlertID `json:"id"`
	State    EventState     `json:"state"`
	Problem  record.Problem `json:"problem"`
	Nodes    []string       `json:"nodes,omitempty"`
	Began    time.Time      `json:"began"`
	Ended    time.Time      `json:"ended,omitzero"`
	Flapping bool           `json:"flapping,omitempty"`
	// Batch is the number of the message that the event was queued for.
	Batch uint64 `json:"batch"`
}

const (
	maxQueued = 500 // events
	// maxBacklog is the number of waiting messages that are still sent one by one.
	maxBacklog = 5

	// A target gets burst messages in a row, and then one in each pace.
	burst = 20
	pace  = time.Minute

	firstRetry = 2 * time.Second
	lastRetry  = 20 * time.Second
	// outage is how long deliveries fail before that is a problem, and other notifiers go first.
	outage = time.Minute
)

// queue has the events that the target has not taken yet, oldest first.
type queue struct {
	Events []Event `json:"events,omitempty"`
	// Dropped counts the older events for which there was no room.
	Dropped int    `json:"dropped,omitempty"`
	Batches uint64 `json:"batches,omitempty"`
	// FailingSince is the time of the first failed attempt since the last success.
	FailingSince time.Time `json:"failingSince,omitzero"`
}

func (q *queue) isFailing(now time.Time) bool {
	return !q.FailingSince.IsZero() && now.Sub(q.FailingSince) >= outage
}

func (q *queue) has(id record.AlertID) bool {
	return slices.ContainsFunc(q.Events, func(e Event) bool { return e.ID == id })
}

func (q *queue) add(events []Event) {
	q.Batches++
	for _, e := range events {
		e.Batch = q.Batches
		q.Events = append(q.Events, e)
	}

	if excess := len(q.Events) - maxQueued; excess > 0 {
		q.Events = slices.Delete(q.Events, 0, excess)
		q.Dropped += excess
	}
}

// delivery is the state of the attempts to send.
type delivery struct {
	limit     *rate.Limiter
	isSending bool

	failure string
	retryAt time.Time
}

func newDelivery() delivery { return delivery{limit: rate.NewLimiter(rate.Every(pace), burst)} }

// Batch is the content of one message.
type Batch struct {
	Cluster, Node string
	Events        []Event
	Dropped       int
}

// Next returns the message to send now, if there is one. The caller must pass its result to Done.
func (t *Tracker) Next(now time.Time) (_ Batch, found bool) {
	d, events := &t.delivery, t.Queue.Events
	allowed := d.limit.TokensAt(now)
	if len(events) == 0 || d.isSending || now.Before(d.retryAt) || allowed < 1 {
		return Batch{}, false
	}

	// A long backlog, or a storm that has used up the burst, becomes one message.
	first, last := events[0].Batch, events[len(events)-1].Batch
	if last-first < maxBacklog && allowed >= 2 {
		last = first
	}

	d.isSending = true
	events = slices.DeleteFunc(slices.Clone(events), func(e Event) bool { return e.Batch > last })
	return Batch{Cluster: t.Cluster, Node: t.Node, Events: events, Dropped: t.Queue.Dropped}, true
}

// Done takes the result of sending a message.
func (t *Tracker) Done(b Batch, err error, now time.Time) {
	d, q := &t.delivery, &t.Queue
	d.isSending = false

	if err == nil {
		d.limit.AllowN(now, 1)
		last := b.Events[len(b.Events)-1].Batch
		q.Events = slices.DeleteFunc(q.Events, func(e Event) bool { return e.Batch <= last })
		q.Dropped -= b.Dropped
	} else {
		t.withdrawAlertAboutTarget(now)
	}

	if err == nil || len(q.Events) == 0 {
		q.FailingSince, d.failure = time.Time{}, ""
		return
	}

	if q.FailingSince.IsZero() || q.FailingSince.After(now) { // the clock may have been set back since it was saved
		q.FailingSince = now
	}
	d.failure = err.Error()
	d.retryAt = now.Add(min(max(now.Sub(q.FailingSince), firstRetry), lastRetry))
}

// isOnlyDownForOthers reports whether the target has taken the news that another node cannot reach it.
func (t *Tracker) isOnlyDownForOthers() bool {
	return slices.ContainsFunc(t.Watches, func(w *watch) bool {
		return w.Open && t.isAboutTarget(w.Alert.Problem) && !t.Queue.has(w.Alert.ID)
	})
}

// withdrawAlertAboutTarget takes back the news that another node cannot reach the target. This one cannot either, and
// once the target works, the news is out of date. The next attempt follows much later.
func (t *Tracker) withdrawAlertAboutTarget(now time.Time) {
	t.Queue.Events = slices.DeleteFunc(t.Queue.Events, func(e Event) bool {
		w := t.find(e.ID)
		if e.State != Firing || !t.isAboutTarget(e.Problem) || w == nil || !w.Open {
			return false
		}

		*w = watch{Alert: w.Alert}
		w.appear(w.Alert, now)
		w.waiting = now.Add(calm)
		return true
	})
}

// Failure returns why the last attempt to send has failed, or "".
func (t *Tracker) Failure() string { return t.delivery.failure }
