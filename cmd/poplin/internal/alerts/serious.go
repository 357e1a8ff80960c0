package alerts

import (
	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/overlay/record"
)

const (
	codeBlocked     record.ProblemCode = "revision-blocked"
	codeCutOff      record.ProblemCode = "cut-off"
	codeNoEndpoints record.ProblemCode = "no-endpoints"
	codeUnlisted    record.ProblemCode = "node-unlisted"
)

// origin says how a node learns of the problems with one code.
type origin int

const (
	// fromStatus problems are in the status of the node that has them, which publishes them.
	fromStatus origin = iota + 1
	// fromProxies problems are published too, but status lists only the first few.
	fromProxies
	// fromEveryNode problems follow from the documents and from gossip, so each node finds them by itself.
	fromEveryNode
)

// seriousWarnings are the warnings that a person must act on, as on all critical problems. Tests compare them with the
// manual and with the alert rules for Prometheus.
var seriousWarnings = map[record.ProblemCode]origin{
	"peer-failed":          fromEveryNode,
	notify.CodeDaemonLost:  fromEveryNode,
	codeNoEndpoints:        fromEveryNode,
	"route-no-endpoints":   fromEveryNode,
	"route-refused":        fromEveryNode,
	"certificate-missing":  fromProxies,
	"certificate-expiring": fromProxies,
	"policy-denials":       fromStatus,
	notify.CodeUndelivered: fromStatus,

	"revocation-unconfirmed": fromStatus,
}

// originOf returns 0 for a problem that is not serious.
func originOf(p record.Problem) origin {
	switch {
	case p.Code == codeCutOff: // it sums up the failed nodes
		return fromEveryNode
	case p.Critical:
		return fromStatus
	}
	return seriousWarnings[p.Code]
}

// isPublished reports whether a problem is serious, and other nodes can learn of it only from the node that has it.
func isPublished(p record.Problem) bool {
	origin := originOf(p)
	return origin == fromStatus || origin == fromProxies
}
