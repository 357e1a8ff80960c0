package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// watch is the state of one pod. The Prober's mutex guards it.
type watch struct {
	pod      Pod
	verdicts []verdict          // one per probe, or one for all listeners; none: ready
	stop     context.CancelFunc // nil: not started yet
	ended    bool
}

// verdict is the current result of one probe or of the listener check.
type verdict struct {
	ready  bool
	reason string
}

// notProbedYet is the reason of a pod that was not probed yet.
const notProbedYet = "not probed yet"

func newWatch(pod Pod, wasReady bool) *watch {
	n := len(pod.Probes)
	if n == 0 && len(pod.TCPPorts) > 0 {
		n = 1
	}
	return &watch{pod: pod, verdicts: slices.Repeat([]verdict{{wasReady, notProbedYet}}, n)}
}

// result combines the verdicts.
func (w *watch) result() view.Readiness {
	var reasons []string
	for _, v := range w.verdicts {
		if !v.ready {
			reasons = append(reasons, v.reason)
		}
	}
	return view.Readiness{Ready: len(reasons) == 0, Reason: strings.Join(reasons, "; ")}
}

func (w *watch) cancel() {
	w.ended = true
	if w.stop != nil {
		w.stop()
	}
}

// Run probes the pods until ctx ends.
func (p *Prober) Run(ctx context.Context) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for wake.Wait(ctx, p.wake) {
		p.start(ctx, &tasks)
	}
	return nil
}

// start starts new watches.
func (p *Prober) start(ctx context.Context, tasks *sync.WaitGroup) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.watches {
		if w.stop != nil {
			continue
		}
		var watchCtx context.Context
		watchCtx, w.stop = context.WithCancel(ctx)
		for i := range w.pod.Probes {
			tasks.Go(func() { p.runProbe(watchCtx, w, i) })
		}
		if len(w.pod.Probes) == 0 && len(w.pod.TCPPorts) > 0 {
			tasks.Go(func() { p.runListenerCheck(watchCtx, w) })
		}
	}
}

// verdict returns the current result of a watch's probe.
func (p *Prober) verdict(w *watch, i int) verdict {
	p.mu.Lock()
	defer p.mu.Unlock()
	return w.verdicts[i]
}

// setVerdict records a verdict, and signals a change of the pod's readiness.
func (p *Prober) setVerdict(w *watch, i int, v verdict) {
	p.mu.Lock()
	before := w.result().Ready
	w.verdicts[i] = v
	after := w.result()
	ended := w.ended
	p.mu.Unlock()
	if before == after.Ready || ended {
		return
	}
	if after.Ready {
		p.log.Info("pod is ready", "pod", w.pod.Name.String())
	} else {
		p.log.Warn("pod is not ready any more", "pod", w.pod.Name.String(), "reason", after.Reason)
	}
	wake.Signal(p.changes)
}

// runProbe runs one probe periodically, and when its port opens or closes.
func (p *Prober) runProbe(ctx context.Context, w *watch, i int) {
	probe := w.pod.Probes[i]
	s := newSchedule(probe, p.verdict(w, i).ready)
	port := p.newProbedPort(w.pod, probe)
	defer port.close()

	if !pause(ctx, s.first()) {
		return
	}
	port.poll()

	for wasClosed := false; ; {
		err := p.probeOnce(ctx, w.pod, probe)
		if ctx.Err() != nil {
			return
		}

		isClosed := port.explains(err)
		if isClosed != wasClosed {
			s.restart()
		}
		wasClosed = isClosed

		v := verdict{ready: s.record(err == nil)}
		switch {
		case isClosed && port.advice != "":
			v.reason = describe(probe) + ": " + port.advice
		case err != nil:
			v.reason = describe(probe) + ": " + err.Error()
		case !v.ready:
			v.reason = fmt.Sprintf("%s: has not succeeded %d times in a row yet", describe(probe), probe.SuccessThreshold)
		}
		p.setVerdict(w, i, v)

		if !port.await(ctx, s.next()) {
			return
		}
	}
}

// probeOnce runs a probe once. The timeout does not include the time that an exec
// probe waits for others.
func (p *Prober) probeOnce(ctx context.Context, pod Pod, probe schema.Probe) error {
	if probe.Exec != nil {
		select {
		case p.slots <- struct{}{}:
			defer func() { <-p.slots }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return withTimeout(ctx, probe, func(ctx context.Context) error { return p.checker.probe(ctx, pod, probe) })
}

// withTimeout calls run with the timeout of a probe.
func withTimeout(ctx context.Context, probe schema.Probe, run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, probe.Timeout)
	defer cancel()
	err := run(ctx)
	if isTimeout(err) || err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("no answer within %s", probe.Timeout)
	}
	return err
}

// isTimeout reports whether an error is a timeout. The deadline of a connection, which is
// that of its context, can pass just before the context ends.
func isTimeout(err error) bool {
	var timeout interface{ Timeout() bool }
	return errors.As(err, &timeout) && timeout.Timeout()
}

// pause waits for d. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool { return wake.Wait(ctx, time.After(d)) }
