// Package problems has the one list of a node's problems. Producers return one problem for each subject, and Rank
// orders them by their declarations. Alerts read that list whole, and status shortens it last with SumUp.
package problems

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
)

// Source is a part of the daemon that has problems.
type Source struct {
	// Problems returns the current ones. Any goroutine may call it, once a round has computed a desired state.
	Problems func(round.Snapshot) []record.Problem
	// Costly says that Problems reads the host or all documents.
	Costly bool
}

// List has the problems that its sources last reported. Some sources wait for a round or read the
// host, so a brief status takes their problems from here. It is safe for concurrent use.
type List struct {
	Sources []Source
	latest  atomic.Pointer[problemReading]
}

// problemReading is immutable.
type problemReading struct {
	bySource [][]record.Problem
	// costlyAt and revision say when the costly sources were asked.
	costlyAt time.Time
	revision *revision.Revision
}

// Read asks the sources for their problems. It skips the costly ones if their last answers are
// younger than maxAge, and are about the same documents and containers.
func (c *List) Read(snap round.Snapshot, maxAge time.Duration) []record.Problem {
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
			next.bySource = append(next.bySource, WithSeverities(source.Problems(snap)))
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
func (c *List) Last() ([]record.Problem, bool) {
	if last := c.latest.Load(); last != nil {
		return slices.Concat(last.bySource...), true
	}
	return nil, false
}

// WithSeverities returns a copy of list in which each problem has the severity that is declared for its code.
func WithSeverities(list []record.Problem) []record.Problem {
	list = slices.Clone(list)
	for i, p := range list {
		list[i] = p.WithSeverity()
	}
	return list
}

// Rank gives each problem its severity, and sorts the faults of the host first, and warnings last. It marks the
// problems that another one explains as unsure.
func Rank(list []record.Problem) []record.Problem {
	list = WithSeverities(list)

	slices.SortStableFunc(list, func(a, b record.Problem) int {
		return cmp.Or(
			compile.CompareTrueFirst(!a.Unsure, !b.Unsure),
			compile.CompareTrueFirst(a.Critical, b.Critical),
			compile.CompareTrueFirst(a.Explains("overlay-silent"), b.Explains("overlay-silent")))
	})

	raiseCauses(list)

	type origin struct {
		code record.ProblemCode
		peer string
	}
	first := map[origin]int{}
	for i, p := range slices.Backward(list) {
		if p.Critical {
			first[origin{p.Code, peerOf(p)}] = i
		}
	}

	for from, cause := range first {
		for i, p := range list {
			if p.Unsure || i == cause || (from.peer != "" && from.peer != peerOf(p)) || !list[cause].Explains(p.Code) {
				continue
			}

			list[i].Unsure = true
			if p.Code == list[cause].Code { // such as the failed writes to one full disk, each with its own effect
				list[cause].What += "; " + p.What
			}
		}
	}
	return list
}

// peerOf returns the peer that a problem is limited to, or "".
func peerOf(p record.Problem) string {
	if kind, name := p.About(); kind == "peer" {
		return name
	}
	return ""
}

// layers has the problems of the way to other nodes. Each may cause those of later layers. These stay in the list,
// because they may also have causes of their own.
var layers = [][]record.ProblemCode{
	{"paths-untested", "conntrack-full", "neighbour-table-full", "client-route"},
	{"peer-key-mismatch", "peer-key-duplicate", "peer-underlay-family"},
	{"relay-unreachable", "relay-drops", "path-lossy"},
	{"cut-off", "peer-failed", "peer-not-joined", "overlay-silent", "mtu-black-hole", "gossip-lost", "gossip-tcp-only", "gossip-indirect"},
	{"endpoint-failed"},
	{"peer-unverified", "no-endpoints", "address-unannounced", "route-no-endpoints", "route-unreachable", "proxy-unreachable"},
}

func layerOf(p record.Problem) int {
	return slices.IndexFunc(layers, func(codes []record.ProblemCode) bool { return slices.Contains(codes, p.Code) })
}

// raiseCauses sorts the problems of one severity by their layers. Those without a layer keep their places.
func raiseCauses(list []record.Problem) {
	var places []int
	var layered []record.Problem
	for i, p := range list {
		if !p.Unsure && layerOf(p) >= 0 {
			places = append(places, i)
			layered = append(layered, p)
		}
	}

	slices.SortStableFunc(layered, func(a, b record.Problem) int {
		return cmp.Or(compile.CompareTrueFirst(a.Critical, b.Critical), layerOf(a)-layerOf(b))
	})
	for i, place := range places {
		list[place] = layered[i]
	}
}

// sums has the codes of which status has one problem. Each text takes the names of the subjects.
var sums = map[record.ProblemCode]struct {
	from          int // the number of problems
	subject, what string
}{
	"peer-failed":     {1, "peers", "no answer from %s: services do not use endpoints there"},
	"gossip-lost":     {1, "peers", "gossip with %s is lost, but pods there are reachable"},
	"peer-not-joined": {2, "peers", "nodes %s have not joined yet, as far as this node knows"},
	"no-endpoints":    {2, "services", "services %s have no ready endpoint: `poplin status alerts` lists each"},
}

// maxListed limits the warnings of one code in a status, if `poplin status alerts` lists all of them.
const maxListed = 10

// SumUp returns the problems as a status has them.
func SumUp(list []record.Problem) (out []record.Problem) {
	list = slices.DeleteFunc(slices.Clone(list), func(p record.Problem) bool { return p.Unsure })

	names := map[record.ProblemCode][]string{}
	for _, p := range list {
		_, name := p.About()
		names[p.Code] = append(names[p.Code], name)
	}

	seen := map[record.ProblemCode]int{}
	for _, p := range list {
		seen[p.Code]++
		nth, all := seen[p.Code], names[p.Code]
		sum, isSummed := sums[p.Code]
		isLimited := p.IsAlert() && !p.Critical && len(all) > maxListed

		switch {
		case isSummed && nth > 1, isLimited && nth > maxListed, p.Code == "peer-failed" && len(names["cut-off"]) > 0:
			continue
		case isSummed && len(all) >= sum.from:
			p.Subject = sum.subject
			p.What = fmt.Sprintf(sum.what, record.JoinNames(all))
		case isLimited && nth == maxListed:
			p.What += fmt.Sprintf(" (and %d more; see `poplin status alerts`)", len(all)-maxListed)
		}
		out = append(out, p)
	}
	return out
}
