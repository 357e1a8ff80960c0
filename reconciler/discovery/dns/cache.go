package dns

import (
	"time"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

const (
	maxTTL         = time.Hour
	maxNegativeTTL = 5 * time.Minute
	failureTTL     = 2 * time.Second  // of SERVFAIL (RFC 9520)
	provisionalTTL = 30 * time.Second // maximum for an answer that another server may soon replace
	maxStale       = time.Hour        // maximum time for which an expired answer is used (RFC 8767)
	staleRetry     = 10 * time.Second // time until the upstreams are asked again for an expired answer
	staleTTL       = 30               // seconds, in replies
	entryOverhead  = 256              // estimated size in bytes, without the message
)

// question identifies an answer in the cache. The name is canonical.
type question struct {
	name             string
	qtype            uint16
	dnssec           bool // the DO bit
	checkingDisabled bool
}

func newQuestion(name string, query *dns.Msg) question {
	opt := query.IsEdns0()
	return question{dns.CanonicalName(name), query.Question[0].Qtype, opt != nil && opt.Do(), query.CheckingDisabled}
}

// entry is an answer from an upstream, or SERVFAIL if there was none. It is
// immutable.
type entry struct {
	message []byte // in wire format
	failed  bool
	stored  time.Time
	expires time.Time
	retry   time.Time // when to ask again if it has expired
}

func newEntry(m *dns.Msg, now time.Time, ttl time.Duration) *entry {
	m.Compress = true
	b, err := m.Pack()
	return &entry{message: b, failed: err != nil || m.Rcode == dns.RcodeServerFailure, stored: now, expires: now.Add(ttl)}
}

// answer returns the message with its remaining TTLs.
func (e *entry) answer(now time.Time) *dns.Msg {
	m := new(dns.Msg)
	if err := m.Unpack(e.message); err != nil {
		return failure(dns.RcodeServerFailure)
	}
	age := uint32(now.Sub(e.stored) / time.Second)
	for _, section := range [][]dns.RR{m.Answer, m.Ns, m.Extra} {
		for _, rr := range section {
			h := rr.Header()
			if h.Ttl -= min(age, h.Ttl); now.After(e.expires) {
				h.Ttl = staleTTL
			}
		}
	}
	return m
}

// cache holds answers from upstreams.
type cache struct {
	entries map[question]*entry
	discovery.CacheStats
}

func newCache(limit int) cache {
	return cache{entries: map[question]*entry{}, CacheStats: discovery.CacheStats{Limit: limit}}
}

// get returns an entry, which may have expired, or nil.
func (c *cache) get(q question, now time.Time) *entry {
	e := c.entries[q]
	if e != nil && now.After(e.expires) && (e.failed || now.After(e.expires.Add(maxStale))) {
		c.remove(q)
		return nil
	}
	return e
}

// put stores an entry. A failure does not replace an answer, but delays the
// next attempt.
func (c *cache) put(q question, e *entry) {
	if old := c.entries[q]; old != nil && e.failed && !old.failed {
		stale := *old
		stale.retry = e.stored.Add(staleRetry)
		e = &stale
	}
	c.remove(q)
	c.entries[q] = e
	c.Entries++
	c.Bytes += e.size()
	for other := range c.entries { // in random order
		if c.Bytes <= c.Limit {
			break
		}
		c.remove(other)
	}
}

func (c *cache) remove(q question) {
	if e := c.entries[q]; e != nil {
		delete(c.entries, q)
		c.Entries--
		c.Bytes -= e.size()
	}
}

func (e *entry) size() int { return entryOverhead + len(e.message) }

// expire ends the lifetime of all entries. They remain as stale answers.
func (c *cache) expire(now time.Time) {
	for q, e := range c.entries {
		expired := *e
		expired.retry = now
		if now.Before(e.expires) {
			expired.expires = now
		}

		c.entries[q] = &expired
	}
}

// timeToLive returns how long an answer may be cached: the lowest TTL of its records.
// If it has no records of type qtype, it needs a SOA record, which counts too (RFC 2308).
func timeToLive(m *dns.Msg, qtype uint16) time.Duration {
	lowest := maxTTL
	if !hasAnswer(m, qtype) {
		lowest = 0
		for _, rr := range m.Ns {
			if soa, ok := rr.(*dns.SOA); ok {
				lowest = min(seconds(soa.Hdr.Ttl), seconds(soa.Minttl), maxNegativeTTL)
			}
		}
	}

	for _, rr := range m.Answer {
		lowest = min(lowest, seconds(rr.Header().Ttl))
	}

	return lowest
}

// seconds converts a TTL. One with the highest bit set means 0 (RFC 2181 8).
func seconds(ttl uint32) time.Duration { return time.Duration(max(int32(ttl), 0)) * time.Second }
