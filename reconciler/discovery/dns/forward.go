package dns

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// C libraries retry after 5 s, so clients must get a reply before that.
const (
	attemptInterval = 2 * time.Second         // after which the next upstream is asked too
	upstreamTimeout = 4300 * time.Millisecond // for all upstreams
	forwardTimeout  = 4500 * time.Millisecond // after which a client gets SERVFAIL
	staleTimeout    = 1800 * time.Millisecond // after which an expired answer is used (RFC 8767)
)

// forward answers a question from the cache or by asking upstreams.
func (s *Server) forward(q question, r request) *dns.Msg {
	now := time.Now()
	s.mu.Lock()
	cached := s.cache.get(q, now)
	s.mu.Unlock()
	if cached != nil && now.Before(cached.expires) {
		s.count(func(c *discovery.Stats) { c.Cached++ })
		r.basis.noteCached(q, cached, now)
		return cached.answer(now)
	}

	r.basis.isRepeatable = false
	switch {
	case cached != nil && now.Before(cached.retry):
		s.count(func(c *discovery.Stats) { c.Stale++ })
		return cached.answer(now)
	case !s.startWaiting(r.client):
		return failure(dns.RcodeServerFailure)
	}
	defer s.stopWaiting(r.client)
	r.beforeWaiting()

	result := make(chan *entry, 1)
	s.group.Go(func() {
		e, _, _ := s.queries.Do(fmt.Sprint(q), func() (any, error) {
			// The answer may have arrived since the cache was checked.
			s.mu.Lock()
			e := s.cache.get(q, time.Now())
			s.mu.Unlock()
			if e != nil && time.Now().Before(e.expires) {
				return e, nil
			}
			return s.askUpstreams(q), nil
		})
		result <- e.(*entry)
	})
	timeout := forwardTimeout
	if cached != nil {
		timeout = staleTimeout
	}
	select {
	case e := <-result:
		if !e.failed {
			s.count(func(c *discovery.Stats) { c.Forwarded++ })
			return e.answer(e.stored)
		}
	case <-time.After(timeout):
	case <-s.ctx.Done():
	}
	if cached == nil {
		return failure(dns.RcodeServerFailure)
	}
	s.count(func(c *discovery.Stats) { c.Stale++ })
	return cached.answer(time.Now())
}

// askUpstreams gets an answer from the upstreams, and caches it.
func (s *Server) askUpstreams(q question) *entry {
	answer, ttl := failure(dns.RcodeServerFailure), failureTTL
	if best := s.askInOrder(q); best.answer != nil {
		answer = best.answer
		answer.MsgHdr = dns.MsgHdr{Rcode: answer.Rcode, AuthenticatedData: answer.AuthenticatedData}
		answer.Extra = slices.DeleteFunc(answer.Extra, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeOPT })
		ttl = best.timeToLive(q.qtype)
	}

	e := newEntry(answer, time.Now(), ttl)
	if ttl > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cache.put(q, e)
	}

	return e
}

// attempt is a finished query to an upstream.
type attempt struct {
	upstream *upstream
	answer   *dns.Msg // nil after a failure
}

// timeToLive returns how long the answer may be cached. The first upstream may know names that
// the others do not, and the servers of systemd-resolved come and go with their links.
func (a attempt) timeToLive(qtype uint16) time.Duration {
	ttl := timeToLive(a.answer, qtype)

	switch {
	case a.upstream.rank == 0 && !isResolved(a.upstream.Address):
		return ttl
	case hasAnswer(a.answer, qtype):
		return min(ttl, provisionalTTL)
	}

	return min(ttl, failureTTL)
}

// askInOrder asks the next upstream whenever one fails or is slow, and keeps waiting for the
// slow ones. It returns the first answer with records. A negative answer waits for the
// upstreams that were asked before. A single upstream is asked twice, in case a packet was lost.
func (s *Server) askInOrder(q question) attempt {
	ctx, cancel := context.WithTimeout(s.ctx, upstreamTimeout)
	defer cancel()

	unasked := s.usableUpstreams()
	if len(unasked) == 1 {
		unasked = append(unasked, unasked[0])
	}

	var negative attempt
	var pending []*upstream
	finished := make(chan attempt, len(unasked))
	for {
		if len(unasked) > 0 && negative.answer == nil && ctx.Err() == nil {
			u := unasked[0]
			unasked = unasked[1:]
			pending = append(pending, u)
			s.group.Go(func() { finished <- attempt{u, s.ask(ctx, u, q)} })
		}
		if len(pending) == 0 {
			return negative
		}

		select {
		case a := <-finished:
			i := slices.Index(pending, a.upstream)
			pending = slices.Delete(pending, i, i+1)
			if a.answer == nil {
				continue
			}
			if i == 0 || hasAnswer(a.answer, q.qtype) {
				return a
			}
			negative = a
		case <-time.After(attemptInterval):
			if negative.answer != nil {
				return negative
			}
		}
	}
}
