package record

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

// Problem is something that an operator has to solve. Programs read Code, Subject and
// Severity. What and Remedy are for people, and may change in any release.
type Problem struct {
	What string `json:"what"`
	// Remedy is the command or the edit that solves it.
	Remedy string `json:"remedy"`
	// Critical says that the node does not follow the newest documents, or that traffic fails
	// because of the node or its network. All other problems are warnings. See WithSeverity.
	Critical bool `json:"critical,omitempty"`

	Code ProblemCode `json:"code,omitempty"`
	// Subject is what has the problem: a kind and a name, such as "pod default/web-1", or only a
	// word, such as "host" or "peers".
	Subject string `json:"subject,omitempty"`

	// Unsure says that the node cannot judge the subject now, or that another problem explains this one.
	// Such a problem is in no status, and neither begins nor ends an alert.
	Unsure bool `json:"-"`
}

// SubjectKind is the kind of what has a problem, such as "pod" or "host".
type SubjectKind string

// About returns the parts of the subject. Gossip and JSON have them in one string, and only this method splits it.
func (p Problem) About() (kind SubjectKind, name string) {
	word, name, _ := strings.Cut(p.Subject, " ")
	return SubjectKind(word), name
}

// Health sums up the problems of a node for the other nodes.
type Health struct {
	Critical int `json:"critical,omitempty"`
	Warnings int `json:"warnings,omitempty"`
	// Worst is the first problem of the node's status, with shortened texts.
	Worst Problem `json:"worst,omitzero"`
	// Alerting is here because it is large and seldom changes, so most deltas must omit it. It is a pointer to keep Health
	// comparable: a node keeps the pointer until the content changes.
	Alerting *Alerting `json:"alerting,omitempty"`
}

// HealthOf sums up problems, of which the first is the worst.
func HealthOf(problems []Problem) Health {
	var h Health
	for _, p := range problems {
		if p.Critical {
			h.Critical++
		} else {
			h.Warnings++
		}
	}

	if len(problems) > 0 {
		h.Worst = problems[0]
	}
	return h.normalize()
}

// Urgency reports the two changes since before that no rate limit may delay. Without the first critical problem,
// peers would show the node as working. Without the state of its notifier, they would repeat its messages.
func (h Health) Urgency(before Health) (firstCritical, sendersChanged bool) {
	return h.Critical > 0 && before.Critical == 0, !reflect.DeepEqual(h.senders(), before.senders())
}

func (h Health) senders() []Sender {
	if h.Alerting == nil {
		return nil
	}
	return h.Alerting.Senders
}

// maxProblems limits the counts of a Health, so that sums of them do not overflow.
const maxProblems = 1 << 20

func (h Health) normalize() Health {
	h.Critical = min(max(h.Critical, 0), maxProblems)
	h.Warnings = min(max(h.Warnings, 0), maxProblems)

	h.Worst = h.Worst.shortened()
	h.Alerting = h.Alerting.Normalize()
	return h
}

func (p Problem) shortened() Problem {
	p.Code = ProblemCode(text.Truncate(string(p.Code), maxRevision))
	p.Subject = text.Clip(p.Subject, maxRejected)
	p.What = text.Clip(p.What, maxText)
	p.Remedy = text.Clip(p.Remedy, maxText)
	return p
}

func (p Problem) isTooLong() bool {
	return max(len(p.Code), len(p.Subject), len(p.What), len(p.Remedy)) > maxText
}

func (h Health) check() error {
	if min(h.Critical, h.Warnings) < 0 || max(h.Critical, h.Warnings) > maxProblems {
		return errors.New("invalid number of problems")
	}
	if h.Worst.isTooLong() {
		return errors.New("text of a problem is too long")
	}
	return h.Alerting.check()
}

// UnmarshalJSON drops unknown fields, so that the severity of Worst does not count as the field
// of a newer release. Most deltas omit Health, so new fields of a head belong beside it.
func (h *Health) UnmarshalJSON(data []byte) error {
	type fields Health // without this method

	return json.Unmarshal(data, (*fields)(h))
}

// ProblemCode names a kind of problem, such as "peer-failed". docs/reference/problems.md lists all codes.
type ProblemCode string

// Severity says how urgent a problem is.
type Severity string

// The severities.
const (
	SeverityWarning  Severity = "warning"
	SeverityCritical Severity = "critical"
)

// Severity returns the severity of the problem.
func (p Problem) Severity() Severity {
	if p.Critical {
		return SeverityCritical
	}
	return SeverityWarning
}

// MarshalJSON encodes the fields and the severity.
func (p Problem) MarshalJSON() ([]byte, error) {
	type fields Problem // without this method

	return json.Marshal(struct {
		fields
		Severity Severity `json:"severity"`
	}{fields(p), p.Severity()})
}
