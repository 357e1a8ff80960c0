package tracker

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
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
	// Replaced are the earlier alerts that end with this one. They get no event for their own end.
	Replaced []record.AlertID `json:"replaced,omitempty"`
	// Batch is the number of the message that the event was queued for.
	Batch uint64 `json:"batch"`
}

// age returns how long ago the alert has begun or ended.
func (e Event) age(now time.Time) time.Duration { return now.Sub(cmp.Or(e.Ended, e.Began)) }

const (
	maxQueued = 500 // events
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
	Retry        retry     `json:"retry,omitzero"`

	// Refused has the last event of each alert in the messages that the target has refused in every form. Some services
	// answer like that to a wrong token. GivenUp counts the other events of those messages.
	Refused postponed `json:"refused,omitzero"`
	GivenUp int       `json:"givenUp,omitempty"`
	// Missed has the events that only some recipients have got.
	Missed postponed `json:"missed,omitzero"`
}

func (q *queue) isFailing(now time.Time) bool {
	return !q.FailingSince.IsZero() && now.Sub(q.FailingSince) >= outage
}

func (q *queue) has(id record.AlertID) bool {
	return hasAlert(q.Events, id) || hasAlert(q.Refused.Events, id)
}

func hasAlert(events []Event, id record.AlertID) bool {
	return slices.ContainsFunc(events, func(e Event) bool { return e.ID == id })
}

// Latest returns the last event of each alert, in their order.
func Latest(events []Event) (latest []Event) {
	for i, e := range events {
		if !hasAlert(events[i+1:], e.ID) {
			latest = append(latest, e)
		}
	}
	return latest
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

// head returns the events of the next message. A long backlog, or a storm that has used up the burst, becomes one message.
func (q *queue) head(isStorm bool) []Event {
	first := q.Events[0].Batch
	if isStorm || q.Events[len(q.Events)-1].Batch-first >= maxBacklog {
		return slices.Clone(q.Events)
	}
	return slices.DeleteFunc(slices.Clone(q.Events), func(e Event) bool { return e.Batch != first })
}

func (b Batch) has(e Event) bool {
	return slices.ContainsFunc(b.Events, func(own Event) bool { return own.ID == e.ID && own.Batch == e.Batch })
}

// noteSent removes a message that has reached all recipients but those in f.Missed.
func (q *queue) noteSent(b Batch, f attempt.Failure, now time.Time) {
	q.Events = slices.DeleteFunc(q.Events, b.has)
	q.Dropped -= b.Dropped
	q.GivenUp -= b.GivenUp
	q.FailingSince = time.Time{}
	q.Retry = retry{}

	// The target works, so the refused events are due, unless this message has outdated them.
	q.Refused.remove(func(e Event) bool { return hasAlert(b.Events, e.ID) })
	q.Refused.RetryAt = time.Time{}

	if b.Events[0].State == Notice { // it is not worth a late message
		return
	}

	// A late message must end with what is true, so it also gets the later events of its alerts.
	for _, e := range b.Events {
		if len(f.Missed) > 0 || hasAlert(q.Missed.Events, e.ID) {
			q.Missed.Events = append(q.Missed.Events, e)
		}
	}
	q.Missed.Events = newest(q.Missed.Events)

	if len(f.Missed) > 0 {
		q.Missed.Recipients = slices.Compact(slices.Sorted(slices.Values(slices.Concat(q.Missed.Recipients, f.Missed))))
		q.postponeMissed(f.RetryAfter, now)
	}
}

// postponeMissed lets the newest event set the pause. A recipient that has failed for hours then delays no other.
func (q *queue) postponeMissed(retryAfter time.Duration, now time.Time) {
	m := &q.Missed
	m.postpone(retryAfter, now)

	pause := max(retryAfter, lastReconnect, m.Events[len(m.Events)-1].age(now))
	if early := now.Add(pause); early.Before(m.RetryAt) {
		m.RetryAt = early
	}
}

// noteResent takes the result of a message for the recipients that have missed it.
func (q *queue) noteResent(b Batch, err error, now time.Time) Outcome {
	if err == nil {
		q.Missed.remove(b.has)
		return Sent
	}

	f := attempt.FailureOf(err)
	if f.Kind == attempt.Partial && len(b.Events) == len(q.Missed.Events) {
		q.Missed.Recipients = f.Missed
	}

	if now.Sub(q.Missed.Since) >= maxMissed {
		q.Missed.remove(func(e Event) bool { return e.age(now) >= maxMissed })
	}
	if len(q.Missed.Events) == 0 {
		return GivenUp
	}

	q.postponeMissed(f.RetryAfter, now)
	return Waiting
}

// giveUp takes a message that was refused in every form out of the way of later ones.
func (q *queue) giveUp(b Batch, now time.Time) {
	if b.source != nil && q.FailingSince.IsZero() {
		// The target has just taken another message, so it objects to these very events.
		q.GivenUp += len(b.Events)
		q.Refused.remove(b.has)
		return
	}

	all := q.Refused.Events
	for _, e := range q.Events {
		if b.has(e) {
			all = append(all, e)
		}
	}
	q.Events = slices.DeleteFunc(q.Events, b.has)

	q.Refused.Events = newest(Latest(all))
	q.GivenUp += len(all) - len(q.Refused.Events)
	if len(all) > 0 {
		q.Refused.postpone(0, now)
	}
}

// newest returns the last maxQueued events.
func newest(events []Event) []Event { return events[max(0, len(events)-maxQueued):] }

// postponed has events that are tried again while no other message waits.
type postponed struct {
	Events     []Event   `json:"events,omitempty"`
	Recipients []int     `json:"recipients,omitempty"`
	Since      time.Time `json:"since,omitzero"`
	RetryAt    time.Time `json:"retryAt,omitzero"`
}

func (p *postponed) isDue(now time.Time) bool { return len(p.Events) > 0 && hasCome(p.RetryAt, now) }

// postpone sets the next attempt. The pause is as long as the events have waited, within limits.
func (p *postponed) postpone(retryAfter time.Duration, now time.Time) {
	if p.Since.IsZero() {
		p.Since = now
	}
	p.RetryAt = now.Add(max(retryAfter, lastReconnect, min(now.Sub(p.Since), lastProbe)))
}

func (p *postponed) remove(isDone func(Event) bool) {
	if p.Events = slices.DeleteFunc(p.Events, isDone); len(p.Events) == 0 {
		*p = postponed{}
	}
}
