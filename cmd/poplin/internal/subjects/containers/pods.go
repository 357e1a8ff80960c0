package containers

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// Pods turns containers into pods. It reuses what did not change since its last call. The zero value is
// ready for use.
type Pods struct {
	labels  labelFilter
	runtime round.RuntimePods
}

// AddTo returns inputs whose revision has the containers of all nodes among its pods, and whose containers
// have only the labels that this revision needs. in is as Engines.AddTo has left it.
func (p *Pods) AddTo(in round.Inputs) round.Inputs {
	in.Containers = p.labels.apply(in.Containers, in.Revision.Config)
	in.Revision = p.runtime.AddTo(in.Revision, in)
	return in
}

// labelFilter selects the labels of containers that other nodes need to know: those by which a
// Service or a policy selects pods, and those that describe the pod.
type labelFilter struct {
	config   *schema.Config
	selected map[string]bool            // the keys in the selectors of Services
	tested   map[string]map[string]bool // the keys in policies, with their values
}

// apply returns the containers with the labels that a revision needs. Nodes with another revision go by the digests.
func (f *labelFilter) apply(containers []round.Container, c *schema.Config) []round.Container {
	if len(containers) > 0 && c != f.config {
		*f = labelFilter{config: c, selected: map[string]bool{}, tested: policy.TestedLabels(c)}
		for _, service := range c.Services {
			for key := range service.Selector {
				f.selected[key] = true
			}
		}
	}

	out := slices.Clone(containers)
	for i, c := range containers {
		// For selectors, NodeLabel is always the name of the node, so no container can claim another value.
		if _, isSet := c.Labels[schema.NodeLabel]; isSet {
			c.Labels = maps.Clone(c.Labels)
			delete(c.Labels, schema.NodeLabel)
		}

		needed := map[string]string{}
		for key, value := range c.Labels {
			switch {
			case f.selected[key], round.DescribesPod(key), f.tested[key][value]:
				needed[key] = value
			case f.tested[key] != nil: // a pod with too many bytes of labels would not be published
				needed[key] = policy.OtherValue
			}
		}
		out[i].Labels, out[i].Digests = needed, record.DigestLabels(c.Labels)
	}
	return out
}
