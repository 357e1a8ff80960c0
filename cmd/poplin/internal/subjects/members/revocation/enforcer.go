// Package revocation locks removed nodes and clients out, and finds out whether all other nodes have done so.
//
//	members.go    the nodes and clients that a revision admits
//	access.go     the objects on the host that admit anybody else, and their deletion
//	enforcer.go   when the host is checked
//	register.go   who was revoked, and which nodes have confirmed that
//	saved.go      that record in the state directory
//	status.go     what status and the other nodes learn of it
//
// The follower takes revoked members out of the revision that the node runs, whatever becomes of the rest of their commit.
// A round that works then deletes their objects. But a round needs an address, gossip, a disk and more, and it withholds
// deletions until it knows all. So the guarantee is made here: the Enforcer compares the host with the list of members, and
// only deletes. A list of those who may stay needs no memory, so it also works after a restart.
package revocation

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema/wake"
)

// roundPatience is how long a change of the documents waits for the end of a round. After that, the host is checked
// while the round still runs.
const roundPatience = time.Second

// Options connect an Enforcer with the daemon. None of the functions may wait for a round.
type Options struct {
	Node string
	// Documents must have a revision. Changes receives when their state has changed.
	Documents *revision.Follower
	Changes   <-chan struct{}
	Saved     Saved

	// Targets have the objects that admit members. They must be safe for concurrent use.
	Targets []reconciler.Target
	// Gossip returns what is known of the other nodes. RestrictGossip makes gossip refuse those that Documents lack.
	Gossip         func() peerlist.Snapshot
	RestrictGossip func()

	Spool *durable.Spool
	Log   *slog.Logger
}

// Enforcer keeps former members out of one node. It is safe for concurrent use.
type Enforcer struct {
	o Options

	checking sync.Mutex // held during a check, and locked before mu
	deferral runner.Deferral
	// verified are the members for which the host was found correct after a round, or nil.
	verified members

	mu       sync.Mutex
	register register
}

// New returns an Enforcer.
func New(o Options) *Enforcer {
	return &Enforcer{o: o, register: register{self: o.Node, entries: o.Saved.entries, confirmed: o.Saved.members}}
}

// Run checks the host after the start and after each change of the documents, in case no round ends.
func (e *Enforcer) Run(ctx context.Context) error {
	for wake.Wait(ctx, time.After(roundPatience)) {
		e.check(ctx, nil)

		if !wake.Wait(ctx, e.o.Changes) {
			break
		}
	}
	return nil
}

// AfterRound checks the host before the next round begins. It must also be called for a round that has failed.
func (e *Enforcer) AfterRound(r reconciler.Round) { e.check(context.Background(), &r) }

// check locks former members out, and updates the record. ended is nil if a round may be running.
func (e *Enforcer) check(ctx context.Context, ended *reconciler.Round) {
	e.checking.Lock()
	defer e.checking.Unlock()

	now := readDocuments(e.o.Documents)
	isVerified := e.verified != nil && maps.Equal(e.verified, now.running)

	var failure error
	if !isVerified || (ended != nil && !ended.Settled()) {
		failure = e.lockOutAll(ctx)
	}

	switch {
	case isVerified:
		failure = nil // nobody was revoked since, so the error is that of the round
	case failure == nil && ended != nil:
		e.verified = now.running
	default:
		e.verified = nil // a round that is running may still add what an older revision had
	}

	e.updateRecord(now, failure)
}

// lockOutAll treats each target by itself, so that one fault leaves the others closed. It returns the first error.
func (e *Enforcer) lockOutAll(ctx context.Context) (failure error) {
	current := func() access {
		gossip := e.o.Gossip() // first, because gossip drops a claim once the documents pin it
		return newAccess(e.deferral.Apply(e.o.Documents.Current(), e.o.Node).Config, e.o.Node, gossip)
	}

	for _, t := range e.o.Targets {
		err := panics.Catch(func() error {
			deleted, err := lockOut(ctx, t, current)
			if deleted > 0 {
				e.o.Log.Info("former members locked out", "delete", deleted)
			}
			return err
		})
		failure = cmp.Or(failure, err)
	}

	e.o.RestrictGossip()
	return failure
}

func (e *Enforcer) updateRecord(now documents, failure error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.register.failure = failure
	changed := e.register.follow(now, time.Now())
	if len(e.register.entries) > 0 {
		changed = e.register.confirm(now, e.o.Gossip()) || changed
	}

	if !changed {
		return
	}
	if err := e.o.Spool.Save(durable.Revoked, e.register.entries); err != nil {
		e.o.Log.Warn("cannot save the list of revocations", "error", err)
	}
}
