package syncstate

import (
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/source"
)

// IsStale reports whether `poplin sync` has stopped.
func IsStale(agent *Status, now time.Time) bool {
	return !agent.StaleAfter.IsZero() && now.After(agent.StaleAfter)
}

// Delivery returns what peers learn about `poplin sync`. agent may be nil.
func Delivery(agent *Status, now time.Time) (out record.Delivery) {
	if agent == nil {
		return out
	}

	if r := agent.Refused; r != nil {
		out.Refused = record.Rejection{Revision: source.Tree{Revision: r.Revision}.Label(), Error: r.Reason}
	}

	switch {
	case IsStale(agent, now) && agent.Fetched.IsZero():
		out.Failure = "poplin sync has stopped before its first fetch"
	case IsStale(agent, now):
		out.Failure = "poplin sync has stopped; its last fetch was at " + agent.Fetched.UTC().Format(time.RFC3339)
	case agent.Error != "":
		out.Failure = "poplin sync cannot fetch: " + agent.Error
	}
	return out
}
