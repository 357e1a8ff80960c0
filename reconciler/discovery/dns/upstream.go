package dns

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	maxUpstreams  = 3               // as in C libraries
	maxFailures   = 2               // consecutive failures before an upstream is probed
	probeInterval = 5 * time.Second // for upstreams that are not up
	probePause    = time.Second     // between probes that failures cause
)

// The states of an upstream.
const (
	stateUp    = "up"
	stateDown  = "down"  // it is silent, or replies only with errors
	stateLoops = "loops" // it forwards queries back to this server; not used
)

// upstream is a resolver that queries are forwarded to. [Server].mu guards it.
type upstream struct {
	discovery.UpstreamStats
	rank      int           // position in the list; constant
	failures  int           // consecutive
	suspected chan struct{} // signals maxFailures
	probe     string        // name queried by the last probe
}

// updateUpstreams updates the upstreams from the settings and resolv.conf.
func (s *Server) updateUpstreams(settings *Settings) {
	addresses, err := settings.upstreams()
	if others := slices.DeleteFunc(slices.Clone(addresses), settings.listensOn); len(others) > 0 {
		addresses = others // without others, the probes report the loop
	}
	addresses = addresses[:min(len(addresses), maxUpstreams)]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstreamProblem = ""
	switch {
	case err != nil:
		s.upstreamProblem = "DNS has no upstreams: " + err.Error()
	case len(addresses) == 0:
		s.upstreamProblem = "DNS has no upstream for names outside of the cluster"
	}
	if slices.EqualFunc(s.upstreams, addresses, func(u *upstream, a netip.AddrPort) bool { return u.Address == a }) {
		return
	}

	s.cache.expire(time.Now())
	s.stopProbes()
	ctx, stop := context.WithCancel(s.ctx)
	s.upstreams, s.stopProbes = nil, stop
	for i, a := range addresses {
		u := &upstream{UpstreamStats: discovery.UpstreamStats{Address: a, State: stateUp}, rank: i, suspected: make(chan struct{}, 1)}
		s.upstreams = append(s.upstreams, u)
		s.group.Go(func() { s.watch(ctx, u) })
	}
}

// usableUpstreams returns the upstreams to ask, the silent ones last. One that replies
// with errors keeps its place: it may still be the only one that knows some names.
func (s *Server) usableUpstreams() []*upstream {
	s.mu.Lock()
	defer s.mu.Unlock()

	var replying, silent []*upstream
	for _, u := range s.upstreams {
		switch {
		case u.State == stateDown && u.Rcode == "":
			silent = append(silent, u)
		case u.State != stateLoops:
			replying = append(replying, u)
		}
	}

	return append(replying, silent...)
}

// ask forwards a question to an upstream. It returns nil if that fails.
func (s *Server) ask(ctx context.Context, u *upstream, q question) *dns.Msg {
	query := new(dns.Msg).SetQuestion(q.name, q.qtype)
	query.CheckingDisabled = q.checkingDisabled
	query.SetEdns0(ednsPayloadSize, q.dnssec)

	send := exchange
	if isResolved(u.Address) {
		send = s.settings.Load().exchangeWithResolved
	}

	start := time.Now()
	answer, err := send(ctx, u.Address, query)
	if err == nil && (answer.Rcode == dns.RcodeFormatError || answer.Rcode == dns.RcodeNotImplemented) {
		query.Extra = nil // it may not support EDNS
		answer, err = send(ctx, u.Address, query)
	}
	elapsed := time.Since(start)

	if err == nil && !isAnswer(answer) {
		err = fmt.Errorf("replied with %s", rcodeName(answer))
	}
	if err != nil {
		s.log.Debug("DNS upstream failed", "upstream", u.Address, "name", q.name, "error", err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	u.Queries++

	switch {
	case err == nil:
		u.Latency = averageLatency(u.Latency, elapsed)
		if u.State != stateLoops {
			u.setUp()
		}
		return answer
	case ctx.Err() == context.Canceled && elapsed < attemptInterval/2:
		return nil // an earlier attempt got its answer
	}

	u.Failures++
	if u.failures++; u.failures == maxFailures {
		wake.Signal(u.suspected)
	}

	return nil
}

func (u *upstream) setUp() {
	u.State = stateUp
	u.Rcode = ""
	u.failures = 0
}

// rcodeName returns the name of a reply's code, or "" for no reply.
func rcodeName(m *dns.Msg) string {
	if m == nil {
		return ""
	}

	return cmp.Or(dns.RcodeToString[m.Rcode], "an unknown error")
}

// averageLatency returns the running average after another answer. An average of 0
// means that there was no answer yet.
func averageLatency(average, latest time.Duration) time.Duration {
	if average == 0 {
		return latest
	}
	return average + (latest-average)/8
}

// watch probes an upstream at the start, after failures, and regularly while it is not up.
func (s *Server) watch(ctx context.Context, u *upstream) {
	s.probe(ctx, u)

	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-u.suspected:
		case <-time.After(probeInterval - probePause):
		}

		s.mu.Lock()
		healthy := u.State == stateUp && u.failures < maxFailures
		s.mu.Unlock()
		if healthy {
			continue
		}

		s.probe(ctx, u)
		wake.Wait(ctx, time.After(probePause))
	}
}

// probe queries an upstream for a random name. If this server receives a query
// for that name, the upstream forwards to this server. The type is HINFO,
// because no resolver synthesizes answers for it.
//
// Only a probe marks an upstream as down, because queries also fail for broken names.
func (s *Server) probe(ctx context.Context, u *upstream) {
	ctx, cancel := context.WithTimeout(ctx, s.probeTimeout)
	defer cancel()

	random := new(dns.Msg).SetQuestion(fmt.Sprintf("%016x.%016x.", rand.Uint64(), rand.Uint64()), dns.TypeHINFO)
	s.mu.Lock()
	u.probe = random.Question[0].Name
	failing := u.failures >= maxFailures && u.State != stateLoops
	s.mu.Unlock()

	// An upstream without access to the root servers still knows their names.
	var rootReply *dns.Msg
	var group sync.WaitGroup
	if failing {
		root := new(dns.Msg).SetQuestion(".", dns.TypeNS)
		root.RecursionDesired = false
		group.Go(func() { rootReply, _ = exchange(ctx, u.Address, root) })
	}

	reply, err := exchange(ctx, u.Address, random)
	if err == nil {
		cancel()
	}
	group.Wait()
	reply = cmp.Or(reply, rootReply)

	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case u.probe == "": // detectLoop has received it
	case isAnswer(reply), reply != nil && u.State == stateLoops:
		u.setUp()
	case failing && u.failures >= maxFailures:
		u.State = stateDown
		u.Rcode = rcodeName(reply)
	}
}

// detectLoop reports whether name was sent as a probe. If so, it marks the
// upstream that received the probe as looping.
func (s *Server) detectLoop(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range s.upstreams {
		if strings.EqualFold(u.probe, name) {
			u.probe, u.State = "", stateLoops
			return true
		}
	}
	return false
}
