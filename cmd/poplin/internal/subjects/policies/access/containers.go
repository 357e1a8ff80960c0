package access

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// WithContainers returns two revisions with pods that stand for unknown containers, such as shop/{app=db}: one for
// the labels that each Service or policy selects, and one for the other containers of each namespace.
// Those of a new Service, and of its namespace if that is new, are new as well, so they lose no access.
func WithContainers(before, after *schema.Config) (first, second *schema.Config) {
	s := standIns{byName: map[schema.Name]*schema.Pod{}, known: map[label][]*schema.Pod{}, isNew: map[*schema.Pod]bool{}}
	s.findNamespaces(before, after)
	for _, p := range slices.Concat(before.Pods, after.Pods) {
		s.index(p)
	}

	existing := map[schema.Name]bool{}
	for _, service := range before.Services {
		existing[service.Meta.Name] = true
		s.addService(service, false)
	}

	// A selector that exists has containers with just its labels. A new one may be meant for those of a Service.
	for _, p := range before.Policies {
		s.addPolicy(p, func(namespace string, labels map[string]string) { s.add(namespace, labels, false) })
	}
	for _, service := range after.Services {
		s.addService(service, !existing[service.Meta.Name])
	}
	for _, p := range after.Policies {
		s.addPolicy(p, func(namespace string, labels map[string]string) { s.addUnlessKnown(namespace, labels, false) })
	}

	for namespace := range s.namespaces {
		s.add(namespace, nil, false)
	}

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

// GuessedContainers returns the stand-ins for the labels that only a new policy selects. Such containers usually come with
// their policy, so it lifts no restriction for them. second is the second result of WithContainers.
func GuessedContainers(before, second *schema.Config) map[schema.Name]bool {
	out := map[schema.Name]bool{}
	for _, p := range second.Pods {
		if len(p.Labels) > 0 && p.Meta.Name == standInName(p.Namespace, p.Labels) {
			out[p.Meta.Name] = true
		}
	}

	known, _ := WithContainers(before, before)
	for _, p := range known.Pods {
		delete(out, p.Meta.Name)
	}
	return out
}

// standIns collects the pods that stand for containers.
type standIns struct {
	byName map[schema.Name]*schema.Pod
	known  map[label][]*schema.Pod // the documented pods, too
	isNew  map[*schema.Pod]bool

	namespaces map[string]*namespace
}

type label struct{ namespace, key, value string }

// namespace is one that the documents use.
type namespace struct {
	labels [2]map[string]string // in each revision
	isNew  bool                 // only the second revision uses it, and has a Service in it
}

func (s *standIns) findNamespaces(before, after *schema.Config) {
	s.namespaces = map[string]*namespace{"default": {}}
	add := func(name string, isNew bool) *namespace {
		if s.namespaces[name] == nil {
			s.namespaces[name] = &namespace{isNew: isNew}
		}
		return s.namespaces[name]
	}

	for i, c := range []*schema.Config{before, after} {
		for _, service := range c.Services {
			add(service.Namespace, i > 0)
		}
		for _, p := range c.Pods {
			add(p.Namespace, false)
		}
		for _, p := range c.Policies {
			add(p.Namespace, false)
		}
		for _, n := range c.Namespaces {
			add(n.Meta.Name.Name, false).labels[i] = n.Labels
		}
	}
}

func (s standIns) index(p *schema.Pod) {
	for key, value := range p.AllLabels() {
		l := label{p.Namespace, key, value}
		s.known[l] = append(s.known[l], p)
	}
}

// find returns a pod of a namespace that has some labels among its own, and passes a test. There is none for no labels.
func (s standIns) find(namespace string, labels map[string]string, test func(*schema.Pod) bool) *schema.Pod {
	for key, value := range labels { // any of the labels narrows the search
		for _, p := range s.known[label{namespace, key, value}] {
			if p.HasLabels(labels) && test(p) {
				return p
			}
		}
		break
	}
	return nil
}

// add returns the stand-in with some labels. It returns nil if a documented pod has just these, and for those of a proxy,
// which is never a container.
func (s standIns) add(namespace string, labels map[string]string, isNew bool) *schema.Pod {
	if labels[schema.ProxyLabel] != "" {
		return nil
	}

	name := standInName(namespace, labels)
	isEqual := func(p *schema.Pod) bool { return countOwnLabels(p.Labels) == countOwnLabels(labels) }
	if p := s.byName[name]; p != nil || s.find(namespace, labels, isEqual) != nil {
		return p
	}

	p := &schema.Pod{Meta: schema.Meta{Name: name, Labels: labels}}
	s.byName[name], s.isNew[p] = p, isNew || s.namespaces[namespace] != nil && s.namespaces[namespace].isNew
	s.index(p)
	return p
}

// countOwnLabels counts the labels that a pod does not get from its node.
func countOwnLabels(labels map[string]string) int {
	if _, found := labels[schema.NodeLabel]; found {
		return len(labels) - 1
	}
	return len(labels)
}

// addUnlessKnown is add, but also adds none if a pod has more than the labels.
func (s standIns) addUnlessKnown(namespace string, labels map[string]string, isNew bool) *schema.Pod {
	if s.find(namespace, labels, func(*schema.Pod) bool { return true }) != nil {
		return s.byName[standInName(namespace, labels)]
	}
	return s.add(namespace, labels, isNew)
}

func standInName(namespace string, labels map[string]string) schema.Name {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
	}
	return schema.Name{Namespace: namespace, Name: "{" + cmp.Or(strings.Join(pairs, ","), "other containers") + "}"}
}

