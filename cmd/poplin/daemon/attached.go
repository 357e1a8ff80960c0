package daemon

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// attached are the containers to which this daemon gave a network, because a plugin of
// their engine asked for it. They are pods like those with a document, except that the
// engine creates and deletes the network namespace.
type attached struct {
	dir string // state directory
	mu  sync.Mutex
	all map[string]api.Container // by ID; replaced, never changed

	netns map[string]bool // names of the network namespaces that containers have or had
}

func openAttached(dir string) (*attached, error) {
	a := &attached{dir: dir, netns: map[string]bool{}}
	return a, durable.Load(dir, durable.Containers, &a.all)
}

// list returns the containers, sorted by ID.
func (a *attached) list() []api.Container {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.all), func(a, b api.Container) int { return strings.Compare(a.ID, b.ID) })
}

// update saves the containers after a change.
func (a *attached) update(change func(all map[string]api.Container)) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := maps.Clone(a.all)
	if next == nil {
		next = map[string]api.Container{}
	}
	change(next)
	if err := durable.Save(a.dir, durable.Containers, next); err != nil {
		return err
	}
	a.all = next
	return nil
}

// keepAddresses makes the addresses of a container static, because its engine knows them.
func (a *attached) keepAddresses(id string, n api.ContainerNetwork) error {
	return a.update(func(all map[string]api.Container) {
		if c, known := all[id]; known {
			c.IPs = nil
			for _, p := range n.Addresses {
				c.IPs = append(c.IPs, p.Addr())
			}
			all[id] = c
		}
	})
}

// attachedContainers are the attached containers at one moment.
type attachedContainers struct {
	running []api.Container
	// ended have lost their namespace while the daemon did not run, or without a call of the plugin.
	ended []api.Container
}

// inspect finds out which containers still run.
func (a *attached) inspect(o Options, t *linux.Target) (out attachedContainers) {
	all := a.list()
	var paths []string
	for _, c := range all {
		paths = append(paths, c.Netns)
	}

	inodes, err := t.Inodes(paths...)
	if err != nil {
		o.Log.Warn("cannot tell which containers have ended", "error", err)
	}

	for _, c := range all {
		if inode, known := inodes[c.Netns]; known && inode != c.Inode {
			out.ended = append(out.ended, c)
		} else {
			out.running = append(out.running, c)
		}
	}
	return out
}

// pods returns the running containers as pods.
func (a attachedContainers) pods(node string) []planner.Container {
	var out []planner.Container
	for _, c := range a.running {
		name := podOf(c, node)
		p := planner.Container{Pod: record.Pod{Namespace: name.Namespace, Name: name.Name, Engine: c.Engine, Addresses: c.IPs, Labels: c.Labels}}
		if c.LabelsFollow {
			p.Health = "starting"
		}
		out = append(out, p)
	}
	return out
}

// setContainerNamespaces tells the target which namespaces to bind instead of creating them.
func (n *node) setContainerNamespaces(a attachedContainers) {
	all := map[string]linux.ContainerNamespace{}
	for _, c := range a.running {
		all[netnsOf(podOf(c, n.o.Node))] = linux.ContainerNamespace{Path: c.Netns, Inode: c.Inode}
	}
	n.targets.linux.SetContainerNamespaces(all)
}

func (a *attached) remove(id string) error {
	return a.update(func(all map[string]api.Container) { delete(all, id) })
}

func (a *attached) remember(netns string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.netns[netns] = true
}

// had reports whether a network namespace is or was that of a container.
func (a *attached) had(netns string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.netns[netns]
}

// pluginContainers is the component for the attached containers.
type pluginContainers struct {
	passive
	*attached
	linux *linux.Target
	log   *slog.Logger
}

// Prepare implements preparer. It forgets the containers that have ended.
func (a *pluginContainers) Prepare(in inputs, _ planner.Result) {
	for _, c := range slices.Concat(in.attached.running, in.attached.ended) {
		a.remember(netnsOf(podOf(c, in.Node)))
	}

	for _, c := range in.attached.ended {
		if err := a.remove(c.ID); err != nil {
			a.log.Warn("cannot save the list of containers", "error", err)
		}
	}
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
	for _, container := range a.list() {
		out = append(out, planner.LabelProblems(container.Name, container.Labels)...)
		name := podOf(container, snap.Inputs.Node)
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
