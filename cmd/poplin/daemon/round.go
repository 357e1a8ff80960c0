package daemon

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// saveRetryDelay is the delay after which saving pod addresses is tried again.
const saveRetryDelay = 5 * time.Second

// computeDesired computes the desired state of a round. It runs on the loop's
// goroutine.
func (d *Daemon) computeDesired(ctx context.Context, observed reconciler.Observation) (reconciler.Desired, error) {
	d.documents.CatchUp(planner.LiveDigests(d.membership.snapshot()))
	current := d.documents.BeginRound()
	c := current.Config
	host, err := readHost(ctx, d.targets, d.o, current)
	if err != nil {
		d.status.setWaiting("an underlay address: " + err.Error())
		return reconciler.Desired{}, err
	}
	in := planner.Inputs{
		Host: host, Revision: current, Observed: observed.State, Links: d.links.Select(observed.State),
		Gossip: !d.o.Once, NoDaemon: d.o.Once, PodsUp: d.podsUp,
	}
	in.PodAddresses = d.addresses
	in.Containers = d.attached.pods(d.containers, c, d.o, d.targets.linux)
	namespaces := d.targets.linux.Namespaces()
	in.DNSAddresses = d.recordDNSAddresses(namespaces, c.Cluster.DNS.Addresses)
	if in.Gossip {
		if err := d.membership.configure(ctx, c, in.Underlay.Addresses); err != nil {
			return reconciler.Desired{}, err
		}
		in.Members = d.members(c)
		in.Containers = append(in.Containers, d.containers.pods(c, d.o.Node, namespaces)...)
		d.expireBackends(in)
		in.Backends = d.backends.all()
	}
	current = d.runtimePods.AddTo(current, in)
	in.Revision, c = current, current.Config
	if in.Gossip {
		in.Health = d.readiness.results(c, d.o.Node, namespaces)
	}
	if in.PublicKey, err = d.publicKey(in); err != nil {
		return reconciler.Desired{}, err
	}
	result := planner.Compute(in, d.compiler)
	if len(result.Subnets) > 0 && !planner.SameAddresses(result.PodAddresses, d.addresses) {
		// Save addresses before use, so that pods keep them after a restart.
		if err := durable.Save(d.o.StateDir, durable.Addresses, result.PodAddresses); err == nil {
			d.addresses = result.PodAddresses
		} else {
			in.NoNewAddresses = true
			time.AfterFunc(saveRetryDelay, d.kick)
			result = planner.Compute(in, d.compiler)
			result.Problems = append(result.Problems, view.Problem{What: "cannot save pod addresses, so new pods get none: " + err.Error(), Remedy: "free space in " + d.o.StateDir})
		}
	}
	d.announce(current, result)
	d.resolver.configure(c.Cluster, result)
	d.containers.configure(c.Cluster, result)
	if in.Gossip {
		d.pathProber.SetTargets(probeTargets(in, result))
		d.readiness.saveReady(result, namespaces)
		d.readiness.configureProber(in, result, namespaces)
	}
	last := d.status.snapshot()
	cause := planner.Cause(last.Inputs, in, last.Result, result)
	d.status.recordResult(in, result)
	return reconciler.Desired{State: result.State, Cause: cause, Complete: result.Complete}, nil
}

// announce publishes the state of this node to the others.
func (d *Daemon) announce(r *revision.Revision, result planner.Result) {
	a := membership.Announcement{
		Info: record.Info{
			Underlay: planner.PublishedAddresses(r.Config, d.o.Node, result.Host.Underlay.Addresses),
			Backend:  d.announcedBackend(r.Config.Cluster), PublicKey: d.devicePublicKey, MTU: result.MTU, Revision: r.ID, Digest: r.Digest, HasHostPods: true,
		},
		NeedsDaemon: planner.NeedsDaemon(d.announcedBackend(r.Config.Cluster), result.Host),
		Pods:        result.View.Self.Pods,
	}
	if rejected := d.documents.State().Rejected; rejected != nil {
		a.Rejected = &record.Rejection{Revision: rejected.Revision, Error: revision.FirstError(rejected.Diagnostics)}
	}
	d.membership.announce(a)
}

