package record

import (
	"errors"
	"slices"

	"github.com/poplin-net/poplin/schema/text"
)

// Alerting is what the notifiers of a cluster need from a node. It must not be changed.
type Alerting struct {
	// Problems are the serious problems that only this node can see, with shortened texts.
	Problems []Problem `json:"problems,omitempty"`
	// Omitted are the alerts for which Problems has no room. They have not ended.
	Omitted []AlertID `json:"omitted,omitempty"`
	// Senders has one entry for each target of the node's notifier.
	Senders []Sender `json:"senders,omitempty"`
}

// Sender is the state of a notifier for one target. Notifiers whose targets have the same name share the work.
type Sender struct {
	Target string `json:"target"`
	// Down says that the notifier or its node does not answer, and Failing that the target does not take its messages.
	Down    bool `json:"down,omitempty"`
	Failing bool `json:"failing,omitempty"`
	// Delivered and Queued are the open alerts of which the sender has told the target, or will.
	Delivered []AlertID `json:"delivered,omitempty"`
	Queued    []AlertID `json:"queued,omitempty"`
}

// AlertID identifies an alert. All nodes compute the same one.
type AlertID uint32

// Limits of an Alerting.
const (
	MaxAlertingProblems = 8
	MaxSenders          = 8
	MaxSenderAlerts     = 128 // in each of its lists, and in Omitted
)

// Has reports whether the sender is responsible for an alert.
func (s Sender) Has(id AlertID) bool {
	return slices.Contains(s.Delivered, id) || slices.Contains(s.Queued, id)
}

// Normalize returns a itself if it is nil or within the limits, and otherwise a copy that is.
func (a *Alerting) Normalize() *Alerting {
	if a.check() == nil {
		return a
	}

	out := &Alerting{Omitted: a.Omitted[:min(len(a.Omitted), MaxSenderAlerts)]}
	for _, p := range a.Problems[:min(len(a.Problems), MaxAlertingProblems)] {
		out.Problems = append(out.Problems, p.shortened())
	}
	for _, s := range a.Senders[:min(len(a.Senders), MaxSenders)] {
		s.Target = text.Truncate(s.Target, maxRevision)
		s.Delivered = s.Delivered[:min(len(s.Delivered), MaxSenderAlerts)]
		s.Queued = s.Queued[:min(len(s.Queued), MaxSenderAlerts)]
		out.Senders = append(out.Senders, s)
	}
	return out
}

func (a *Alerting) check() error {
	if a == nil {
		return nil
	}

	isLarge := func(s Sender) bool {
		return len(s.Target) > maxText || max(len(s.Delivered), len(s.Queued)) > MaxSenderAlerts
	}
	switch {
	case len(a.Problems) > MaxAlertingProblems || slices.ContainsFunc(a.Problems, Problem.isTooLong):
		return errors.New("too many or too long problems")
	case len(a.Senders) > MaxSenders || len(a.Omitted) > MaxSenderAlerts || slices.ContainsFunc(a.Senders, isLarge):
		return errors.New("too many senders or alerts")
	}
	return nil
}
