package projects

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/drains"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// Draining returns the pods that a round must announce as the last choice.
func (p *Projects) Draining() (pods []schema.Name) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, c := range p.o.Containers() {
		if c.Engine == schema.Docker && p.drains[c.ID] != nil {
			pods = append(pods, c.PodName())
		}
	}
	return pods
}

// setDrains replaces the containers that are drained. The caller holds p.mu.
func (p *Projects) setDrains(ids []string) {
	// A container whose drain ends may be the substitute that the others have lacked, as with start-first. So theirs begin again.
	hasEnded := slices.ContainsFunc(p.applied.containers, func(c round.Container) bool {
		return p.drains[c.ID] != nil && !slices.Contains(ids, c.ID)
	})

	next := map[string]*drains.Drain{}
	for _, id := range ids {
		if next[id] = p.drains[id]; next[id] == nil || (hasEnded && next[id].WasSkipped()) {
			next[id] = drains.Begin(drains.Limit)
		}
	}

	if !maps.Equal(next, p.drains) {
		p.drains = next
		p.o.Kick()
		wake.Signal(p.drainWork)
	}
}

// advanceDrains finds the containers that may stop now.
func (p *Projects) advanceDrains(ctx context.Context) (pause time.Duration) {
	p.mu.Lock()
	if p.deployer.presence() != running {
		p.setDrains(nil)
	}
	wanted := p.drains
	last := p.applied
	p.mu.Unlock()

	if len(wanted) == 0 {
		return 0
	}

	isStale := false
	pods := map[*drains.Drain]drains.Pod{}
	for _, c := range last.containers {
		d := wanted[c.ID]
		isStale = isStale || (d != nil) != slices.Contains(last.Inputs.Draining, c.PodName())

		if d != nil {
			pod, _ := drains.FindPod(last.Result.View.Self.Pods, c.PodName())
			pods[d] = drains.Pod{Name: c.PodName(), Labels: pod.Labels, Addresses: c.Addresses, Netns: c.NetnsName()}
		}
	}

	p.drainer(last).Advance(ctx, pods, isStale)
	return drains.Interval
}

func (p *Projects) drainer(last lastRound) drains.Node {
	return drains.Node{
		Name: p.o.Node, Members: p.o.Members, Ask: p.o.Ask, ProxyView: p.o.ProxyView, Enter: p.o.Enter, Log: p.o.Log, Applied: last.Snapshot,
	}
}
