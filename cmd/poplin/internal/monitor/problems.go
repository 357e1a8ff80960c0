// Package monitor checks whether what the rounds have applied works, and collects the problems of a node.
//
//	problems.go, health.go      the problems of all parts of the daemon, and what peers learn of them
//	paths.go                    probes through the overlay
//	firewall.go, unserved.go    rules of other programs, and the load-balancer addresses that they block
//	conntrack.go                full tables of connections
//	address_owners.go           connections of pods that have ended
//	dns.go                      listeners and upstreams of the DNS server
//	disk.go                     a state directory that cannot be written
//	forged.go                   packets with a false source
//	denials.go, denial_log.go   what NetworkPolicy denies
//	lasting_denials.go          pods that it keeps denying
//	open_connections.go         connections that it has not checked since they were made
//	verdicts.go                 whether a revision would deny them
//	survey.go                   the denials and open connections of all nodes
package monitor

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
)

// The codes by which Rank tells causes from effects.
const (
	codeOverlaySilent record.ProblemCode = "overlay-silent"
	codeFirewallDrops record.ProblemCode = "firewall-drops"
	codeRoutingRule   record.ProblemCode = "routing-rule"
	codeUnderlayDown  record.ProblemCode = "underlay-down"
	codeUnderlayInVRF record.ProblemCode = "underlay-in-vrf"
	codeModuleMissing record.ProblemCode = "kernel-module-missing"
	codeNodeUnlisted  record.ProblemCode = "node-unlisted"
	codeKeyDiffers    record.ProblemCode = "node-key-differs"
)

// Source is a part of the daemon that has problems.
type Source struct {
	// Problems returns the current ones. Any goroutine may call it, once a round has computed a desired state.
	Problems func(rounds.Snapshot) []view.Problem
	// Costly says that Problems reads the host or all documents.
	Costly bool
}

// Problems has the problems that its sources last reported. Some sources wait for a round or read the
// host, so a brief status takes their problems from here. It is safe for concurrent use.
type Problems struct {
	Sources []Source
	latest  atomic.Pointer[problemReading]
}

// problemReading is immutable.
type problemReading struct {
	bySource [][]view.Problem
	// costlyAt and revision say when the costly sources were asked.
	costlyAt time.Time
	revision *revision.Revision
}

// Read asks the sources for their problems. It skips the costly ones if their last answers are
// younger than maxAge, and are about the same documents and containers.
func (c *Problems) Read(snap rounds.Snapshot, maxAge time.Duration) []view.Problem {
	last := c.latest.Load()
	next := &problemReading{costlyAt: time.Now(), revision: snap.Inputs.Revision}
	reuses := last != nil && last.revision == next.revision && next.costlyAt.Sub(last.costlyAt) < maxAge
	if reuses {
		next.costlyAt = last.costlyAt
	}

	for i, source := range c.Sources {
		if source.Costly && reuses {
			next.bySource = append(next.bySource, last.bySource[i])
		} else {
			next.bySource = append(next.bySource, source.Problems(snap))
		}
	}

	if reuses {
		c.latest.CompareAndSwap(last, next) // a full reading from the meantime is newer
	} else {
		c.latest.Store(next)
	}
	return slices.Concat(next.bySource...)
}

// Last returns the result of the last Read, and whether there was one.
func (c *Problems) Last() ([]view.Problem, bool) {
	if last := c.latest.Load(); last != nil {
		return slices.Concat(last.bySource...), true
	}
	return nil, false
}

// followsFromRemoval reports whether a node has a problem because the others no longer talk to it.
// The remedy of such a problem would mislead.
func followsFromRemoval(p view.Problem) bool {
	return slices.Contains([]record.ProblemCode{
		"gossip-source", "gossip-lost", "cut-off", "peer-failed", "nodes-behind", "subnet-lost",
		"peer-unverified", "claim-without-node", "container-not-joined", "no-endpoints", "route-no-endpoints", "address-unannounced",
	}, p.Code)
}

// Rank sorts causes on this host first and warnings last. It omits that the overlay is
// silent if such a cause is known, and what follows from a missing Node document or a wrong key.
func Rank(problems []view.Problem) []view.Problem {
	if slices.ContainsFunc(problems, func(p view.Problem) bool { return p.Code == codeNodeUnlisted }) {
		problems = slices.DeleteFunc(problems, followsFromRemoval)
	}

	if slices.ContainsFunc(problems, func(p view.Problem) bool { return p.Code == codeKeyDiffers }) {
		problems = slices.DeleteFunc(problems, func(p view.Problem) bool { return p.Code == "peer-unverified" })
	}

	causes := []record.ProblemCode{
		codeNodeUnlisted, codeKeyDiffers, codeFirewallDrops, codeRoutingRule, codeUnderlayDown, codeUnderlayInVRF, codeModuleMissing,
	}
	isCause := func(p view.Problem) bool {
		return p.Critical && slices.Contains(causes, p.Code)
	}
	if slices.ContainsFunc(problems, isCause) {
		problems = slices.DeleteFunc(problems, func(p view.Problem) bool { return p.Code == codeOverlaySilent })
	}

	slices.SortStableFunc(problems, func(a, b view.Problem) int {
		return cmp.Or(compile.CompareTrueFirst(a.Critical, b.Critical), compile.CompareTrueFirst(isCause(a), isCause(b)))
	})
	return problems
}
