// Package traffic notices whether the overlay of a node is in use. While it is not, the probes of its paths rest.
//
// A packet socket on the links of the overlay wakes the daemon at the first packet from or to a pod. The socket is then
// closed for a while, so busy links do not pay for it. Counters would not do: they must be polled, and include probes and gossip.
package traffic

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/timescale"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// blindTime is how long the links are not watched after a packet.
	blindTime = 10 * time.Second
	// quietTime is how long they must then carry nothing until the overlay is idle.
	quietTime = 15 * time.Second
)

// errUsed ends the watch of all links.
var errUsed = errors.New("a packet has passed")

// Watcher watches the overlay. That counts as in use at first, and whenever it cannot be watched.
type Watcher struct {
	changed func(isIdle bool)
	log     *slog.Logger
	moved   chan struct{} // receives a value when the links or ranges have changed

	// listen is awaitPacket, except in tests.
	listen func(ctx context.Context, link string, ranges []netip.Prefix) error

	mu     sync.Mutex
	links  []string
	ranges []netip.Prefix
}

// New returns a Watcher that calls changed when the overlay becomes idle, and when it is used again.
func New(changed func(isIdle bool), log *slog.Logger) *Watcher {
	return &Watcher{changed: changed, log: log, moved: make(chan struct{}, 1), listen: awaitPacket}
}

// Prepare watches the links through which a round routes to other nodes.
func (w *Watcher) Prepare(in round.Inputs, result round.Result) {
	var links []string
	for i := range result.View.Peers {
		group := result.State.Group("peer " + result.View.Peers[i].Name)
		if group == nil {
			continue
		}

		for _, o := range group.Objects {
			if r, isRoute := o.(object.Route); isRoute && r.Link != "" && !slices.Contains(links, r.Link) {
				links = append(links, r.Link)
			}
		}
	}

	slices.Sort(links)
	w.set(links, result.View.PodRanges(in.Revision.Config.Cluster.PodCIDRs))
}

func (w *Watcher) set(links []string, ranges []netip.Prefix) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if !slices.Equal(links, w.links) || !slices.Equal(ranges, w.ranges) {
		w.links = links
		w.ranges = ranges
		wake.Signal(w.moved)
	}
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	for wake.Wait(ctx, time.After(timescale.Of(blindTime))) {
		if err := w.watch(ctx); !errors.Is(err, errUsed) && ctx.Err() == nil {
			w.log.Debug("cannot watch the overlay, so its probes do not rest", "error", err)
		}
	}
	return nil
}

// watch returns at the first packet, or when the links change.
func (w *Watcher) watch(ctx context.Context) error {
	select {
	case <-w.moved:
	default:
	}

	w.mu.Lock()
	links, ranges := w.links, w.ranges
	w.mu.Unlock()

	g, ctx := errgroup.WithContext(ctx)
	for _, link := range links {
		g.Go(func() error { return w.listen(ctx, link, ranges) })
	}
	g.Go(func() error {
		wake.Wait(ctx, w.moved)
		return errUsed
	})

	// Without links, the routes of another program may carry the traffic.
	if len(links) > 0 && wake.Wait(ctx, time.After(timescale.Of(quietTime))) {
		w.changed(true)
		<-ctx.Done()
		w.changed(false)
	}
	return g.Wait()
}
