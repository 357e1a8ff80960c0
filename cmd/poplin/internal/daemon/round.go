package daemon

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// saveRetryDelay is the delay after which saving documents, pod addresses or a key is tried again.
const saveRetryDelay = 5 * time.Second

// computeDesired is the first half of a round. The reconciler applies its result.
func (n *node) computeDesired(ctx context.Context, observed reconciler.Observation) (reconciler.Desired, error) {
	if n.gossip != nil {
		n.docker.NoteBoot(observed.State)
	}

	allowed, err := n.beginRound(ctx)
	if err != nil && n.status.snapshot().Inputs.Revision == nil {
		err = errors.Join(err, n.serveSavedNames(ctx, allowed, observed.State))
	}
	if err != nil {
		return reconciler.Desired{}, err
	}

	read, err := n.gatherer.read(ctx, allowed, observed.State)
	if err != nil {
		return reconciler.Desired{}, err
	}

	n.engines.Bind()
	return n.desiredFor(read), nil
}

// desiredFor computes the desired state, saves what it depends on, and passes it to the components.
func (n *node) desiredFor(read reading) reconciler.Desired {
	in := read.complete(&n.caches.pods)

	n.saveDNSHistory(in.dns)
	keyProblems := n.ensureKey(&in.Inputs)
	result := n.computeAndSaveAddresses(&in.Inputs)
	n.saveAddressHistory(result.AddressHistory)
	n.saved.released = result.Released
	result.Problems = append(result.Problems, keyProblems...)

	for _, c := range n.components {
		if c.Prepare != nil {
			c.Prepare(in.Inputs, result)
		}
	}
	if n.live.readiness != nil {
		n.live.readiness.Prepare(in.Inputs, result, in.namespaces)
	}
	n.subjects.preparePods(in, result)

	last := n.status.snapshot()
	cause := round.Cause(last.Inputs, in.Inputs, last.Result, result)
	n.status.recordResult(in.Inputs, result)
	return reconciler.Desired{State: result.State, Cause: cause, Complete: result.Complete}
}

// beginRound selects the revision of a round, and passes its settings to the sources of inputs.
func (n *node) beginRound(ctx context.Context) (runner.Allowed, error) {
	if n.gossip == nil {
		return n.caches.deferral.Apply(n.documents.BeginRound(), n.o.Node), nil
	}

	n.documents.CatchUp(round.LiveDigests(n.gossip.snapshot()))
	current := n.documents.BeginRound()
	allowed := n.caches.deferral.Apply(current, n.o.Node)

	defer n.docker.AwaitCluster(current.Config.Cluster) // meanwhile, gossip joins

	underlay, err := findUnderlay(ctx, n.targets.linux, n.o, current)
	if err != nil {
		n.status.setWaiting("an underlay address: " + err.Error())
		return allowed, err
	}

	// A host that has never been a member stays away, so that its peers do not take it for the one that it
	// replaces. A member goes on with its rounds: the documents may be wrong.
	if err := n.nodeKey.Follow(allowed.Config); err != nil && n.saved.backends.Announced == nil {
		n.status.setWaiting("its key in the documents")
		return allowed, err
	}

	return allowed, n.gossip.configure(ctx, allowed, underlay.Addresses)
}

// ensureKey creates the node's WireGuard key once this node or a peer uses that backend, or gossip or clients need it.
func (n *node) ensureKey(in *round.Inputs) []record.Problem {
	usesWireGuard := func(p peerlist.Peer) bool { return p.Backend.Kind == string(schema.BackendWireGuard) }
	cluster := in.Revision.Config.Cluster
	isNeeded := cluster.Overlay.Backend == schema.BackendWireGuard || cluster.NodeKeys || in.Revision.Config.HasClients(in.Node)
	if !isNeeded && !slices.ContainsFunc(in.Members.Peers, usesWireGuard) {
		return nil
	}

	if err := n.saved.keys.Ensure(); err != nil {
		return []record.Problem{n.retrySaving("cannot save a WireGuard key", err)}
	}
	in.PublicKey = n.saved.keys.Public()
	return nil
}

