package access

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// state is an end in one revision.
type state struct {
	pod       *schema.Pod // one of the group, or nil
	addresses []netip.Addr
}

// end is a group of pods, or a range of other addresses, whose members all policies treat alike.
type end struct {
	before, after state

	pods     []*schema.Pod
	declared policy.Ports
	isNew    bool // the pods are in the second revision only
	usesDNS  bool
	// isGuessed says that the pods are in Revision.Guessed.
	isGuessed bool
	// isAltered says that some rule may match the pods in only one of the revisions, or with other ports.
	isAltered bool

	// prefix has the addresses of a range, except those of longer prefixes. parent is the next shorter one.
	prefix netip.Prefix
	parent *end
}

func (e *end) isPod() bool { return len(e.pods) > 0 }

// ends are all ends of connections. The numbers of this package are indexes of list.
type ends struct {
	list      []*end
	groups    []*end // the first part of list, which has the pods
	existing  []int  // the groups that are in both revisions
	resolvers []netip.Addr
	// workloads and namespaces count the pods of all groups.
	workloads  map[schema.Name]int
	namespaces map[string]int
}

func newEnds(before, after Revision, policies []*schema.NetworkPolicy) *ends {
	cluster := after.Config.Cluster
	e := &ends{workloads: map[schema.Name]int{}, namespaces: map[string]int{}}
	if cluster.DNS.Enabled {
		e.resolvers = cluster.DNS.Addresses
	}

	t := collectTests(policies)
	e.addPods(before, after, t)
	e.groups = slices.Clip(e.list)
	for i, g := range e.groups {
		if !g.isNew {
			e.existing = append(e.existing, i)
		}
	}

	for _, p := range cluster.PodCIDRs {
		t.addPrefix(p)
		t.addPrefix(netip.PrefixFrom(p.Addr(), 0).Masked())
	}
	e.addRanges(slices.SortedFunc(maps.Keys(t.prefixes), netip.Prefix.Compare), cluster)
	return e
}

// addPods groups the pods of the second revision. Those in the host's network count as their node.
func (e *ends) addPods(before, after Revision, t tests) {
	earlier := map[schema.Name]*schema.Pod{}
	for _, p := range before.Config.Pods {
		earlier[p.Meta.Name] = p
	}

	byKey := map[string]*end{}
	for _, p := range after.Config.Pods {
		if p.HostNetwork {
			continue
		}

		g := &end{after: after.stateOf(p), declared: declaredPorts(p), usesDNS: usesDNS(p), isNew: true}
		g.before = g.after
		g.isGuessed = after.Guessed[p.Meta.Name]
		if was := earlier[p.Meta.Name]; was != nil && !was.HostNetwork {
			g.before, g.isNew = before.stateOf(was), false
		}

		wasKey, isKey := t.key(g.before), t.key(g.after)
		g.isAltered = wasKey != isKey || g.before.pod.IsClient() != p.IsClient() ||
			!maps.Equal(before.labelsOf(p.Namespace), after.labelsOf(p.Namespace))

		key := fmt.Sprint(g.isNew, g.isGuessed, g.usesDNS, p.IsClient(), g.declared, wasKey, isKey)
		if byKey[key] == nil {
			byKey[key] = g
			e.list = append(e.list, g)
		}
		byKey[key].pods = append(byKey[key].pods, p)
		e.workloads[workloadOf(p)]++
		e.namespaces[p.Namespace]++
	}
}

// labelsOf returns the labels of a namespace.
func (r Revision) labelsOf(namespace string) map[string]string {
	if n := lists.Search(r.Config.Namespaces, schema.Name{Name: namespace}); n != nil {
		return n.Labels
	}
	return nil
}

// stateOf returns the state of a pod. The pod ranges stand in for addresses that are not known.
func (r Revision) stateOf(p *schema.Pod) state {
	s := state{p, r.Addresses[p.Meta.Name]}
	if p.LabelsPartial { // that ends when its node has the revision, and most containers have no further labels
		s.pod = new(*p)
		s.pod.LabelsPartial = false
	}

	if len(s.addresses) == 0 {
		s.addresses = lists.Map(r.Config.Cluster.PodCIDRs, func(r netip.Prefix) netip.Addr { return r.Addr().Next().Next() })
	}
	return s
}

func usesDNS(p *schema.Pod) bool {
	return p.DNSPolicy != schema.DNSDefault && p.DNSPolicy != schema.DNSNone
}

