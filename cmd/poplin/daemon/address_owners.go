package daemon

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// addressOwners is the component that deletes the conntrack entries of pods that have ended, on any node,
// while policies are enforced. Policies do not check established connections, so the next pod with the
// address could continue them.
type addressOwners struct {
	conntrack connectionDeleter
	log       *slog.Logger
	wake      chan struct{}
	pods      map[string][]record.Pod // of the last round, by node

	mu       sync.Mutex
	released map[netip.Addr]bool
}

// connectionDeleter is implemented by nft.Target.
type connectionDeleter interface {
	DeleteConnections(ctx context.Context, addresses map[netip.Addr]bool) error
}

func newAddressOwners(conntrack connectionDeleter, log *slog.Logger) *addressOwners {
	return &addressOwners{conntrack: conntrack, log: log, wake: make(chan struct{}, 1), released: map[netip.Addr]bool{}}
}

// Finish implements finisher. By now the addresses have lost their rights, so the entries cannot return.
func (o *addressOwners) Finish(snap report.Snapshot) {
	if c := snap.Inputs.Revision.Config; c.Cluster.NetworkPolicy != schema.PolicyEnforce || len(c.Policies) == 0 {
		o.pods = nil
		return
	}

	v, last := snap.Result.View, o.pods
	o.pods = map[string][]record.Pod{v.Self.Name: v.Self.Pods}
	for _, p := range v.Peers {
		o.pods[p.Name] = p.Pods
	}

	for node, before := range last {
		o.release(releasedAddresses(before, o.pods[node]))
	}
}

func (o *addressOwners) release(addresses map[netip.Addr]bool) {
	if len(addresses) == 0 {
		return
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	maps.Copy(o.released, addresses)
	wake.Signal(o.wake)
}

// releasedAddresses returns the addresses that a node's pods have given up, or passed to a pod with other rights.
func releasedAddresses(before, now []record.Pod) map[netip.Addr]bool {
	if len(before) == 0 || len(before) == len(now) && &before[0] == &now[0] {
		return nil
	}

	owners := map[netip.Addr]record.Pod{}
	for _, p := range now {
		for _, a := range p.Addresses {
			owners[a] = p
		}
	}

	released := map[netip.Addr]bool{}
	for _, p := range before {
		for _, a := range p.Addresses {
			if !sameOwner(p, owners[a]) {
				released[a] = true
			}
		}
	}
	return released
}

// sameOwner reports whether a pod may continue the connections of another. A container can be renamed,
// but keeps its labels. Their digests are missing while an older release runs or relays the record.
func sameOwner(a, b record.Pod) bool {
	if a.Digests != "" && b.Digests != "" {
		return a.Namespace == b.Namespace && a.Digests == b.Digests
	}
	return a.Namespace == b.Namespace && a.Name == b.Name
}

// deleteRetry is the pause after conntrack entries could not be deleted.
const deleteRetry = 5 * time.Second

// Run implements component.
func (o *addressOwners) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		}

		o.mu.Lock()
		addresses := o.released
		o.released = map[netip.Addr]bool{}
		o.mu.Unlock()

		if len(addresses) == 0 {
			continue
		}
		if err := o.conntrack.DeleteConnections(ctx, addresses); err != nil && ctx.Err() == nil {
			o.log.Warn("cannot delete the connections of pods that have ended", "error", err)
			time.AfterFunc(deleteRetry, func() { o.release(addresses) })
		}
	}
}

// Problems implements component.
func (*addressOwners) Problems(report.Snapshot) []view.Problem { return nil }
