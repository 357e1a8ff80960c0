package gitsync

import (
	"context"
	"math/rand/v2"
	"net"
	"time"
)

const (
	// minPause is longer than the 15 s in which OpenSSH forgives one failed login of each of three hosts behind
	// one address. See PerSourcePenalties in sshd_config(5).
	minPause = 20 * time.Second
	maxPause = 5 * time.Minute
)

// isRefusal reports whether a server may block a client that repeats a failure. No such failure ends by a quick retry.
func (c cause) isRefusal() bool {
	return c == loginFailed || c == accessDenied || c == rateLimited || c == unknownHostKey
}

// backoff spaces the fetches that a server refuses. The zero value, which follows a success, delays nothing.
type backoff struct {
	refusing  bool      // the last fetch was refused
	last      time.Time // of the last refusal
	refusals  int
	hintSteps int // how often the delay of hints has grown
}

// record notes a failed fetch. Other failures do not reset the count, because a server that blocks an address resets its connections.
func (b *backoff) record(c cause, hinted bool, now time.Time) {
	if b.refusing = c.isRefusal(); !b.refusing {
		return
	}

	b.last = now
	b.refusals++
	if hinted || c == loginFailed && b.hintSteps == 0 {
		b.hintSteps++
	}
}

// pause returns the minimum time until the next periodic fetch. It is random, so that hosts that have failed together drift apart.
func (b *backoff) pause() time.Duration {
	if !b.refusing {
		return 0
	}
	return jitter(shortestPause(b.refusals))
}

// hintDelay returns how long the fetch for a hint has to wait. A hint reaches all hosts together, so it must not
// directly follow a failed login. It waits longer each time that the fetch for a hint was refused.
func (b *backoff) hintDelay(now time.Time) time.Duration {
	return max(0, b.last.Add(shortestPause(b.hintSteps)).Sub(now))
}

// shortestPause doubles with each failure. With jitter it stays below maxPause.
func shortestPause(failures int) time.Duration {
	if failures == 0 {
		return 0
	}
	return min(minPause<<min(failures-1, 10), maxPause/2)
}

// jitter returns between d and twice d.
func jitter(d time.Duration) time.Duration { return d + rand.N(d) }

const (
	// defaultPatience is how long a fetch may make no progress at first.
	defaultPatience = 12 * time.Second
	maxPatience     = 5 * time.Minute
	// dialLimit is the time in which even a slow server accepts a connection.
	dialLimit = 3 * time.Second
)

// patience is the time for which a fetch may make no progress. It grows for a slow server, and shrinks for a fast one.
type patience struct {
	limit   time.Duration
	initial time.Duration
	needed  time.Duration // by the last fetch that brought a revision
}

func newPatience(initial time.Duration) patience { return patience{limit: initial, initial: initial} }

// grow doubles the limit, and reports whether it was below the maximum.
func (p *patience) grow() bool {
	former := p.limit
	p.limit = min(2*p.limit, maxPatience)
	return p.limit > former
}

// succeed lowers the limit to what fetches need. A fetch that finds nothing new says nothing about the time for a revision.
func (p *patience) succeed(took time.Duration, broughtRevision bool) {
	if broughtRevision {
		p.needed = 2 * took
	}
	p.limit = min(p.limit, max(p.initial, p.needed, 2*took))
}

// extendPatience follows a fetch that has stalled, and reports whether the next one gets more time. It gets less if the
// source accepts no connection, because a long wait for a dead connection would delay the recovery from an outage.
func (a *Agent) extendPatience(ctx context.Context) bool {
	for _, endpoint := range a.reporter.current().Endpoints {
		conn, err := (&net.Dialer{Timeout: dialLimit}).DialContext(ctx, "tcp", endpoint)
		if err != nil {
			a.patience.limit = a.patience.initial
			return false
		}
		conn.Close()
	}
	return a.patience.grow()
}
