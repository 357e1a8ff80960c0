package daemon

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// configured returns the node once a round has computed its desired state.
func (d *Daemon) configured() (*node, error) {
	n := d.node.Load()
	switch {
	case n == nil:
		return nil, errNoRevision
	case d.status.snapshot().Inputs.Revision == nil:
		return nil, errNotConfigured
	}
	return n, nil
}

// observe reads targets between two rounds, and also returns the last round's snapshot.
func (n *node) observe(ctx context.Context, from ...reconciler.Target) (snap round.Snapshot, observed reconciler.Observation, err error) {
	n.loop.BetweenRounds(func(*reconciler.Engine) {
		snap = n.status.snapshot()
		observed, err = reconciler.Observe(ctx, from...)
	})
	return snap, observed, err
}

// ExplainService implements api.Backend.
func (d *Daemon) ExplainService(ctx context.Context, namespace, name string) (api.ServiceExplanation, error) {
	n, err := d.configured()
	if err != nil {
		return api.ServiceExplanation{}, err
	}

	snap, observed, err := n.observe(ctx, n.targets.all()...)
	if err != nil {
		return api.ServiceExplanation{}, err
	}
	n.live.refresh(&snap)
	counts, err := d.readCounters(ctx)
	if err != nil {
		return api.ServiceExplanation{}, err
	}

	facts := explain.ServiceFacts{Observed: observed.State, Counts: counts, PeerReasons: n.peerReasons.Read(ctx, snap)}
	e, err := explain.Service(snap, schema.Name{Namespace: namespace, Name: name}, facts)
	if err == nil {
		n.subjects.addToService(ctx, &e)
	}
	return e, err
}

// ExplainPacket implements api.Backend. It traces a packet through the kernel's
// current rules and routes. It delays rounds only while it reads the tables,
// which is slow only after another program has changed them.
func (d *Daemon) ExplainPacket(ctx context.Context, q api.PacketQuery) (api.PacketExplanation, error) {
	n, err := d.configured()
	if err != nil {
		return api.PacketExplanation{}, err
	}

	snap, observed, err := n.observe(ctx, n.targets.nft)
	if err != nil {
		return api.PacketExplanation{}, err
	}
	filters, err := n.targets.nft.Filters()
	if err != nil {
		return api.PacketExplanation{}, err
	}
	defer func() { _ = filters.Close() }()
	p := explain.Tracer{Query: q, Snapshot: snap, Tables: observed.State, Foreign: filters, Facts: d.host.facts()}
	p.LegacyTables, p.Pods, p.Firewalls = nft.LegacyTables, d.Pods, subjects.Firewalls
	p.Checks = n.subjects.packetChecks()
	p.Zone = n.resolver.zone.Table()
	p.Clients = func(a netip.Addr) (ruleset.AffinityKeys, error) { return n.targets.nft.ReadAffinityKeys(ctx, a) }
	var hopErr error
	p.Hop = func(to netip.Addr) linux.NextHop {
		hop, err := n.targets.linux.NextHop(ctx, to)
		hopErr = errors.Join(hopErr, err)
		return hop
	}
	trace, err := p.Explain()
	n.live.mesh.Explain(&trace)
	return trace, errors.Join(err, hopErr)
}

// AddCounters implements api.Backend.
func (d *Daemon) AddCounters(ctx context.Context, s *api.Status) error {
	counts, err := d.readCounters(ctx)
	if err != nil {
		return err
	}
	resolved := d.status.snapshot().Result.Services
	for i := range s.ServiceList {
		out := &s.ServiceList[i]
		name := schema.Name{Namespace: out.Namespace, Name: out.Name}
		// A round may have removed the service since Status returned.
		index, found := slices.BinarySearchFunc(resolved, name, compareServiceName)
		if !found {
			continue
		}
		for _, f := range resolved[index].Frontends {
			out.Frontends = append(out.Frontends, explain.Frontend(f, counts))
		}
	}
	return nil
}

// readCounters returns the nftables counters, or nil before the reconciler runs.
func (d *Daemon) readCounters(ctx context.Context) (map[object.Element]nft.Count, error) {
	n := d.node.Load()
	if n == nil {
		return nil, nil
	}
	return n.targets.nft.Counters(ctx)
}
