package tracker

import (
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

const (
	// maxBacklog is the number of waiting messages that are still sent one by one.
	maxBacklog = 5

	// A target gets burst messages in a row, and then one in each pace.
	burst = 20
	pace  = time.Minute

	// Pauses grow from firstRetry to lastRetry, which makes under 100 requests a day. ntfy.sh allows 250, and counts
	// those that it refuses. Without a connection no quota is used, and the pauses end at lastReconnect.
	firstRetry    = 2 * time.Second
	lastRetry     = 30 * time.Minute
	lastReconnect = 20 * time.Second
	// lastProbe is the longest pause before a message that no other one waits for.
	lastProbe = 2 * time.Hour

	// Every probeInterval-th failure is followed by the shorter forms, since some receivers refuse a text with 403 or 500.
	probeInterval = 8
	// maxMissed is how long messages are kept for a recipient while the other recipients have them.
	maxMissed = 24 * time.Hour
)

// Form is how much a message says about its events.
type Form int

// The forms, in the order in which they are tried.
const (
	Full Form = iota
	Headlines
	Counts // has no text of an alert
)

// Batch is the content of one message.
type Batch struct {
	Cluster, Node string
	Events        []Event
	Form          Form
	// Dropped and GivenUp count the events that the target will never get.
	Dropped, GivenUp int
	// Recipients is empty if the message is for all recipients of the target.
	Recipients []int

	source *postponed // nil for the queue itself
}

// delivery is the state of the attempts to send that does not outlast a restart.
type delivery struct {
	limit     *rate.Limiter
	isSending bool
	// shortened is the next attempt, if the target has refused a longer form of it.
	shortened *Batch
}

func newDelivery() delivery { return delivery{limit: rate.NewLimiter(rate.Every(pace), burst)} }

// Next returns the message to send now, if there is one. The caller must pass its result to Done.
func (t *Tracker) Next(now time.Time) (_ Batch, found bool) {
	d := &t.delivery
	q := &t.Queue
	allowed := d.limit.TokensAt(now)
	if d.isSending || !q.Retry.allows(q.Batches, now) || allowed < 1 {
		return Batch{}, false
	}

	b := Batch{Cluster: t.Cluster, Node: t.Node, Dropped: q.Dropped, GivenUp: q.GivenUp}
	switch {
	case d.shortened != nil:
		b = *d.shortened
	case len(q.Events) > 0:
		b.Events = q.head(allowed < 2)
	case q.Refused.isDue(now):
		b.source = &q.Refused
		b.Events = slices.Clone(q.Refused.Events)
	case q.Missed.isDue(now):
		b = Batch{Cluster: t.Cluster, Node: t.Node, Events: slices.Clone(q.Missed.Events), Recipients: q.Missed.Recipients}
		b.source = &q.Missed
	default:
		return Batch{}, false
	}

	// Notices go ahead in a message of their own. After a problem, they would read as its end.
	if slices.ContainsFunc(b.Events, func(e Event) bool { return e.State == Notice }) {
		b.Events = slices.DeleteFunc(b.Events, func(e Event) bool { return e.State != Notice })
	}

	d.isSending = true
	return b, true
}

// Outcome says what has become of a message.
type Outcome int

// The outcomes of an attempt.
const (
	Sent Outcome = iota
	Waiting
	Shortened
	GivenUp
)

// Done takes the result of sending a message.
func (t *Tracker) Done(b Batch, err error, now time.Time) Outcome {
	q := &t.Queue
	f := attempt.FailureOf(err)
	t.delivery.isSending = false
	t.delivery.shortened = nil

	switch {
	case b.source == &q.Missed:
		return q.noteResent(b, err, now)

	case err == nil || f.Kind == attempt.Partial:
		q.noteSent(b, f, now)
		if b.Events[0].State != Notice || len(q.Events) == 0 { // a notice must not take the turn of a problem
			t.delivery.limit.AllowN(now, 1)
		}
		return Sent

	case b.Form < Counts && q.Retry.blamesMessage(f):
		b.Form++
		t.delivery.shortened = &b
		q.Retry.At = now.Add(f.RetryAfter)
		return Shortened
	}

	outcome := Waiting
	t.withdrawAlertAboutTarget(now)
	if f.Kind == attempt.Refused {
		outcome = GivenUp
		t.delivery.limit.AllowN(now, 1)
		q.giveUp(b, now)
	}

	// A strict limit may never allow the long form and the short one in a row.
	if f.Kind == attempt.Limited && b.Form > Full && q.has(b.Events[0].ID) {
		t.delivery.shortened = &b
	}

	q.noteFailure(f, now)
	return outcome
}

// retry is the state of the back-off.
type retry struct {
	// Cause says why the last attempt has failed.
	Cause string `json:"cause,omitempty"`
	// Failures counts the failed attempts that have reached the target.
	Failures int       `json:"failures,omitempty"`
	At       time.Time `json:"at,omitzero"`
	// EarlyBatch is the number of a future message that ends the pause, or zero.
	EarlyBatch uint64 `json:"earlyBatch,omitempty"`
}

func (r retry) allows(newest uint64, now time.Time) bool {
	return hasCome(r.At, now) || (r.EarlyBatch > 0 && newest >= r.EarlyBatch)
}

// hasCome reports whether a pause is over. No pause ends as late as it seems to after the clock was set far back.
func hasCome(end, now time.Time) bool {
	return !now.Before(end) || end.Sub(now) > attempt.MaxRetryAfter
}

// blamesMessage reports whether a shorter message is worth an attempt.
func (r retry) blamesMessage(f attempt.Failure) bool {
	return f.Kind == attempt.Refused || (f.Kind == attempt.Failed && f.RetryAfter == 0 && (r.Failures+1)%probeInterval == 0)
}

// backoff returns the pause after n failures, each of which multiplies it by factor.
func backoff(n int, factor float64) time.Duration {
	return max(firstRetry, time.Duration(min(math.Pow(factor, float64(n)), lastRetry.Seconds()))*time.Second)
}

// noteFailure sets the time of the next attempt.
func (q *queue) noteFailure(f attempt.Failure, now time.Time) {
	if len(q.Events) == 0 && len(q.Refused.Events) == 0 {
		q.FailingSince = time.Time{}
		q.Retry = retry{Cause: f.Cause, At: now.Add(f.RetryAfter)}
		return
	}
	if q.FailingSince.IsZero() || q.FailingSince.After(now) { // the clock may have been set back since it was saved
		q.FailingSince = now
	}

	next := retry{Cause: f.Cause, Failures: q.Retry.Failures}
	var pause time.Duration
	switch f.Kind {
	case attempt.Unreachable:
		pause = min(max(now.Sub(q.FailingSince), firstRetry), lastReconnect)
	case attempt.Limited:
		next.Failures++
		pause = backoff(next.Failures, 2)
	case attempt.Failed:
		next.Failures++
		pause = backoff(next.Failures, 4.0/3)

		// A new alert need not wait for a target that may have recovered. That ends every other pause at most.
		if f.RetryAfter == 0 && hasCome(q.Retry.At, now) {
			next.EarlyBatch = q.Batches + 1
		}
	}

	next.At = now.Add(max(pause, f.RetryAfter))
	q.Retry = next
}

// RetryNow ends all pauses, because the target may have a new URL.
func (t *Tracker) RetryNow() {
	t.Queue.Retry = retry{Cause: t.Queue.Retry.Cause}
	t.Queue.Refused.RetryAt = time.Time{}
	t.Queue.Missed.RetryAt = time.Time{}
}

// isOnlyDownForOthers reports whether the target has taken the news that another node cannot reach it.
func (t *Tracker) isOnlyDownForOthers() bool {
	return slices.ContainsFunc(t.Watches, func(w *watch) bool {
		return w.Open && t.isAboutTarget(w.Alert.Problem) && !t.Queue.has(w.Alert.ID)
	})
}

// withdrawAlertAboutTarget takes back the news that another node cannot reach the target. This one cannot either, and
// once the target works, the news is out of date. The next attempt follows much later: the nodes may share a quota.
func (t *Tracker) withdrawAlertAboutTarget(now time.Time) {
	t.Queue.Events = slices.DeleteFunc(t.Queue.Events, func(e Event) bool {
		w := t.find(e.ID)
		if e.State != Firing || !t.isAboutTarget(e.Problem) || w == nil || !w.Open {
			return false
		}

		*w = watch{Alert: w.Alert}
		w.appear(w.Alert, now)
		w.Began = e.Began
		w.waiting = now.Add(min(max(now.Sub(e.Began), calm), lastProbe))
		return true
	})
}

// Failure returns why the last attempt to send has failed, or "".
func (t *Tracker) Failure() string { return t.Queue.Retry.Cause }

// MissesRecipients reports whether some recipients have lacked a message for longer than greylisting takes.
func (t *Tracker) MissesRecipients(now time.Time) bool {
	return len(t.Queue.Missed.Events) > 0 && now.Sub(t.Queue.Missed.Since) >= lastRetry
}

// Works reports whether the target takes this notifier's messages, as far as that is known. A notifier without messages
// of its own finds out when it tells that another one fails.
func (t *Tracker) Works(now time.Time) bool {
	isReported := slices.ContainsFunc(t.Watches, func(w *watch) bool { return w.isActive && t.isAboutTarget(w.Alert.Problem) })
	return !t.Queue.isFailing(now) && (!isReported || t.Failure() == "")
}
