package round

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// selectorIndex finds the selectors of a revision that concern a runtime pod.
type selectorIndex struct {
	config   *schema.Config
	services map[selectorKey][]*schema.Service // by one label of their selector
	keys     map[string]string                 // of all selectors, by the digest of the key
	tested   map[string]map[string]bool        // the keys and values in policies
	// labels has those of all selectors. It is rarely needed, and nil until then.
	labels map[record.LabelDigests]label
}

type label struct{ key, value string }

type selectorKey struct {
	namespace string
	label
}

// update makes the index that of a revision.
func (x *selectorIndex) update(c *schema.Config) {
	if x.config == c {
		return
	}

	*x = selectorIndex{config: c, services: map[selectorKey][]*schema.Service{}, keys: map[string]string{}}
	keys := map[string]bool{}
	for _, s := range c.Services {
		first := label{}
		for key, value := range s.Selector {
			keys[key] = true
			if first.key == "" || key < first.key {
				first = label{key, value}
			}
		}

		if first.key != "" {
			key := selectorKey{s.Namespace, first}
			x.services[key] = append(x.services[key], s)
		}
	}

	x.tested = policy.TestedLabels(c)
	for key := range x.tested {
		keys[key] = true
	}

	for key := range keys {
		x.keys[record.DigestLabel(key, "").Key()] = key
	}
}

// labelWith returns the label of a selector that has a digest.
func (x *selectorIndex) labelWith(digest record.LabelDigests) (l label, found bool) {
	if x.labels == nil {
		x.labels = map[record.LabelDigests]label{}
		for _, s := range x.config.Services {
			for key, value := range s.Selector {
				x.labels[record.DigestLabel(key, value)] = label{key, value}
			}
		}
		for key, values := range x.tested {
			for value := range values {
				x.labels[record.DigestLabel(key, value)] = label{key, value}
			}
		}
	}

	l, found = x.labels[digest]
	return l, found
}

// labelsOf returns the published labels of a pod, and those of its other labels that a selector
// names or tests. The pod's node publishes only the keys that its own revision selects.
func (x *selectorIndex) labelsOf(p record.Pod, sameRevision bool) map[string]string {
	all := p.Labels
	set := func(key, value string) {
		if old, found := all[key]; !found || old != value {
			more := make(map[string]string, len(all)+1)
			maps.Copy(more, all)
			more[key] = value
			all = more
		}
	}

	// OtherValue may stand for a value that only this node's revision names. A digest tells, if there is one.
	for key, value := range p.Labels {
		if value == policy.OtherValue && !sameRevision {
			set(key, schema.UnknownValue)
		}
	}

	for digest := range p.Digests.All() {
		key, selected := x.keys[digest.Key()]
		if value, published := p.Labels[key]; !selected || published && value != policy.OtherValue {
			continue
		}

		if l, found := x.labelWith(digest); found {
			set(l.key, l.value)
		} else if x.tested[key] != nil {
			set(key, policy.OtherValue)
		}
	}
	return all
}

// RestoreLabels returns containers whose labels were selected for another revision, with the labels that c needs too.
func RestoreLabels(containers []Container, c *schema.Config) []Container {
	if len(containers) == 0 {
		return containers
	}

	var x selectorIndex
	x.update(c)

	out := slices.Clone(containers)
	for i := range out {
		out[i].Labels = x.labelsOf(out[i].Pod, true)
	}
	return out
}

// targetPorts returns the TCP ports of a pod to which Services send connections, without their names.
func (x *selectorIndex) targetPorts(node string, p record.Pod) []schema.ContainerPort {
	pod := &schema.Pod{Meta: schema.Meta{Labels: p.Labels}, NodeName: node}
	readLabels(pod)

	var numbers []uint16
	for key, value := range pod.AllLabels() {
		for _, s := range x.services[selectorKey{p.Namespace, label{key, value}}] {
			if pod.HasLabels(s.Selector) {
				numbers = append(numbers, tcpTargets(s, pod.Ports)...)
			}
		}
	}
	slices.Sort(numbers)

	var out []schema.ContainerPort
	for _, number := range slices.Compact(numbers) {
		out = append(out, schema.ContainerPort{Port: number, Protocol: schema.TCP})
	}
	return out
}

// TargetPorts returns a function that lists the TCP ports of a container to which Services send connections.
// Its first call indexes the Services.
func TargetPorts(c *schema.Config, node string) func(record.Pod) []schema.ContainerPort {
	var x selectorIndex

	return func(p record.Pod) []schema.ContainerPort {
		x.update(c)
		return x.targetPorts(node, p)
	}
}

// tcpTargets returns the TCP ports of a pod with named ports to which a Service sends connections.
func tcpTargets(s *schema.Service, named []schema.ContainerPort) []uint16 {
	var out []uint16
	for _, port := range s.Ports {
		number := port.Target.Number
		for _, p := range named {
			if p.Name == port.Target.Name && p.Protocol == port.Protocol {
				number = p.Port
			}
		}

		if port.Protocol == schema.TCP && number > 0 {
			out = append(out, number)
		}
	}
	return out
}
