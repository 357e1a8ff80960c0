package health

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// portWatch checks the ports of one pod. It is not used concurrently.
type portWatch struct {
	prober *Prober
	pod    Pod
	check  portCheck // nil before the first use, and after an error
}

func (w *portWatch) close() {
	if w.check != nil {
		w.check.Close()
		w.check = nil
	}
}

// missing returns the ports without a listener at any of the addresses.
func (w *portWatch) missing(addresses []netip.Addr, ports []uint16) ([]uint16, error) {
	if w.check == nil {
		check, err := w.prober.checker.openPortCheck(w.pod)
		if err != nil {
			return nil, err
		}
		if check == (assumeListening{}) {
			w.prober.noDiagWarning.Do(func() {
				w.prober.log.Warn("cannot check listening ports, so pods without probes are ready at once", "reason", errNoDiag)
			})
		}
		w.check = check
	}

	missing, err := w.check.missing(addresses, ports)
	if err != nil {
		w.close()
	}
	return missing, err
}

// wrongAddress returns advice for a missing port that has a listener at another address than wanted, or "".
func (w *portWatch) wrongAddress(wanted []netip.Addr, port uint16) string {
	if w.check == nil || len(wanted) == 0 {
		return ""
	}
	bound := w.check.elsewhere(port)
	if !bound.IsValid() {
		return ""
	}

	where := bound.String()
	switch {
	case bound.IsLoopback():
		where = "loopback (" + where + ")"
	case bound.IsUnspecified():
		where = schema.FamilyOf(bound).String()
	}

	wildcard := netip.AddrPortFrom(schema.FamilyOf(wanted[0]).Wildcard(), port)
	return fmt.Sprintf("TCP port %d is open only on %s; make the server listen on %s", port, where, wildcard)
}

// reason says why ports of the pod are missing.
func (w *portWatch) reason(missing []uint16) string {
	var closed, reasons []string
	for _, port := range missing {
		if advice := w.wrongAddress(w.pod.Addresses, port); advice != "" {
			reasons = append(reasons, advice)
		} else {
			closed = append(closed, fmt.Sprint(port))
		}
	}

	if len(closed) > 0 {
		reasons = append(reasons, "nothing listens on TCP port "+strings.Join(closed, ", "))
	}
	return strings.Join(reasons, "; ")
}

// runListenerCheck checks the ports of a pod without probes for listeners periodically.
func (p *Prober) runListenerCheck(ctx context.Context, w *watch) {
	ports := portWatch{prober: p, pod: w.pod}
	defer ports.close()

	ready := p.verdict(w, 0).ready
	for since := time.Now(); ; {
		missing, err := ports.missing(w.pod.Addresses, w.pod.TCPPorts)
		v := verdict{ready: len(missing) == 0, reason: ports.reason(missing)}
		if err != nil {
			v = verdict{ready: ready, reason: "cannot check the TCP ports: " + err.Error()}
		}
		if v.ready != ready {
			ready, since = v.ready, time.Now()
		}

		p.setVerdict(w, 0, v)
		if !pause(ctx, listenInterval(ready && err == nil, time.Since(since))) {
			return
		}
	}
}

// probedPort follows the listener that a probe connects to. The probe runs at once when that opens or closes.
type probedPort struct {
	portWatch
	at netip.AddrPort // invalid if the probe connects to no port of the pod

	closed bool
	since  time.Time // of closed
	advice string    // see wrongAddress
	// redirected says that the probe has passed without a listener, as it does behind a DNAT rule.
	redirected bool
}

func (p *Prober) newProbedPort(pod Pod, probe schema.Probe) *probedPort {
	var at netip.AddrPort // stays invalid if the pod has no address
	switch {
	case probe.TCP != nil:
		at, _ = address(pod, probe.TCP.Host, probe.TCP.Port)
	case probe.HTTP != nil:
		at, _ = address(pod, probe.HTTP.Host, probe.HTTP.Port)
	}

	if !at.Addr().IsLoopback() && !slices.Contains(pod.Addresses, at.Addr()) {
		at = netip.AddrPort{}
	}
	return &probedPort{portWatch: portWatch{prober: p, pod: pod}, at: at, since: time.Now()}
}

// poll checks the port, and reports whether its state has changed. A failed check changes nothing.
func (p *probedPort) poll() bool {
	if !p.at.IsValid() {
		return false
	}
	addresses := []netip.Addr{p.at.Addr()}
	missing, err := p.missing(addresses, []uint16{p.at.Port()})
	if err != nil {
		return false
	}

	closed, advice := len(missing) > 0, ""
	if closed {
		advice = p.wrongAddress(addresses, p.at.Port())
	}
	if closed == p.closed && advice == p.advice {
		return false
	}

	p.closed, p.advice, p.since, p.redirected = closed, advice, time.Now(), false
	return true
}

// await waits for d, or until the state of the port changes. It returns false if ctx ends first.
func (p *probedPort) await(ctx context.Context, d time.Duration) bool {
	if !p.at.IsValid() {
		return pause(ctx, d)
	}

	for end := time.Now().Add(d); ; {
		interval := listenInterval(!p.closed || p.redirected, time.Since(p.since))
		if !pause(ctx, min(interval, time.Until(end))) {
			return false
		}
		if p.poll() || !time.Now().Before(end) {
			return true
		}
	}
}

// explains takes the result of a probe, and reports whether that has failed for lack of a listener.
func (p *probedPort) explains(err error) bool {
	if err == nil {
		p.redirected = p.closed
	} else {
		p.poll() // it may have closed during the probe
	}
	return err != nil && p.closed && !p.redirected
}
