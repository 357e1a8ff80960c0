package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// attachedOnly returns the containers that Poplin connects, and not Docker.
func attachedOnly(all []containers.Container) []containers.Container {
	return slices.DeleteFunc(slices.Clone(all), func(c containers.Container) bool { return c.Engine == schema.Docker })
}

// setContainerNamespaces tells the target which namespaces to bind instead of creating them.
func (n *node) setContainerNamespaces(all []containers.Container) {
	namespaces := map[string]linux.ContainerNamespace{}
	for _, c := range attachedOnly(all) {
		namespaces[c.NetnsName()] = linux.ContainerNamespace{Path: c.Netns, Inode: c.Inode}
	}
	n.targets.linux.SetContainerNamespaces(namespaces)
}

// pluginContainers is the component for the attached containers.
type pluginContainers struct {
	engines *engines
	linux   *linux.Target
	kick    func()

	mu    sync.Mutex
	netns map[string]bool // names of the network namespaces that containers have or had
}

// Run implements component. It requests a round when a container has ended without a call of its plugin.
func (a *pluginContainers) Run(ctx context.Context) error {
	for wake.Wait(ctx, a.engines.plugins.Ended()) {
		a.kick()
	}
	return nil
}

// Prepare implements preparer. It forgets the containers that have ended.
func (a *pluginContainers) Prepare(in inputs, _ planner.Result) {
	all := attachedOnly(in.containers)
	for _, c := range a.engines.plugins.ForgetEnded() {
		c.Pod = a.engines.NameFor(c)
		all = append(all, c)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range all {
		a.netns[c.NetnsName()] = true
	}
}

// had reports whether a network namespace is or was that of a container.
func (a *pluginContainers) had(netns string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.netns[netns]
}

// Problems implements component. It reports processes and containers that run without a network.
func (a *pluginContainers) Problems(snap report.Snapshot) []view.Problem {
	var out []view.Problem
	for _, o := range a.linux.Orphans() {
		if !a.had(o.Namespace) { // otherwise the process belongs to an engine
			out = append(out, view.Problem{
				Code: "orphan-process", Subject: fmt.Sprintf("process %d", o.PID),
				What:   fmt.Sprintf("process %d still runs in the network namespace of the removed pod %s", o.PID, o.Namespace),
				Remedy: fmt.Sprintf("stop it: kill %d", o.PID),
			})
		}
	}

	c := snap.Inputs.Revision.Config
	for _, container := range attachedOnly(a.engines.Last()) {
		name := container.Pod
		if !slices.Contains(c.Cluster.RuntimePods, container.Engine) {
			out = append(out, view.Problem{
				Code: "container-not-joined", Subject: "container " + container.Name,
				What:   fmt.Sprintf("container %s has no network: the Cluster does not allow containers of %s", container.Name, container.Engine),
				Remedy: fmt.Sprintf("add %s to its spec.runtimePods, or stop the container", container.Engine),
			})
		} else if slices.ContainsFunc(c.Pods, func(p *schema.Pod) bool { return p.Meta.Name == name && p.Engine == "" }) {
			out = append(out, view.Problem{
				Code: "container-not-joined", Subject: "container " + container.Name,
				What:   fmt.Sprintf("container %s and the Pod document %s have the same name", container.Name, name),
				Remedy: "rename one of them",
			})
		}
	}
	return out
}