// addService adds the containers of a service, which listen on its target ports. The number of a named one
// is not known, so that of the service's port stands for it.
func (s standIns) addService(service *schema.Service, isNew bool) {
	if len(service.Selector) == 0 {
		return
	}

	p := s.addUnlessKnown(service.Namespace, service.Selector, isNew)
	if p == nil {
		return
	}

	for _, port := range service.Ports {
		target := schema.ContainerPort{Name: port.Target.Name, Port: cmp.Or(port.Target.Number, port.Port), Protocol: port.Protocol}
		p.Ports = lists.AppendNew(p.Ports, target)
	}
}

// addPolicy calls add for the containers that a policy selects, and for its peers.
func (s standIns) addPolicy(p *schema.NetworkPolicy, add func(namespace string, labels map[string]string)) {
	for _, labels := range examples(p.Pods) {
		add(p.Namespace, labels)
	}

	for _, rule := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
		for _, peer := range rule.Peers {
			if peer.Block != nil {
				continue
			}

			for _, namespace := range s.namespacesOf(p, peer) {
				for _, labels := range examples(*cmp.Or(peer.Pods, &schema.LabelSelector{})) {
					add(namespace, labels)
				}
			}
		}
	}
}

// namespacesOf returns the namespaces that a peer of a policy names, or matches in one of the revisions. Two stand
// for all. kube-system has only the DNS server, which is no container.
func (s standIns) namespacesOf(p *schema.NetworkPolicy, peer schema.PolicyPeer) (names []string) {
	switch {
	case peer.Namespaces == nil:
		return []string{p.Namespace}
	case len(*peer.Namespaces) == 0:
		return []string{p.Namespace, "default"}
	}

	for _, labels := range examples(*peer.Namespaces) {
		names = append(names, labels[schema.NamespaceNameLabel])
	}

	for name, n := range s.namespaces {
		matches := func(labels map[string]string) bool {
			return !slices.ContainsFunc(*peer.Namespaces, func(r schema.LabelRequirement) bool {
				value, exists := labels[r.Key]
				if r.Key == schema.NamespaceNameLabel {
					value, exists = name, true
				}
				return !r.Meets(value, exists)
			})
		}
		if slices.ContainsFunc(n.labels[:], matches) {
			names = append(names, name)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || name == "kube-system" })
}

// examples returns sets of labels that a selector asks for. Each value of a requirement is in one of them.
func examples(selector schema.LabelSelector) []map[string]string {
	first := map[string]string{}
	for _, r := range selector {
		switch r.Operator {
		case schema.LabelIn:
			first[r.Key] = r.Values[0]
		case schema.LabelExists:
			first[r.Key] = cmp.Or(first[r.Key], "…")
		}
	}

	out := []map[string]string{first}
	for _, r := range selector {
		if r.Operator != schema.LabelIn {
			continue
		}

		for _, value := range r.Values[1:] {
			labels := maps.Clone(first)
			labels[r.Key] = value
			out = append(out, labels)
		}
	}
	return out
}
