package access

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// WithContainers returns two revisions with pods that stand for unknown containers, such as shop/{app=db}: one for
// the labels that each Service or policy selects, and one for the other containers of each namespace.
// Those that only a new Service selects are new as well, so they lose no access.
func WithContainers(before, after *schema.Config) (first, second *schema.Config) {
	s := standIns{byName: map[schema.Name]*schema.Pod{}, known: map[label][]*schema.Pod{}, isNew: map[*schema.Pod]bool{}}
	for _, p := range slices.Concat(before.Pods, after.Pods) {
		s.index(p)
	}

	existing := map[schema.Name]bool{}
	for _, service := range before.Services {
		existing[service.Meta.Name] = true
		s.addService(service, false)
	}
	for _, service := range after.Services {
		s.addService(service, !existing[service.Meta.Name])
	}

	for _, p := range slices.Concat(before.Policies, after.Policies) {
		s.addPolicy(p)
	}
	s.addOthers(before, after)

	first, second = new(*before), new(*after)
	first.Pods, second.Pods = slices.Clone(before.Pods), slices.Clone(after.Pods)
	for _, name := range slices.SortedFunc(maps.Keys(s.byName), schema.Name.Compare) {
		p := s.byName[name]
		if second.Pods = append(second.Pods, p); !s.isNew[p] {
			first.Pods = append(first.Pods, p)
		}
	}
	return first, second
}

// standIns collects the pods that stand for containers.
type standIns struct {
	byName map[schema.Name]*schema.Pod
	known  map[label][]*schema.Pod // the documented pods, too
	isNew  map[*schema.Pod]bool
}

type label struct{ namespace, key, value string }

func (s standIns) index(p *schema.Pod) {
	for key, value := range p.Labels {
		l := label{p.Namespace, key, value}
		s.known[l] = append(s.known[l], p)
	}
}

// add returns the stand-in with some labels. It returns nil if another pod has these labels among its own.
func (s standIns) add(namespace string, labels map[string]string, isNew bool) *schema.Pod {
	var pairs []string
	var candidates []*schema.Pod
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
		candidates = s.known[label{namespace, key, labels[key]}]
	}

	name := schema.Name{Namespace: namespace, Name: "{" + cmp.Or(strings.Join(pairs, ","), "other containers") + "}"}
	if p := s.byName[name]; p != nil || slices.ContainsFunc(candidates, func(p *schema.Pod) bool { return p.HasLabels(labels) }) {
		return p
	}

	p := &schema.Pod{Meta: schema.Meta{Name: name, Labels: labels}}
	s.byName[name], s.isNew[p] = p, isNew
	s.index(p)
	return p
}

// addService adds the containers of a service, which listen on its target ports. The number of a named one
// is not known, so that of the service's port stands for it.
func (s standIns) addService(service *schema.Service, isNew bool) {
	if len(service.Selector) == 0 {
		return
	}

	p := s.add(service.Namespace, service.Selector, isNew)
	if p == nil {
		return
	}

	for _, port := range service.Ports {
		target := schema.ContainerPort{Name: port.Target.Name, Port: cmp.Or(port.Target.Number, port.Port), Protocol: port.Protocol}
		if !slices.Contains(p.Ports, target) {
			p.Ports = append(p.Ports, target)
		}
	}
}

// addPolicy adds the containers that a policy selects, and its peers in namespaces that it names.
func (s standIns) addPolicy(p *schema.NetworkPolicy) {
	s.add(p.Namespace, exampleLabels(p.Pods), false)

	for _, rule := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
		for _, peer := range rule.Peers {
			namespace := p.Namespace
			if peer.Namespaces != nil {
				namespace = exampleLabels(*peer.Namespaces)[schema.NamespaceNameLabel]
			}

			// kube-system has only the DNS server, which is no container.
			if peer.Pods != nil && namespace != "" && namespace != "kube-system" {
				s.add(namespace, exampleLabels(*peer.Pods), false)
			}
		}
	}
}

// addOthers adds a container without labels to the default namespace, and to each that the documents use.
// A namespace is new if only the second revision uses it.
func (s standIns) addOthers(before, after *schema.Config) {
	s.add("default", nil, false)

	for _, c := range []*schema.Config{before, after} {
		for _, n := range c.Namespaces {
			s.add(n.Meta.Name.Name, nil, c == after)
		}
		for _, service := range c.Services {
			s.add(service.Namespace, nil, c == after)
		}
		for _, p := range c.Policies {
			s.add(p.Namespace, nil, c == after)
		}
	}
}

// exampleLabels returns labels that have a value which each requirement of a selector asks for.
func exampleLabels(selector schema.LabelSelector) map[string]string {
	out := map[string]string{}
	for _, r := range selector {
		switch r.Operator {
		case schema.LabelIn:
			out[r.Key] = r.Values[0]
		case schema.LabelExists:
			out[r.Key] = cmp.Or(out[r.Key], "…")
		}
	}
	return out
}
