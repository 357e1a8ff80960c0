package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// Pods implements api.Backend.
func (d *Daemon) Pods(q api.ListQuery) (api.Pods, error) {
	snap := d.status.snapshot()
	snap.Inputs.Node = d.o.Node

	n := d.node.Load()
	labels := map[schema.Name]map[string]string{}
	if n != nil && snap.Inputs.Revision != nil {
		n.live.refresh(&snap)
		for _, c := range n.engines.Last() {
			labels[c.PodName()] = c.Labels
		}
	}

	list, err := listing.Pods(snap, labels, q)
	listing.AddReasons(list.Pods, func() services.Reasons { return n.peerReasons.Read(context.Background(), snap) })
	return list, err
}

// currentRound returns the last round, with what gossip and probes have found since.
func (n *node) currentRound() round.Snapshot {
	snap := n.status.snapshot()
	if snap.Inputs.Revision != nil {
		n.live.refresh(&snap)
	}
	return snap
}

// Services implements api.Backend.
func (d *Daemon) Services(ctx context.Context, q api.ListQuery) (api.Services, error) {
	snap := d.status.snapshot()
	snap.Inputs.Node = d.o.Node

	list, page := listing.Services(snap, q)
	counts, err := d.readCountersOf(ctx, page)
	if err != nil {
		return api.Services{}, err
	}

	for i, s := range page {
		for _, f := range s.Frontends {
			list.Services[i].Frontends = append(list.Services[i].Frontends, explain.Frontend(f, counts))
		}
	}
	return list, nil
}

// BriefExplainService implements api.Backend.
func (d *Daemon) BriefExplainService(ctx context.Context, namespace, name string) (api.ServiceExplanation, error) {
	n, err := d.configured()
	if err != nil {
		return api.ServiceExplanation{}, err
	}

	snap := d.status.snapshot()
	n.live.refresh(&snap)
	snap.Result.State = reconciler.State{} // so that there are no elements

	wanted := schema.Name{Namespace: namespace, Name: name}
	var own []*services.Service
	if i, found := slices.BinarySearchFunc(snap.Result.Services, wanted, compareServiceName); found {
		own = snap.Result.Services[i : i+1]
	}

	counts, err := d.readCountersOf(ctx, own)
	if err != nil {
		return api.ServiceExplanation{}, err
	}
	return explain.Service(snap, wanted, explain.ServiceFacts{Counts: counts, PeerReasons: n.peerReasons.Read(ctx, snap)})
}

// answerPeer implements membership.Answerer.
// A handler that panics gives no answer: a peer asks all nodes at once, so its question would otherwise stop them all.
func (n *node) answerPeer(ctx context.Context, question json.RawMessage) (answer json.RawMessage) {
	if err := panics.Catch(func() error { answer = n.findAnswer(ctx, question); return nil }); err != nil {
		n.o.Log.Error("cannot answer the question of a peer", "error", err)
	}
	return answer
}

// findAnswer offers a question to each handler.
func (n *node) findAnswer(ctx context.Context, question json.RawMessage) json.RawMessage {
	for _, c := range n.components {
		if c.Answer == nil {
			continue
		}
		if answer := c.Answer(ctx, question); answer != nil {
			return answer
		}
	}
	return nil
}

// Report implements api.Backend.
func (d *Daemon) Report(ctx context.Context, name string) (any, error) {
	n, err := d.configured()
	if err != nil {
		return nil, err
	}

	for _, c := range n.components {
		if read := c.Reports[name]; read != nil {
			return read(ctx, d.status.snapshot()), nil
		}
	}
	return nil, &api.UnknownError{Message: fmt.Sprintf("the daemon has no report %.63q; it may be older than this program", name)}
}

// Act implements api.Backend.
func (d *Daemon) Act(ctx context.Context, name, argument string) (api.Progress, error) {
	n, err := d.configured()
	if err != nil {
		return api.Progress{}, err
	}

	for _, c := range n.components {
		if act := c.Actions[name]; act != nil {
			return act(ctx, argument)
		}
	}
	return api.Progress{}, &api.UnknownError{Message: fmt.Sprintf("the daemon has no action %.63q; it may run without systemd", name)}
}

// RetryCertificates implements api.Backend.
func (d *Daemon) RetryCertificates(_ context.Context, names []string) error {
	n, err := d.configured()
	if err != nil {
		return err
	}
	return n.subjects.retryCertificates(names)
}

func compareServiceName(s *services.Service, name schema.Name) int {
	return s.Document.Meta.Name.Compare(name)
}

// maxSingleCounters is the number of counters above which all are read in one dump.
const maxSingleCounters = 4096

// readCountersOf returns at least the counters of some services.
func (d *Daemon) readCountersOf(ctx context.Context, list []*services.Service) (map[object.Element]nft.Count, error) {
	var keys []object.Element
	for _, s := range list {
		for _, f := range s.Frontends {
			keys = append(keys, round.CounterKey(f, object.SetConnections), round.CounterKey(f, object.SetTraffic))
		}
	}

	n := d.node.Load()
	switch {
	case n == nil || len(keys) == 0:
		return nil, nil
	case len(keys) > maxSingleCounters:
		return n.targets.nft.Counters(ctx, object.SetConnections, object.SetTraffic)
	}
	return n.targets.nft.CountersOf(keys)
}
