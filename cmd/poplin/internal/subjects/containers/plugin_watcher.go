package containers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// namespaceReader is the part of linux.Target that knows the network namespaces of pods.
type namespaceReader interface {
	Namespaces() map[string]uint64
	Orphans() []linux.Orphan
}

// PluginWatcher notices that attached containers end, and reports what runs without a network.
type PluginWatcher struct {
	engines *Engines
	host    namespaceReader
	kick    func()

	mu sync.Mutex
	// netns has the names of the network namespaces of containers: true for those that run, and false for
	// those that have ended but may have left processes.
	netns map[string]bool
}

// NewPluginWatcher returns a PluginWatcher that requests rounds with kick.
func NewPluginWatcher(e *Engines, kick func()) *PluginWatcher {
	return &PluginWatcher{engines: e, host: e.o.Linux, kick: kick, netns: map[string]bool{}}
}

// Run requests a round when a container has ended without a call of its plugin, until ctx ends.
func (a *PluginWatcher) Run(ctx context.Context) error {
	for wake.Wait(ctx, a.engines.plugins.Ended()) {
		a.kick()
	}
	return nil
}

// Prepare is called in each round. It removes the containers that have ended from the state directory.
func (a *PluginWatcher) Prepare(round.Inputs, round.Result) {
	ended := a.engines.plugins.ForgetEnded()
	for i, c := range ended {
		ended[i].Name = a.engines.NameFor(c).Name
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	for name := range a.netns {
		a.netns[name] = false
	}
	for _, c := range ended {
		a.netns[c.NetnsName()] = false
	}
	for _, c := range attachedOnly(a.engines.Last()) {
		a.netns[c.NetnsName()] = true
	}
}

// orphans returns the processes that run in the namespace of a removed Pod document. Those in the namespace
// of a container belong to its engine. It forgets the ended containers of which nothing is left.
func (a *PluginWatcher) orphans() []linux.Orphan {
	a.mu.Lock()
	known := maps.Clone(a.netns)
	a.mu.Unlock()

	// In this order, a namespace that a round unbinds meanwhile is in one of the lists.
	bound, orphans := a.host.Namespaces(), a.host.Orphans()

	a.mu.Lock()
	defer a.mu.Unlock()

	for name, ran := range known {
		_, isBound := bound[name]
		hasProcess := slices.ContainsFunc(orphans, func(o linux.Orphan) bool { return o.Namespace == name })
		if !ran && !a.netns[name] && !isBound && !hasProcess {
			delete(a.netns, name)
		}
	}

	return slices.DeleteFunc(orphans, func(o linux.Orphan) bool {
		_, isContainer := a.netns[o.Namespace]
		return isContainer
	})
}

// Problems reports processes and containers that run without a network.
func (a *PluginWatcher) Problems(snap round.Snapshot) []record.Problem {
	var out []record.Problem
	for _, o := range a.orphans() {
		out = append(out, record.Problem{
			Code: "orphan-process", Subject: fmt.Sprintf("process %d", o.PID),
			What:   fmt.Sprintf("process %d still runs in the network namespace of the removed pod %s", o.PID, o.Namespace),
			Remedy: fmt.Sprintf("stop it: kill %d", o.PID),
		})
	}

	c := snap.Inputs.Revision.Config
	for _, container := range attachedOnly(a.engines.Last()) {
		name := container.PodName()
		if !slices.Contains(c.Cluster.RuntimePods, container.Engine) {
			out = append(out, record.Problem{
				Code: "container-not-joined", Subject: "container " + container.ContainerName,
				What: fmt.Sprintf("container %s has no network: the Cluster does not allow containers of %s",
					container.ContainerName, container.Engine),
				Remedy: fmt.Sprintf("add %s to its spec.runtimePods, or stop the container", container.Engine),
			})
		} else if slices.ContainsFunc(c.Pods, func(p *schema.Pod) bool { return p.Meta.Name == name && p.Engine == "" }) {
			out = append(out, record.Problem{
				Code: "container-not-joined", Subject: "container " + container.ContainerName,
				What:   fmt.Sprintf("container %s and the Pod document %s have the same name", container.ContainerName, name),
				Remedy: "rename one of them",
			})
		}
	}
	return out
}
