package units

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/drains"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// patience is how long the stop of a unit waits for a daemon that does not answer, on this node or on another one.
const patience = 5 * time.Second

// stops drains the pods of units that systemd is about to stop. A drain lasts as long as systemd has a job that stops the unit.
// So no request can drain a unit that goes on running, and no lost request leaves a pod drained.
type stops struct {
	name string
	node contract.Node
	log  *slog.Logger
	work chan struct{}

	mu      sync.Mutex
	byUnit  map[string]stop
	applied round.Snapshot
}

// stop is the stop of one unit.
type stop struct {
	pod   schema.Name
	drain *drains.Drain
}

func newStops(p contract.Process, n contract.Node) *stops {
	return &stops{name: p.Node, node: n, log: p.Log, work: make(chan struct{}, 1), byUnit: map[string]stop{}}
}

// drain implements api.DrainUnit.
func (s *stops) drain(ctx context.Context, name string) (api.Progress, error) {
	if known, found := s.all()[name]; found {
		if known.drain.IsDone() {
			return api.Progress{}, nil
		}
		return stillDraining(known.pod), nil
	}

	unit, err := readUnit(ctx, name)
	if err != nil || unit.Name != name || !unit.IsStopping() || unit.Netns() == "" {
		return api.Progress{}, err
	}

	pod := systemd.PodName(unit.Netns())
	s.mu.Lock()
	s.byUnit[name] = stop{pod: pod, drain: drains.Begin(patience)}
	s.mu.Unlock()

	s.node.Kick()
	wake.Signal(s.work)
	return stillDraining(pod), nil
}

func stillDraining(pod schema.Name) api.Progress {
	return api.Progress{Missing: fmt.Sprintf("pod %s may still get connections", pod)}
}

func readUnit(ctx context.Context, name string) (unit systemd.Unit, err error) {
	if name, err = systemd.ParseName(name); err != nil {
		return unit, err
	}

	err = systemd.With(ctx, func(ctx context.Context, m systemd.Manager) error {
		unit, err = m.Unit(ctx, name)
		return err
	})
	return unit, err
}

func (s *stops) all() map[string]stop {
	s.mu.Lock()
	defer s.mu.Unlock()

	return maps.Clone(s.byUnit)
}

// draining returns the pods that a round must announce as the last choice.
func (s *stops) draining() (pods []schema.Name) {
	for _, one := range s.all() {
		pods = lists.AppendNew(pods, one.pod)
	}

	slices.SortFunc(pods, schema.Name.Compare)
	return pods
}

// Finish takes the outcome of a round.
func (s *stops) Finish(snap round.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.applied = snap
}

func (s *stops) drainer() drains.Node {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := s.node
	return drains.Node{
		Name: s.name, Members: n.Members, Ask: n.Ask, ProxyView: n.ServedView, Enter: n.Containers.Enter, Log: s.log, Applied: s.applied,
	}
}

// Answer answers the questions of peers about their drains.
func (s *stops) Answer(_ context.Context, question json.RawMessage) json.RawMessage {
	return s.drainer().Answer(question)
}

// Run advances the drains until ctx ends.
func (s *stops) Run(ctx context.Context) error {
	for wake.Wait(ctx, s.work) {
		for len(s.all()) > 0 && wake.Wait(ctx, time.After(drains.Interval)) {
			s.endFinished(ctx)
			s.advance(ctx)
		}
	}
	return nil
}

// endFinished ends the drains of units that have stopped, or whose stop was cancelled. If systemd does not answer, it ends all.
func (s *stops) endFinished(ctx context.Context) {
	all := s.all()

	var stopping []string
	err := systemd.With(ctx, func(ctx context.Context, m systemd.Manager) (err error) {
		stopping, err = m.Stopping(ctx, slices.Collect(maps.Keys(all)))
		return err
	})
	if err != nil && ctx.Err() == nil {
		s.log.Warn("cannot tell whether units still stop, so their drains end", "error", err)
	}

	for name, one := range all {
		if slices.Contains(stopping, name) {
			continue
		}

		// What the probes have found is true of a program that has ended.
		s.node.Containers.Reprobe(one.pod)

		s.mu.Lock()
		delete(s.byUnit, name)
		s.mu.Unlock()
		s.node.Kick()
	}
}

func (s *stops) advance(ctx context.Context) {
	n := s.drainer()
	in := n.Applied.Inputs

	isStale := false
	pods := map[*drains.Drain]drains.Pod{}
	for _, one := range s.all() {
		isStale = isStale || !slices.Contains(in.Draining, one.pod)
		pods[one.drain] = drainedPod(n.Applied, one.pod)
	}

	n.Advance(ctx, pods, isStale)
}

// drainedPod describes a pod of a round. One that is not in it has only its name, and needs no drain.
func drainedPod(snap round.Snapshot, name schema.Name) drains.Pod {
	p := findDocument(snap, name)
	if p == nil {
		return drains.Pod{Name: name}
	}

	pod := drains.Pod{
		Name: name, Labels: p.Labels, Addresses: snap.Result.PodAddresses[name], Netns: round.NetnsName(p), OutlivesProgram: true,
	}
	if p.HostNetwork {
		pod.Addresses = snap.Inputs.Underlay.Addresses
		pod.Ports = lists.Map(p.Ports, func(port schema.ContainerPort) uint16 { return port.Port })
	}
	return pod
}

func findDocument(snap round.Snapshot, name schema.Name) *schema.Pod {
	if snap.Inputs.Revision == nil {
		return nil
	}
	return lists.First(snap.Inputs.Revision.Config.PodsOn(snap.Inputs.Node), func(p *schema.Pod) bool { return p.Meta.Name == name })
}
