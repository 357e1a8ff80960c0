package outage

import (
	"math/bits"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// suspicion has the requests for a route since one of them has failed or waited.
type suspicion struct {
	all, root tally
	// failed has up to maxFailedSections sections that had worked, each from its first failure.
	failed    map[section]*failedSection
	succeeded sectionSet
	losses    losses

	lastAnswer time.Time     // of an endpoint, with any status
	fault      ingress.Fault // of the last request that got 5xx
	abandoned  bool          // a client has left without a response
	hasNews    bool          // requests suggest that the next probe will differ from the last

	// isNearSuccess says that a request has failed below a first segment at which another one has ever succeeded.
	isNearSuccess bool
}

const maxFailedSections = 16

func newSuspicion() *suspicion {
	return &suspicion{all: tally{lastFailure: time.Now()}, failed: map[section]*failedSection{}}
}

type failedSection struct {
	tally
	failedPath, goodPath uint64 // hashes of the last ones
	// isBack says that the failed path has succeeded since, or two others. A single other one may be a health check.
	isBack bool

	// These fields describe the failures since the last success.
	inARow        int
	blamesGateway bool              // the endpoint says that the server behind it does not answer
	workedPaths   witnesses[uint64] // those with a URL that has worked
}

func (s *suspicion) addSuccess(v visit) {
	s.all.add(true)
	if v.isRoot {
		s.root.add(true)
	}

	s.hasNews = s.hasNews || !s.succeeded.has(v.section)
	s.succeeded.add(v.section)

	if f := s.failed[v.section]; f != nil {
		f.add(true)
		f.isBack = f.isBack || v.path == f.failedPath || (f.goodPath != 0 && v.path != f.goodPath)
		f.goodPath = v.path
		f.inARow = 0
		f.workedPaths = nil
		s.hasNews = s.hasNews || f.isBack
	}
}

// addLoss notes a failure in a section that has worked. hasWorked says that the very URL has.
func (s *suspicion) addLoss(v visit, fault ingress.Fault, hasWorked bool) {
	if v.isRoot {
		s.root.add(false)
	}

	if s.failed[v.section] == nil && len(s.failed) < maxFailedSections {
		s.failed[v.section] = new(failedSection)
	}

	if f := s.failed[v.section]; f != nil {
		f.add(false)
		f.failedPath = v.path
		f.isBack = false
		f.inARow++
		f.blamesGateway = fault.IsOfUpstream()
		if hasWorked {
			f.workedPaths.add(v.path)
		}
	}
}

// hasLostSection reports whether nearly all requests fail in a section that has worked.
func (s *suspicion) hasLostSection() bool {
	for _, f := range s.failed {
		if f.nearlyAllFail() {
			return true
		}
	}
	return false
}

// hasLostUpstream reports whether the server or database behind a section keeps failing: the endpoint says so, or more
// than one path that has worked fails. The static files of the site may outnumber those requests.
func (s *suspicion) hasLostUpstream(calm time.Duration) bool {
	const enough = 8
	for _, f := range s.failed {
		if f.inARow >= enough && (f.blamesGateway || len(f.workedPaths) > 1) && time.Since(f.lastFailure) < calm {
			return true
		}
	}
	return false
}

// hasRecovered reports whether clients succeed where they have failed. If nothing that had worked has failed, any
// success counts.
func (s *suspicion) hasRecovered(calm time.Duration) bool {
	for _, f := range s.failed {
		if f.isBack {
			return s.all.hasRecovered(calm) && !s.hasLostUpstream(calm)
		}
	}
	return len(s.failed) == 0 && s.all.hasRecovered(calm)
}

// tally has the outcomes of the last requests, at most 16.
type tally struct {
	successes uint16 // the lowest bit is the latest request
	requests  int

	lastSuccess, lastFailure time.Time
}

func (t *tally) add(succeeded bool) {
	t.requests = min(t.requests+1, 16)
	t.successes <<= 1

	if succeeded {
		t.successes |= 1
		t.lastSuccess = time.Now()
	} else {
		t.lastFailure = time.Now()
	}
}

// nearlyAllFail reports whether there are requests, of which at most a quarter have succeeded.
func (t *tally) nearlyAllFail() bool {
	return t.requests > 0 && 4*bits.OnesCount16(t.successes) <= t.requests
}

// hasRecovered asks for more than the end of nearlyAllFail, so that a single success among failures does not end an outage.
func (t *tally) hasRecovered(calm time.Duration) bool {
	const lastFour = 0b1111
	isCalm := t.successes&1 == 1 && time.Since(t.lastFailure) > calm
	return isCalm || t.successes&lastFour == lastFour || bits.OnesCount16(t.successes) >= 8
}

// losses records failed requests to parts of a route (see section) that have answered well before.
// They can show an outage that probes miss.
type losses struct {
	first, last time.Time
	fault       ingress.Fault // of the last one

	// These fields leave out the failures within Limits.Outage of the first, which a restart may cause.
	clients    witnesses[netip.Prefix]
	paths      witnesses[uint64]
	urls       witnesses[uint64] // only those that have worked themselves
	wholeRoute bool              // no other URL has worked, or the route has only one path
}

// areWidespread reports whether the recent losses are more than one client with broken URLs.
// A route with a working start page needs stronger evidence than one that shows no sign of life.
func (l *losses) areWidespread(recent time.Duration, hasStartPage bool) bool {
	if l.clients.areMany(recent) || l.urls.areMany(recent) {
		return true
	}
	return !hasStartPage && (l.paths.areMany(recent) || (l.wholeRoute && time.Since(l.last) < recent))
}

const manyWitnesses = 3

// witnesses has the last distinct values, at most manyWitnesses and the oldest first.
type witnesses[T comparable] []witness[T]

type witness[T comparable] struct {
	value T
	seen  time.Time
}

func (w *witnesses[T]) add(value T) {
	others := slices.DeleteFunc(*w, func(old witness[T]) bool { return old.value == value })
	if len(others) == manyWitnesses {
		others = slices.Delete(others, 0, 1)
	}
	*w = append(others, witness[T]{value, time.Now()})
}

func (w *witnesses[T]) has(value T) bool {
	return slices.ContainsFunc(*w, func(old witness[T]) bool { return old.value == value })
}

func (w *witnesses[T]) areMany(recent time.Duration) bool {
	return len(*w) == manyWitnesses && time.Since((*w)[0].seen) < recent
}