// declaredPorts returns the ports of a pod. Only its own node knows the unnamed ones of a container.
func declaredPorts(p *schema.Pod) policy.Ports {
	var out []policy.PortRange
	for _, port := range p.Ports {
		if p.Engine == "" || port.Name != "" {
			out = append(out, policy.PortRange{Protocol: port.Protocol, PortRange: schema.PortRange{First: port.Port, Last: port.Port}})
		}
	}
	return policy.NewPorts(out...)
}

// addRanges adds the sorted prefixes that have addresses of their own, outside the pod and service ranges.
// Policies never see a cluster IP, only its endpoints.
func (e *ends) addRanges(prefixes []netip.Prefix, cluster *schema.Cluster) {
	internal := slices.Concat(cluster.PodCIDRs, cluster.ServiceCIDRs)

	var open []*end
	for i, p := range prefixes {
		hasFamily := slices.ContainsFunc(cluster.PodCIDRs, func(r netip.Prefix) bool { return r.Addr().Is4() == p.Addr().Is4() })
		isInternal := slices.ContainsFunc(internal, func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) })
		address := ownAddress(p, prefixes[i+1:])
		if !hasFamily || isInternal || !address.IsValid() {
			continue
		}

		s := state{addresses: []netip.Addr{address}}
		r := &end{before: s, after: s, prefix: p}
		for len(open) > 0 && !open[len(open)-1].prefix.Contains(p.Addr()) {
			open = open[:len(open)-1]
		}
		if len(open) > 0 {
			r.parent = open[len(open)-1]
		}

		open = append(open, r)
		e.list = append(e.list, r)
	}
}

// ownAddress returns an address of p that is in none of the prefixes that follow it, or the zero value.
func ownAddress(p netip.Prefix, following []netip.Prefix) netip.Addr {
	a := p.Addr()
	for _, inner := range following {
		if !p.Contains(a) || a.Less(inner.Addr()) {
			break
		}
		if inner.Contains(a) {
			a = schema.RangeOf(inner).Last.Next()
		}
	}

	if !p.Contains(a) {
		return netip.Addr{}
	}
	return a
}

// tests has what policies ask about an end.
type tests struct {
	labels   map[string]bool
	prefixes map[netip.Prefix]bool
	lengths  map[int]bool // of prefixes
}

func collectTests(policies []*schema.NetworkPolicy) tests {
	t := tests{map[string]bool{}, map[netip.Prefix]bool{}, map[int]bool{}}
	for _, p := range policies {
		t.addSelector(p.Pods)
		for _, rule := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
			for _, peer := range rule.Peers {
				t.addPeer(peer)
			}
		}
	}
	return t
}

func (t tests) addPeer(peer schema.PolicyPeer) {
	if peer.Pods != nil {
		t.addSelector(*peer.Pods)
	}

	if peer.Block != nil {
		t.addPrefix(peer.Block.CIDR)
		for _, p := range peer.Block.Except {
			t.addPrefix(p)
		}
	}
}

func (t tests) addSelector(s schema.LabelSelector) {
	for _, r := range s {
		t.labels[r.Key] = true
	}
}

func (t tests) addPrefix(p netip.Prefix) {
	t.prefixes[p] = true
	t.lengths[p.Bits()] = true
}

// key is equal for pods that give the same answers.
func (t tests) key(s state) string {
	var labels []string
	for key, value := range s.pod.AllLabels() {
		if t.labels[key] {
			labels = append(labels, key+"="+value)
		}
	}
	slices.Sort(labels)

	longest := make([]netip.Prefix, len(s.addresses))
	for i, a := range s.addresses {
		for bits := range t.lengths {
			if p, err := a.Prefix(bits); err == nil && t.prefixes[p] && bits > longest[i].Bits() {
				longest[i] = p
			}
		}
	}
	return fmt.Sprintf("%s %q %v %s %t", s.pod.Namespace, labels, longest, namedPorts(s.pod), s.pod.LabelsPending)
}

// namedPorts is equal for pods whose ports have the same names.
func namedPorts(p *schema.Pod) string {
	var out []byte
	for _, port := range p.Ports {
		if port.Name != "" {
			out = fmt.Appendf(out, "%s:%d/%d,", port.Name, port.Port, port.Protocol)
		}
	}
	return string(out)
}
