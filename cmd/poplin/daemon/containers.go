package daemon

import (
	"cmp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// containerPod returns the name of a container's pod.
func containerPod(container string, labels map[string]string, node string) schema.Name {
	return schema.Name{Namespace: cmp.Or(labels[planner.LabelNamespace], "default"), Name: podName(container, node)}
}

// podName returns the name of a container's pod. Containers of different nodes can have
// the same name, so that of the node is added. Peers accept the pod only with this suffix.
// The result fits into a DNS label, unless the node's name alone fills one.
func podName(container, node string) string {
	const maxLabel = 63
	length := maxLabel - len("-"+node)
	if length < 1 {
		length = maxLabel
	}

	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(container))
	return strings.Trim(name[:min(len(name), length)], "-") + "-" + node
}

func podOf(c api.Container, node string) schema.Name {
	return schema.Name{Namespace: c.Namespace, Name: podName(c.Name, node)}
}

func netnsOf(pod schema.Name) string { return object.NamespaceName(pod.Namespace, pod.Name) }

// labelFilter selects the labels of containers that other nodes need to know: those by which a
// Service selects pods, and those that describe the pod.
type labelFilter struct {
	configs  []*schema.Config
	selected map[string]bool // the keys in the selectors of configs
}

// apply replaces the labels of the containers by those that one of the revisions needs.
func (f *labelFilter) apply(containers []planner.Container, configs ...*schema.Config) {
	if len(containers) > 0 && !slices.Equal(configs, f.configs) {
		f.configs = configs
		f.selected = map[string]bool{}
		for _, c := range slices.Compact(slices.Clone(configs)) {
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
			if f.selected[key] || planner.DescribesPod(key) {
				needed[key] = value
			}
		}
		containers[i].Labels = needed
	}
}