// finishRound records the outcome of a round. It runs on the loop's goroutine.
func (d *Daemon) finishRound(r reconciler.Round) {
	waiting := d.status.recordRound(r)
	d.metrics.RecordRound(r, d.targets.names())
	d.recordBackendReady(r)
	if r.Err == nil && r.Desired.Complete {
		d.descriptors.Discard() // the tunnel and the DNS server have taken theirs
	}
	if len(r.Plan) > 0 || d.documents.Unsaved() {
		wake.Signal(d.deferredWork)
	}
	d.logRound(r)
	if snap := d.status.snapshot(); snap.Inputs.Revision != nil {
		d.external.apply(r, snap.Inputs, snap.Result)
		d.resolver.update(snap.Inputs, snap.Result)
	}
	// The next round announces pods whose interface appeared or disappeared.
	if before := d.podsUp; !maps.Equal(before, d.recordPodsUp(r)) {
		d.kick()
	}
	switch {
	case waiting != "":
		d.notifier.Ready("waiting for " + waiting)
	case !r.Settled():
		d.notifier.Ready("not in sync; see `poplin status`")
	default:
		d.notifier.Ready("in sync with " + d.status.snapshot().Inputs.Revision.ID)
	}
	d.documents.EndRound(nil)
}

// recordPodsUp records which pods are up after a round: all with an address if
// the round succeeded without conflicts, otherwise none.
func (d *Daemon) recordPodsUp(r reconciler.Round) map[string]bool {
	d.podsUp = map[string]bool{}
	if r.Err == nil && len(r.Conflicts) == 0 {
		for _, p := range d.status.snapshot().Result.View.Self.Pods {
			if len(p.Addresses) == 0 {
				continue // uses the host network
			}
			d.podsUp[object.NamespaceName(p.Namespace, p.Name)] = true
		}
	}
	return d.podsUp
}

// logRound logs the changes and the error of a round.
func (d *Daemon) logRound(r reconciler.Round) {
	if r.Err != nil {
		d.log.Error("update failed", "error", report.FirstLines(r.Err))
	}
	if len(r.Plan) == 0 {
		return
	}
	s := r.Plan.Summary(r.Desired.State)
	attributes := []any{"revision", d.documents.Current().ID, "add", s.Add, "change", s.Change, "delete", s.Delete,
		"cause", r.Plan[0].Cause, "took", r.Took.Round(10 * time.Microsecond)}
	if apply := d.status.snapshot().LastApply; apply != nil && apply.Reaction != "" {
		attributes = append(attributes, "reaction", apply.Reaction)
	}
	d.log.Info("plan applied", attributes...)
	drifted := 0
	first := ""
	for _, op := range r.Plan {
		if op.Cause == reconciler.CauseDrift {
			if drifted++; drifted == 1 {
				first = op.String()
			}
		}
		d.log.Debug("operation", "cause", op.Cause, "operation", op)
	}
	if drifted > 0 {
		d.log.Info("drift repaired", "count", drifted, "first", first)
	}
}

// Once applies the documents without gossip and returns. It needs pinned subnets
// and a roster.
func (d *Daemon) Once(ctx context.Context) error {
	next, err := readRevision(d.o.ConfigDir)
	if err != nil {
		return err
	}
	if err := migrateState(d.o); err != nil {
		return err
	}
	d.documents.SetCurrent(next)
	if err := d.open(); err != nil {
		return err
	}
	defer d.close()
	// The tunnel ends with the process, so Once does not start it.
	engine := reconciler.NewEngine(d.targets.linux, d.targets.nft)
	for range 2 { // the second round adds the endpoints of pods that the first one created
		round := engine.Converge(ctx, func(o reconciler.Observation) (reconciler.Desired, error) { return d.computeDesired(ctx, o) })
		d.finishRound(round)
		if round.Err != nil {
			return round.Err
		}
		if len(round.Conflicts) > 0 {
			return fmt.Errorf("conflict: %s: %s", round.Conflicts[0].What, round.Conflicts[0].Remedy)
		}
	}
	if waiting := d.status.snapshot().Waiting; waiting != "" {
		return fmt.Errorf("waiting for %s", waiting)
	}
	return nil
}