// computeAndSaveAddresses computes the desired state. It saves addresses before they are used,
// so that pods keep them after a restart.
func (n *node) computeAndSaveAddresses(in *round.Inputs) round.Result {
	result := round.Compute(*in, &n.caches.compiler)
	if len(result.Subnets) == 0 || round.SameAddresses(result.PodAddresses, n.saved.addresses) {
		return result
	}

	err := n.saved.spool.Commit(durable.Addresses, result.PodAddresses)
	if err == nil {
		n.saved.addresses = result.PodAddresses
		return result
	}

	wanted := result.PodAddresses
	in.NoNewAddresses = true
	result = round.Compute(*in, &n.caches.compiler)
	if !round.SameAddresses(result.PodAddresses, wanted) {
		result.Problems = append(result.Problems, n.retrySaving("cannot save pod addresses, so new pods get none", err))
	}
	if !round.SameAddresses(result.PodAddresses, n.saved.addresses) && n.saved.spool.Save(durable.Addresses, result.PodAddresses) == nil {
		n.saved.addresses = result.PodAddresses
	}
	return result
}

// retrySaving schedules another round, and returns the problem to report meanwhile.
func (n *node) retrySaving(what string, err error) record.Problem {
	time.AfterFunc(saveRetryDelay, n.kick)
	return monitor.Disk{StateDir: n.o.StateDir}.Unsaved(what, err)
}

// finishRound is the second half of a round. It passes the outcome to all that depend on it.
func (n *node) finishRound(r reconciler.Round) {
	last := n.status.snapshot().LastRound
	snap := n.status.recordRound(r)
	n.metrics.RecordRound(r, n.targets.names())
	n.logRound(r, last.Err)

	for _, c := range n.components {
		if c.Finish != nil && snap.Inputs.Revision != nil {
			c.Finish(snap)
		}
	}

	n.status.relapses.schedule(n.kick)
	if err := n.status.endpoints.save(n.saved.spool); err != nil {
		n.o.Log.Warn("the services that have had endpoints are not kept for the next start", "error", err)
	}
	if r.Desired.Complete && r.Finished(reconciler.KindTunnel) {
		n.descriptors.Discard() // the tunnel and the DNS server have taken theirs
	}
	if isFirst := last.Started.IsZero(); isFirst || len(r.Done) > 0 || n.documents.Unsaved() {
		wake.Signal(n.documents.deferredWork)
	}

	// The next round announces pods whose interface appeared or disappeared.
	if before, now := n.gatherer.pods, judgePods(snap); !maps.Equal(now.up, before.up) || !maps.Equal(now.failed, before.failed) {
		n.gatherer.pods = now
		n.kick()
	}

	switch {
	case snap.Waiting != "":
		n.notifier.Ready("waiting for " + snap.Waiting)
	case !r.Settled():
		n.notifier.Ready("not in sync; see `poplin status`")
	default:
		n.notifier.Ready("in sync with " + snap.Inputs.Revision.ID)
	}
	n.documents.EndRound(nil)
}

// logRound logs the changes that took effect, and the error unless the last round had the same.
func (n *node) logRound(r reconciler.Round, lastErr error) {
	if r.Err != nil && (lastErr == nil || round.FirstLines(lastErr) != round.FirstLines(r.Err)) {
		n.o.Log.Error("update failed", "error", round.FirstLines(r.Err))
	}
	if len(r.Done) == 0 {
		return
	}

	s := r.Done.Summary(r.Desired.State)
	attributes := []any{"revision", n.documents.Current().ID, "add", s.Add, "change", s.Change, "delete", s.Delete,
		"cause", r.Done[0].Cause, "took", r.Took.Round(10 * time.Microsecond)}
	if apply := n.status.snapshot().LastApply; apply != nil && apply.Reaction != "" {
		attributes = append(attributes, "reaction", apply.Reaction)
	}
	n.o.Log.Info("plan applied", attributes...)

	drifted := 0
	first := ""
	debug := n.o.Log.Enabled(context.Background(), slog.LevelDebug)
	for _, op := range r.Done {
		if op.Cause == reconciler.CauseDrift {
			if drifted++; drifted == 1 {
				first = op.String()
			}
		}
		if debug {
			n.o.Log.Debug("operation", "cause", op.Cause, "operation", op)
		}
	}
	if drifted > 0 {
		n.o.Log.Info("drift repaired", "count", drifted, "first", first)
	}
}
