package health

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// spread is the period over which the first probes of new pods are
	// distributed.
	spread = 500 * time.Millisecond
	// firstRetry is the first interval for a pod that was never ready. It
	// doubles with each failure up to the probe's period. Kubernetes also
	// probes containers that are not ready more often than the period.
	firstRetry = time.Second
	// jitter is the fraction by which a period varies.
	jitter = 0.05

	// Intervals of listener checks. They are the time that the pod has taken so far,
	// divided by listenDivisor, within these limits.
	maxListenInterval = time.Second
	minListenInterval = 100 * time.Millisecond
	listenDivisor     = 20
)

// schedule decides when a probe runs next and what its results mean, by the
// rules of Kubernetes' prober (pkg/kubelet/prober/worker.go).
type schedule struct {
	probe      schema.Probe
	ready      bool
	everReady  bool // was ready at any time
	lastResult bool // result of the last probe
	streak     int  // number of consecutive probes with that result
}

func newSchedule(probe schema.Probe, wasReady bool) *schedule {
	return &schedule{probe: probe, ready: wasReady, everReady: wasReady}
}

// first returns the delay of the first probe. A pod that was ready before does
// not need its initial delay again.
func (s *schedule) first() time.Duration {
	d := rand.N(min(spread, s.probe.Period))
	if !s.everReady {
		d += s.probe.InitialDelay
	}
	return d
}

// restart makes the probe not ready, and as frequent as that of a new pod. The server has ended, or a new one has begun.
func (s *schedule) restart() { *s = schedule{probe: s.probe} }

// record records a result and returns whether the probe is now ready.
func (s *schedule) record(success bool) bool {
	if s.streak > 0 && success == s.lastResult {
		s.streak++
	} else {
		s.lastResult, s.streak = success, 1
	}
	switch {
	case success && s.streak >= s.probe.SuccessThreshold:
		s.ready, s.everReady = true, true
	case !success && s.streak >= s.probe.FailureThreshold:
		s.ready = false
	}
	return s.ready
}

// next returns the delay of the next probe.
func (s *schedule) next() time.Duration {
	d := s.probe.Period
	if !s.everReady && !s.lastResult && s.streak < 16 { // later, the shift could overflow
		d = min(d, firstRetry<<(s.streak-1))
	}
	return d + time.Duration((rand.Float64()*2-1)*jitter*float64(d))
}

// listenInterval returns the delay of the next listener check. since is how
// long the pod has been in its current state.
func listenInterval(ready bool, since time.Duration) time.Duration {
	if ready {
		// All ready pods are checked at once, because a wakeup costs more than a check.
		return maxListenInterval - time.Duration(time.Now().UnixNano())%maxListenInterval
	}
	return min(maxListenInterval, max(minListenInterval, since/listenDivisor))
}

// describe returns a short description of a probe.
func describe(p schema.Probe) string {
	switch {
	case p.TCP != nil && p.GRPC != nil:
		return "grpc " + target(p.TCP.Host, p.TCP.Port)
	case p.TCP != nil:
		return "tcpSocket " + target(p.TCP.Host, p.TCP.Port)
	case p.HTTP != nil:
		return "httpGet " + target(p.HTTP.Host, p.HTTP.Port) + p.HTTP.Path
	}
	return "exec " + clip(strings.Join(p.Exec, " "), 60)
}

func target(host netip.Addr, port uint16) string {
	if !host.IsValid() {
		return fmt.Sprintf(":%d", port)
	}
	return netip.AddrPortFrom(host, port).String()
}

// clip joins the lines of a text and shortens it to n bytes.
func clip(output string, n int) string {
	return text.Clip(strings.Join(strings.Fields(strings.ToValidUTF8(output, "?")), " "), n)
}
