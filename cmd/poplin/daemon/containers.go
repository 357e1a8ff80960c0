package daemon

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// engines is the component that follows the containers of all engines.
type engines struct {
	*containers.Set
	plugins *containers.Plugins
	ports   *containers.Ports
}

// newEngines returns the attached containers, and those of other sources.
func newEngines(o Options, saved *savedState, t targets, others ...containers.Source) *engines {
	plugins := containers.NewPlugins(saved.attached, t.linux.Inodes, o.RunDir, o.Log)
	sources := append([]containers.Source{plugins}, others...)
	return &engines{Set: containers.NewSet(o.Node, saved.addresses, sources...), plugins: plugins, ports: containers.NewPorts()}
}

// Problems implements component.
func (e *engines) Problems(report.Snapshot) []view.Problem { return e.Set.Problems() }

// addContainers adds the containers and their network namespaces.
func (e *engines) addContainers(in *inputs) {
	in.containers = e.Refresh()
	e.addDockerPorts(in)

	for _, c := range in.containers {
		in.Containers = append(in.Containers, c.Input())

		// An attached container stays ready while its namespace is bound again.
		netns := c.NetnsName()
		rebinding := in.PodsUp[netns] && in.namespaces[netns] == 0
		if c.Inode != 0 && (c.Engine == schema.Docker || rebinding) {
			in.namespaces[netns] = c.Inode
		}
	}
}

// enterFunc runs fn in the network namespace with a name.
type enterFunc = func(netns string, fn func() error) error

// enterOr returns a function that enters the namespaces of Docker's containers, and leaves others to enterPod.
func (e *engines) enterOr(enterPod enterFunc) enterFunc {
	return func(netns string, fn func() error) error {
		for _, c := range e.Last() {
			if c.Engine == schema.Docker && c.NetnsName() == netns {
				return linux.EnterPath(c.Netns, fn)
			}
		}
		return enterPod(netns, fn)
	}
}

// labelFilter selects the labels of containers that other nodes need to know: those by which a
// Service or a policy selects pods, and those that describe the pod.
type labelFilter struct {
	configs  []*schema.Config
	selected map[string]bool            // the keys in the selectors of Services
	tested   map[string]map[string]bool // the keys in policies, with their values
}

// apply replaces the labels of the containers by those that one of the revisions needs. Nodes with
// another revision go by the digests.
func (f *labelFilter) apply(containers []planner.Container, configs ...*schema.Config) {
	if len(containers) > 0 && !slices.Equal(configs, f.configs) {
		f.configs = configs
		f.selected = map[string]bool{}
		f.tested = map[string]map[string]bool{}
		for _, c := range slices.Compact(slices.Clone(configs)) {
			for key, values := range policy.TestedLabels(c) {
				maps.Copy(values, f.tested[key])
				f.tested[key] = values
			}
			for _, service := range c.Services {
				for key := range service.Selector {
					f.selected[key] = true
				}
			}
		}
	}

	for i, c := range containers {
		needed := map[string]string{}
		for key, value := range c.Labels {
			switch {
			case f.selected[key], planner.DescribesPod(key), f.tested[key][value]:
				needed[key] = value
			case f.tested[key] != nil: // a pod with too many bytes of labels would not be published
				needed[key] = policy.OtherValue
			}
		}
		containers[i].Labels, containers[i].Digests = needed, record.DigestLabels(c.Labels)
	}
}
