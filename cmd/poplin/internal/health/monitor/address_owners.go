package monitor

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// AddressOwners deletes the conntrack entries of pods that have ended, on any node,
// while policies are enforced. Policies do not check established connections, so the next pod with the
// address could continue them.
type AddressOwners struct {
	conntrack connectionDeleter
	log       *slog.Logger
	wake      chan struct{}

	mu       sync.Mutex
	pods     map[string][]record.Pod // of the last round, by node
	outdated bool                    // later rounds have failed, so a missing pod may be back
	vacant   map[netip.Addr]vacancy
	released map[netip.Addr]bool
	err      error // of the last deletion
}

// vacancy is an address whose pod is missing.
type vacancy struct {
	owner record.Pod
	since time.Time
}

// connectionDeleter is implemented by nft.Target.
type connectionDeleter interface {
	DeleteConnections(ctx context.Context, addresses map[netip.Addr]bool) error
}

// NewAddressOwners returns AddressOwners that know no pods yet.
func NewAddressOwners(conntrack connectionDeleter, log *slog.Logger) *AddressOwners {
	return &AddressOwners{
		conntrack: conntrack, log: log, wake: make(chan struct{}, 1),
		vacant: map[netip.Addr]vacancy{}, released: map[netip.Addr]bool{},
	}
}

// Finish notes the pods of a round. It waits until the addresses have lost their rights, so that the entries cannot return.
func (o *AddressOwners) Finish(snap round.Snapshot) {
	if !snap.LastRound.Finished(reconciler.KindElement) {
		o.mu.Lock()
		defer o.mu.Unlock()

		o.outdated = true
		return
	}

	var pods map[string][]record.Pod
	if c, v := snap.Inputs.Revision.Config, snap.Result.View; c.PolicyMode() == schema.PolicyEnforce && len(c.Policies) > 0 {
		pods = map[string][]record.Pod{v.Self.Name: round.PublishedPods(snap.Inputs, v.Self.Pods)}
		for _, p := range v.Peers {
			pods[p.Name] = podsInSubnets(p)
		}
	}
	o.update(pods, time.Now())
}

// podsInSubnets returns the pods of a peer, without those whose subnet it has lost. The record of a failed
// node still lists them when another node has their addresses.
func podsInSubnets(peer record.Peer) []record.Pod {
	isOutside := func(p record.Pod) bool {
		return slices.ContainsFunc(p.Addresses, func(a netip.Addr) bool { return !view.Owns(peer.Subnets, a) })
	}

	if !slices.ContainsFunc(peer.Pods, isOutside) {
		return peer.Pods // update recognizes the slice
	}
	return slices.DeleteFunc(slices.Clone(peer.Pods), isOutside)
}

// update compares the pods of all nodes with those of the last call. pods is nil while no policy is enforced.
func (o *AddressOwners) update(pods map[string][]record.Pod, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.outdated = false
	last := o.pods
	if o.pods = pods; pods == nil {
		clear(o.vacant)
		clear(o.released)
		o.err = nil
		return
	}

	for node, before := range last {
		if !lists.Same(before, pods[node]) {
			o.vacate(before, now)
		}
	}
	for node, current := range pods {
		if !lists.Same(last[node], current) {
			o.occupy(current)
		}
	}

	if len(o.released) > 0 {
		wake.Signal(o.wake)
	}
}

func (o *AddressOwners) vacate(pods []record.Pod, now time.Time) {
	for _, p := range pods {
		for _, a := range p.Addresses {
			o.vacant[a] = vacancy{p, now}
		}
	}
}

// occupy ends the vacancies at the addresses of pods, and releases those that another pod had.
func (o *AddressOwners) occupy(pods []record.Pod) {
	for _, p := range pods {
		for _, a := range p.Addresses {
			if v, found := o.vacant[a]; found && !sameOwner(v.owner, p) {
				o.released[a] = true
			}
			delete(o.vacant, a)
		}
	}
}

// sameOwner reports whether a pod may continue the connections of another. A container can be renamed,
// but keeps its labels. A pod without digests is known by its name.
func sameOwner(a, b record.Pod) bool {
	if a.Digests != "" && b.Digests != "" {
		return a.Namespace == b.Namespace && a.Digests == b.Digests
	}
	return a.Namespace == b.Namespace && a.Name == b.Name
}

// vacancyLimit is how long a pod may be missing and keep its connections, unless another one gets its address.
// A container is also missing while it is paused, or while a starting daemon waits for Docker.
const vacancyLimit = time.Minute

// Run deletes the connections that are due, until ctx ends.
func (o *AddressOwners) Run(ctx context.Context) error {
	ticker := time.NewTicker(vacancyLimit / 4)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		case <-ticker.C:
		}

		o.deleteConnections(ctx)
	}
}

// deleteConnections deletes the connections that are due. After a failure, they are due at the next call.
func (o *AddressOwners) deleteConnections(ctx context.Context) {
	addresses := o.take(time.Now())
	if len(addresses) == 0 {
		return
	}

	err := o.conntrack.DeleteConnections(ctx, addresses)
	if ctx.Err() != nil {
		return
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	if o.err = err; err != nil {
		o.log.Warn("cannot delete the connections of pods that have ended", "error", err)
		maps.Copy(o.released, addresses)
	}
}

// take returns the addresses whose connections are to be deleted, and forgets them.
func (o *AddressOwners) take(now time.Time) map[netip.Addr]bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	addresses := o.released
	o.released = map[netip.Addr]bool{}
	for a, v := range o.vacant {
		if !o.outdated && now.Sub(v.since) >= vacancyLimit {
			addresses[a] = true
			delete(o.vacant, a)
		}
	}
	return addresses
}

// Problems reports that connections cannot be deleted.
func (o *AddressOwners) Problems(round.Snapshot) []record.Problem {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.err == nil {
		return nil
	}
	return []record.Problem{{
		Code: "policy-connections-kept", Subject: "policies",
		What:   "a new pod could continue the connections of one that has ended, because deleting them fails: " + round.FirstLines(o.err),
		Remedy: "check that the kernel has the module nf_conntrack_netlink; the daemon keeps trying",
	}}
}
