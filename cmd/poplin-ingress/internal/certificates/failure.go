package certificates

import (
	"strings"
	"time"
	"unicode"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// maxBackoff bounds the delay that the ACME server or a peer can ask for. It is Let's Encrypt's longest period.
	maxBackoff = 7 * 24 * time.Hour
	// wastedBackoff follows a certificate that was issued but is unusable. Let's Encrypt issues 5 a week for a name.
	wastedBackoff = 36 * time.Hour
	// wastedRemedy marks the failure of such an order in the records of all releases, so it must not change.
	wastedRemedy = "check the clock of the host, then change spec.ingress.acme.reissue in the Cluster"
	// limitRemedy marks a failure by a rate limit in the same way.
	limitRemedy = "wait for the next attempt: the ACME server limits orders"
	// maxText bounds the texts of a failure, in bytes.
	maxText = 1000
)

// trouble is the part of an ingress.CertificateState that is meant for people. The zero value is no trouble.
type trouble struct {
	Failure string `json:"failure,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
}

// and returns both troubles as one.
func (t trouble) and(other trouble) trouble {
	switch {
	case t.Failure == "":
		return other
	case other.Failure == "":
		return t
	}
	return trouble{Failure: t.Failure + "; " + other.Failure, Remedy: t.Remedy + "; " + other.Remedy}
}

// cleaned returns short, printable lines. The texts may come from a server, a hook or a peer.
func (t trouble) cleaned() trouble {
	clean := func(s string) string {
		words := strings.FieldsFunc(s, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
		return text.Truncate(strings.Join(words, " "), maxText)
	}
	return trouble{Failure: clean(t.Failure), Remedy: clean(t.Remedy)}
}

func printable(err error) string { return trouble{Failure: describe(err)}.cleaned().Failure }

// mentions reports whether the ACME server has named a type of problem. The text keeps that for peers and across restarts.
func (t trouble) mentions(problemType string) bool {
	return strings.Contains(t.Failure, "("+problemType+")")
}

// failure is the last of a series of failed orders.
type failure struct {
	trouble
	// ACME has the settings of the order. A change of them ends the back-off.
	ACME  ingress.ACME `json:"acme"`
	Count uint16       `json:"count"`
	At    time.Time    `json:"at"`
	Retry time.Time    `json:"retry"`
}

// under returns the failure if it happened under the given settings, and otherwise the zero value. f may be nil.
func (f *failure) under(acme ingress.ACME) failure {
	if f == nil || f.ACME != acme {
		return failure{}
	}
	return *f
}

// isInFuture reports whether the clock has been set back since the failure. f may be nil.
func (f *failure) isInFuture(now time.Time) bool { return f != nil && f.At.After(now.Add(clockSkew)) }

// isWasted reports whether the order got a certificate that its proxy could not use.
func (f failure) isWasted() bool { return f.Remedy == wastedRemedy }

// isImposed reports whether the wait is due to a limit of the ACME server, which no correction lifts.
func (f failure) isImposed() bool {
	return f.Remedy == limitRemedy || f.isWasted() || f.Retry.Sub(f.At) > orderBackoff(max(f.Count, 1))
}

// next returns the failure that follows f.
func (f failure) next(acme ingress.ACME, t trouble, backoff func(count uint16) time.Duration) *failure {
	count := min(f.Count, 1000) + 1
	now := time.Now().Round(0)
	return &failure{trouble: t.cleaned(), ACME: acme, Count: count, At: now, Retry: now.Add(backoff(count))}
}

// orderBackoff allows at most 4 failures in any hour for the whole class; Let's Encrypt allows 5 for each account.
// It also suspends names that fail for months, so the attempts become rarer after a day.
func orderBackoff(count uint16) time.Duration {
	first := [...]time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute, 45 * time.Minute}
	switch {
	case int(count) <= len(first):
		return first[count-1]
	case count < 28:
		return time.Hour
	}
	return 6 * time.Hour
}

// outageBackoff is for attempts that count against no limit, such as those at a server that cannot be reached.
func outageBackoff(count uint16) time.Duration {
	return 5 * time.Second << min(count-1, 5)
}
