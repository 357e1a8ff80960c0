package dns

import (
	"fmt"
	"testing"
	"time"

	"github.com/miekg/dns"
)

func testMessage(t *testing.T, name string, records ...string) *dns.Msg {
	t.Helper()
	m := new(dns.Msg).SetQuestion(name, dns.TypeA)
	for _, text := range records {
		rr, err := dns.NewRR(text)
		if err != nil {
			t.Fatal(err)
		}
		if rr.Header().Rrtype == dns.TypeSOA {
			m.Ns = append(m.Ns, rr)
		} else {
			m.Answer = append(m.Answer, rr)
		}
	}
	return m
}

// add adds an answer to a cache.
func add(t *testing.T, c *cache, at time.Time, name string, records ...string) question {
	t.Helper()
	m := testMessage(t, name, records...)
	q := newQuestion(name, m)
	c.put(q, newEntry(m, at, timeToLive(m, dns.TypeA)))
	return q
}

func TestTimeToLive(t *testing.T) {
	const soa = "x. 600 IN SOA a. b. 1 2 3 4 "
	for _, c := range []struct {
		want    time.Duration
		records []string
	}{
		{60 * time.Second, []string{"x. 60 IN A 192.0.2.1"}},
		{20 * time.Second, []string{"x. 60 IN A 192.0.2.1", "x. 20 IN A 192.0.2.2"}},
		{20 * time.Second, []string{"x. 20 IN CNAME y.", "y. 60 IN A 192.0.2.2"}},
		{time.Hour, []string{"x. 86400 IN A 192.0.2.1"}},
		{0, []string{"x. 0 IN A 192.0.2.1"}},
		{0, []string{"x. 2147483648 IN A 192.0.2.1"}},
		{30 * time.Second, []string{soa + "30"}},
		{5 * time.Minute, []string{soa + "86400"}},
		{10 * time.Second, []string{"x. 10 IN SOA a. b. 1 2 3 4 60"}},
		{30 * time.Second, []string{"x. 60 IN CNAME y.", soa + "30"}},
		{time.Second, []string{"x. 1 IN CNAME y.", soa + "30"}},
		{0, []string{"x. 60 IN A 192.0.2.1", "x. 2147483648 IN A 192.0.2.2"}},
		{0, nil},
		{0, []string{"x. 60 IN CNAME y."}},
	} {
		if got := timeToLive(testMessage(t, "x.", c.records...), dns.TypeA); got != c.want {
			t.Errorf("%v: %s, want %s", c.records, got, c.want)
		}
	}
}

// TestAge checks that TTLs count down, and that answers turn stale and expire.
func TestAge(t *testing.T) {
	c, start := newCache(1<<20), time.Now()
	q := add(t, &c, start, "x.", "x. 60 IN A 192.0.2.1", "x. 90 IN A 192.0.2.2")
	for _, step := range []struct {
		after         time.Duration
		first, second uint32
	}{{0, 60, 90}, {59 * time.Second, 1, 31}, {61 * time.Second, staleTTL, staleTTL}, {time.Hour, staleTTL, staleTTL}} {
		now := start.Add(step.after)
		e := c.get(q, now)
		if e == nil {
			t.Fatalf("removed after %s", step.after)
		}
		m := e.answer(now)
		if a, b := m.Answer[0].Header().Ttl, m.Answer[1].Header().Ttl; a != step.first || b != step.second {
			t.Errorf("after %s: TTLs %d and %d", step.after, a, b)
		}
	}
	if c.get(q, start.Add(2*time.Hour)) != nil || c.Entries != 0 || c.Bytes != 0 {
		t.Errorf("still cached: %+v", c.CacheStats)
	}
}

func TestCacheLimit(t *testing.T) {
	c := newCache(64 << 10)
	for i := range 1000 {
		name := fmt.Sprintf("x%d.", i)
		add(t, &c, time.Now(), name, name+" 60 IN A 192.0.2.1")
	}
	if c.Bytes > c.Limit || c.Entries < 50 {
		t.Errorf("%+v", c.CacheStats)
	}
}

func TestFailureKeepsStaleAnswer(t *testing.T) {
	c, start := newCache(1<<20), time.Now()
	q := add(t, &c, start, "x.", "x. 60 IN A 192.0.2.1")
	now := start.Add(2 * time.Minute)
	c.put(q, newEntry(failure(dns.RcodeServerFailure), now, failureTTL))
	if e := c.get(q, now); e == nil || e.failed || !e.retry.After(now) {
		t.Errorf("%+v", e)
	}
}

// FuzzAnswer caches any answer of an upstream. Its lifetime must be within the
// limits, and the reply from the cache must have the same records.
func FuzzAnswer(f *testing.F) {
	for _, record := range []string{"x. 60 IN A 192.0.2.1", "x. 4294967295 IN CNAME y.", "x. 600 IN SOA a. b. 1 2 3 4 2147483648"} {
		rr, err := dns.NewRR(record)
		if err != nil {
			f.Fatal(err)
		}
		m := new(dns.Msg).SetQuestion("x.", dns.TypeA)
		m.Answer, m.Ns = []dns.RR{rr}, []dns.RR{rr}
		b, err := m.Pack()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	now := time.Now()
	f.Fuzz(func(t *testing.T, b []byte) {
		m, query := new(dns.Msg), new(dns.Msg).SetQuestion("x.", dns.TypeA)
		if m.Unpack(b) != nil || !answers(m, query) {
			return
		}
		ttl := timeToLive(m, dns.TypeA)
		if ttl < 0 || ttl > maxTTL {
			t.Fatalf("lifetime %v", ttl)
		}
		e := newEntry(m, now, ttl)
		if again := e.answer(now); !e.failed && (again.Rcode != m.Rcode || len(again.Answer) != len(m.Answer) || len(again.Ns) != len(m.Ns)) {
			t.Fatalf("%v became %v", m, again)
		}
	})
}
