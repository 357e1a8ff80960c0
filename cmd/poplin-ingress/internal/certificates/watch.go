package certificates

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"
	"golang.org/x/time/rate"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// watchInterval is the time between two observations of a name that fails. A change must last that long, which also
	// gives secondary name servers and the ACME server's cache time to follow.
	watchInterval = time.Minute
	// unwatchedPause is the wait after a failure from before the first observation. DNS may have changed in between.
	unwatchedPause = 20 * time.Minute

	// checkToken is the token that all proxies answer with 204, to recognize each other.
	checkToken = "poplin-check"
	// maxChecked is how many addresses of a name are checked.
	maxChecked = 4
)

// responders is the set of those who answer on port 80 of a name's addresses.
type responders uint8

const (
	nobody responders = 1 << iota // also a proxy that this one cannot reach
	otherServer
	aProxy
)

// observation is what a validation depends on, as far as the proxy can see it. It never prevents an order, because the
// ACME server may see something else. A change of it is a reason for an early one.
type observation struct {
	// HasDNS says that some DNS server has answered. Records is "" if the name leads nowhere.
	HasDNS     bool       `json:"hasDNS,omitempty"`
	Records    string     `json:"records,omitempty"`
	Responders responders `json:"responders,omitempty"`
	// IsMixed says that the name servers have different addresses, as when a secondary lags.
	IsMixed bool `json:"isMixed,omitempty"`
}

// watch follows the observations of a name.
type watch struct {
	// tried is what the last order has met. last is the newest observation, and since its first time.
	tried, last observation
	since       time.Time
	// budgets limit the early orders: Let's Encrypt suspends names that keep failing. They are separate, so that the
	// rotating addresses of a former provider do not use up the order for the correction.
	budgets map[responders]*rate.Limiter
}

func newWatch(o observation) *watch {
	return &watch{tried: o, last: o, budgets: map[responders]*rate.Limiter{}}
}

// observe takes an observation, and shortens the back-off if the name may work now.
func (a *attempts) observe(o observation, f failure, now time.Time) {
	w := a.watch
	switch {
	case w == nil:
		a.watch = newWatch(o)
		if o.Records != "" {
			a.waive(f, latest(now, f.At.Add(unwatchedPause)))
		}
	case o != w.last:
		w.last = o
		w.since = now
	case o == w.tried || !o.HasDNS:
	case o.Records == "" || f.At.After(w.since.Add(watchInterval*3/4)):
		w.tried = o
	default:
		limit := hourlyFailures
		if o.IsMixed || o.Responders&otherServer != 0 {
			limit-- // this is hardly the correction, but servers may always differ, and a router may show its own page
		}
		if w.budgets[o.Responders] == nil {
			w.budgets[o.Responders] = rate.NewLimiter(rate.Every(6*time.Hour), 3)
		}

		if !now.Before(a.fewerThan(limit)) && w.budgets[o.Responders].AllowN(now, 1) {
			w.tried = o
			a.waive(f, now)
		}
	}
}

// watchFailures observes the names that wait after a failure. It spreads them over a quarter of the interval, which
// keeps the queries below the limits of resolvers.
func (m *Manager) watchFailures(ctx context.Context) {
	for tick := wake.NextTick(watchInterval); ; {
		isTick := false
		select {
		case <-ctx.Done():
			return
		case <-m.unwatched:
		case <-tick:
			isTick = true
			tick = wake.NextTick(watchInterval)
		}

		var failing []*entry
		m.mu.Lock()
		for _, e := range m.entries {
			if m.isWatched(e) && (isTick || e.attempts.watch == nil) {
				failing = append(failing, e)
			}
		}
		m.mu.Unlock()

		slices.SortFunc(failing, func(a, b *entry) int { return cmp.Compare(a.name, b.name) })
		var group sync.WaitGroup
		for _, e := range failing {
			group.Go(func() { m.watchName(ctx, e) })
			wake.Wait(ctx, time.After(watchInterval/4/time.Duration(len(failing))))
		}
		group.Wait()
	}
}

