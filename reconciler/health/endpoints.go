package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// startInterval separates the first probes of endpoints, so that these stay within the rate that the parser allows.
const startInterval = 10 * time.Millisecond

// EndpointState is what the probes have found out about an endpoint of an EndpointSlice.
type EndpointState struct {
	view.FailedEndpoint // Reason is "" while the endpoint is ready
	// ReactsTo describes the TCP probe whose connection the server has answered or closed. From then on, silence is a failure.
	ReactsTo string `json:",omitempty"`
}

type endpointKey struct {
	slice   schema.Name
	address netip.Addr
}

// endpointWatch is one probed endpoint. The mutex of Endpoints guards state and stop.
type endpointWatch struct {
	probe *schema.Probe // nil: the state is restored, and Configure has not been called
	state EndpointState
	stop  context.CancelFunc // nil: not started yet
}

// Endpoints probes the endpoints of EndpointSlices. Unlike a pod, an endpoint is ready until it fails: its server is older
// than its probe, and may have clients. It is safe for concurrent use.
type Endpoints struct {
	// check runs a probe once. reacted says that the server has answered or closed the connection of a TCP probe.
	check   func(context.Context, netip.Addr, schema.Probe) (reacted bool, err error)
	log     *slog.Logger
	changes chan struct{}
	wake    chan struct{}

	mu      sync.Mutex
	watches map[endpointKey]*endpointWatch
}

// NewEndpoints returns a prober that goes on from the States of an earlier one. It starts nothing.
func NewEndpoints(restored []EndpointState, log *slog.Logger) *Endpoints {
	e := &Endpoints{
		check: new(host).probeEndpoint, log: cmp.Or(log, slog.New(slog.DiscardHandler)),
		changes: make(chan struct{}, 1), wake: make(chan struct{}, 1), watches: map[endpointKey]*endpointWatch{},
	}
	for _, state := range restored {
		e.watches[endpointKey{state.Slice, state.Address}] = &endpointWatch{state: state}
	}
	return e
}

// Changes receives after States has changed.
func (e *Endpoints) Changes() <-chan struct{} { return e.changes }

// States returns the endpoints that have failed or reacted, sorted.
func (e *Endpoints) States() (out []EndpointState) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, w := range e.watches {
		if w.state.Reason != "" || w.state.ReactsTo != "" {
			out = append(out, w.state)
		}
	}
	slices.SortFunc(out, func(a, b EndpointState) int { return a.Compare(b.FailedEndpoint) })
	return out
}

// Configure sets the slices, which must have probes. An endpoint keeps its readiness if its probe changes.
func (e *Endpoints) Configure(list []*schema.EndpointSlice) {
	e.mu.Lock()
	defer e.mu.Unlock()

	removed := e.watches
	e.watches = make(map[endpointKey]*endpointWatch, len(removed))
	for _, s := range list {
		for _, endpoint := range s.Endpoints {
			if !endpoint.MayServe() {
				continue
			}

			key := endpointKey{s.Meta.Name, endpoint.Address}
			w := &endpointWatch{probe: s.Probe}
			w.state.Slice, w.state.Address = key.slice, key.address

			switch old := removed[key]; {
			case old != nil && reflect.DeepEqual(old.probe, s.Probe):
				w = old
				delete(removed, key)
			case old != nil:
				w.state = old.state
			}
			e.watches[key] = w
		}
	}

	for _, w := range removed {
		if w.stop != nil {
			w.stop()
		}
		wake.Signal(e.changes)
	}
	wake.Signal(e.wake)
}

// Run probes the endpoints until ctx ends.
func (e *Endpoints) Run(ctx context.Context) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()

	for wake.Wait(ctx, e.wake) {
		e.mu.Lock()
		var delay time.Duration
		for _, w := range e.watches {
			if w.stop == nil {
				var watchCtx context.Context
				watchCtx, w.stop = context.WithCancel(ctx)

				first, state := delay, w.state
				tasks.Go(func() { e.runProbe(watchCtx, w, state, first) })
				delay += startInterval
			}
		}
		e.mu.Unlock()
	}
	return nil
}

// runProbe probes one endpoint periodically. The period includes the time of the probe, so that timeouts do not delay the verdict.
func (e *Endpoints) runProbe(ctx context.Context, w *endpointWatch, state EndpointState, delay time.Duration) {
	probe, name := *w.probe, describe(*w.probe)
	s := newSchedule(probe, state.Reason == "")
	s.everReady = true // it never runs more often than the period

	for pause(ctx, delay) {
		start := time.Now()
		var reacted bool
		err := withTimeout(ctx, probe, func(ctx context.Context) (err error) {
			reacted, err = e.check(ctx, state.Address, probe)
			return err
		})
		if ctx.Err() != nil {
			return
		}

		if reacted {
			state.ReactsTo = name
		} else if err == nil && state.ReactsTo == name {
			err = fmt.Errorf("the host accepts connections, but the server does not react within %s", probe.Timeout)
		}
		if errors.Is(err, unix.ECONNREFUSED) {
			s.ready = false
		}

		if s.record(err == nil) {
			state.Reason = ""
		} else if err != nil {
			state.Reason = name + ": " + err.Error()
		}
		e.setState(w, state)
		delay = s.next() - time.Since(start)
	}
}

// setState records a result, and signals a change.
func (e *Endpoints) setState(w *endpointWatch, state EndpointState) {
	e.mu.Lock()
	before := w.state
	w.state = state
	e.mu.Unlock()

	switch {
	case state == before:
		return
	case state.Reason == "" && before.Reason != "":
		e.log.Info("endpoint is ready", "slice", state.Slice.String(), "address", state.Address)
	case state.Reason != "" && before.Reason == "":
		e.log.Warn("endpoint is not ready any more", "slice", state.Slice.String(), "address", state.Address, "reason", state.Reason)
	}
	wake.Signal(e.changes)
}

// probeEndpoint implements Endpoints.check.
//
// The kernel of a server that hangs goes on accepting connections. So a TCP probe ends its side of the connection, and
// waits until the server sends something or closes the other side. Some healthy servers do neither, so that is no error.
func (h *host) probeEndpoint(ctx context.Context, at netip.Addr, probe schema.Probe) (reacted bool, err error) {
	target := Pod{Addresses: []netip.Addr{at}}
	if probe.HTTP != nil {
		return false, h.get(ctx, target, *probe.HTTP)
	}

	conn, err := h.connect(ctx, target, netip.AddrPortFrom(at, probe.TCP.Port))
	if err != nil {
		return false, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	_ = conn.(*net.TCPConn).CloseWrite() // it fails after a reset, and so does Read
	_, err = conn.Read(make([]byte, maxGreeting))
	return err == nil || err == io.EOF || errors.Is(err, unix.ECONNRESET), nil
}

// maxGreeting is how many bytes a TCP probe reads. Unread ones would make it end the connection with a reset.
const maxGreeting = 1 << 10