// isWatched needs m.mu.
func (m *Manager) isWatched(e *entry) bool {
	f := m.records[e.name].Failure.under(m.table.ACME)
	return m.able(e) && !e.due.IsZero() && f.Count > 0 && !f.isImposed()
}

func (m *Manager) watchName(ctx context.Context, e *entry) {
	m.mu.Lock()
	byDNS := needsDNS(e.name, m.table.ACME)
	byCAA := m.lastFailure(e).mentions(acme.ProblemTypeCAA)
	m.mu.Unlock()

	start := time.Now()
	public := resolver{exchange: m.exchange, public: true}
	domain := domainOf(e.name) + "."

	var o observation
	switch {
	case byCAA:
		o = observeRecords(ctx, public, domain, dns.TypeCAA)
	case byDNS:
		o = observeRecords(ctx, public, recordPrefix+domain, dns.TypeNS)
	default:
		o = m.observeAddresses(ctx, public, e.name)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if m.isWatched(e) && ctx.Err() == nil {
		e.attempts.observe(o, m.lastFailure(e), start)
		wake.Signal(m.work)
	}
}

// observeRecords reads the CNAMEs and one type of records of a name, and of its parents below the top-level domain.
func observeRecords(ctx context.Context, r resolver, name string, kind uint16) observation {
	names := append([]string{name}, parentsOf(name)...)
	found := make([]string, len(names)-1)

	var group sync.WaitGroup
	for i := range found {
		group.Go(func() {
			if target, answers := r.lookUp(ctx, names[i], kind); answers != nil {
				found[i] = fmt.Sprint(target, distinct(answers))
			}
		})
	}
	group.Wait()

	records := strings.Join(found, "")
	return observation{HasDNS: records != "", Records: records}
}

// observeAddresses reads the addresses that the public and the pod see, since the ACME server may have either view.
func (m *Manager) observeAddresses(ctx context.Context, r resolver, name string) observation {
	var v4, v6 [][]string
	var group sync.WaitGroup
	group.Go(func() { _, v4 = r.lookUp(ctx, name+".", dns.TypeA) })
	group.Go(func() { _, v6 = r.lookUp(ctx, name+".", dns.TypeAAAA) })
	cached := r.cached(ctx, name+".", dns.TypeA, dns.TypeAAAA)
	group.Wait()

	v4 = distinct(v4)
	v6 = distinct(v6)
	o := observation{HasDNS: v4 != nil || v6 != nil, IsMixed: len(v4) > 1 || len(v6) > 1}

	addresses := slices.Concat(slices.Concat(v4, v6)...)
	if len(addresses)+len(cached) > 0 {
		o.Records = fmt.Sprint(addresses, cached)
	}
	if len(addresses) == 0 {
		addresses = cached
	}

	for _, address := range addresses[:min(len(addresses), maxChecked)] {
		o.Responders |= m.check(ctx, name, address)
	}
	return o
}

// distinct returns each answer once, so that a lost reply is no change.
func distinct(answers [][]string) [][]string {
	slices.SortFunc(answers, slices.Compare)
	return slices.CompactFunc(answers, slices.Equal)
}

// check finds out who answers for a name at an address. It follows no redirect, and reads no body.
func (m *Manager) check(ctx context.Context, name, address string) responders {
	if ip, err := netip.ParseAddr(address); err != nil || !ip.IsGlobalUnicast() {
		return nobody
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	url := "http://" + net.JoinHostPort(address, "80") + challengePrefix + checkToken
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nobody
	}
	request.Host = name

	transport := &http.Transport{DialContext: m.dial, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nobody
	}
	defer response.Body.Close()

	if response.StatusCode == http.StatusNoContent {
		return aProxy
	}
	return otherServer
}
