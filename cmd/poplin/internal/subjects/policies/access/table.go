package access

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// portsID is the number of a set of ports. Equal sets have the same.
type portsID int32

const (
	noPorts portsID = iota
	allPorts
)

// portSets numbers sets of ports, and computes with the numbers. Millions of pairs have few different sets.
type portSets struct {
	sets                []policy.Ports
	ids                 map[string]portsID
	unions, differences map[[2]portsID]portsID
}

func newPortSets() *portSets {
	p := &portSets{ids: map[string]portsID{}, unions: map[[2]portsID]portsID{}, differences: map[[2]portsID]portsID{}}
	p.id(nil)
	p.id(policy.AllPorts())
	return p
}

func (p *portSets) id(set policy.Ports) portsID {
	var key []byte
	for _, r := range set {
		key = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(append(key, byte(r.Protocol)), r.First), r.Last)
	}

	id, found := p.ids[string(key)]
	if !found {
		id = portsID(len(p.sets))
		p.ids[string(key)] = id
		p.sets = append(p.sets, set)
	}
	return id
}

func (p *portSets) union(a, b portsID) portsID {
	switch {
	case a == noPorts, b == allPorts, a == b:
		return b
	case b == noPorts, a == allPorts:
		return a
	}
	return p.cached(p.unions, policy.Ports.Union, a, b)
}

func (p *portSets) without(a, b portsID) portsID {
	switch {
	case a == noPorts, b == allPorts, a == b:
		return noPorts
	case b == noPorts:
		return a
	}
	return p.cached(p.differences, policy.Ports.Without, a, b)
}

func (p *portSets) intersect(a, b portsID) portsID {
	if a == allPorts {
		return b
	}
	return p.without(a, p.without(a, b))
}

func (p *portSets) cached(results map[[2]portsID]portsID, compute func(a, b policy.Ports) policy.Ports, a, b portsID) portsID {
	id, found := results[[2]portsID{a, b}]
	if !found {
		id = p.id(compute(p.sets[a], p.sets[b]))
		results[[2]portsID{a, b}] = id
	}
	return id
}

// table says what one revision allows between ends. It gives the answers of policy.Rules.Allowed,
// but matches each rule against each end only once.
type table struct {
	rules     *policy.Rules
	ports     *portSets
	states    []state
	resolvers []netip.Addr

	isolating [2][][]*schema.NetworkPolicy // by direction and group
	// whole has the answers for all peers. narrow has those for the changed peers only, so that a small change fills no whole row
	// for each of the other ends. Both are by direction.
	whole, narrow [2]*rows

	all     []int               // the numbers of the ends
	byLabel map[[2]string][]int // ends by key and value; halves the time for 1,000 policies in BenchmarkPlanBase
}

// rows has the ports that groups allow with some peers, in one direction. It is filled when needed.
type rows struct {
	// peers has the ends of the columns. columns has the column of each end, or -1.
	peers, columns []int

	byGroup [][]portsID
	shared  map[string][]portsID // by what they depend on
	matches map[*schema.PolicyRule][]match
}

func newRows(e *ends, peers []int) *rows {
	r := &rows{
		peers: peers, columns: slices.Repeat([]int{-1}, len(e.list)),
		byGroup: make([][]portsID, len(e.groups)), shared: map[string][]portsID{}, matches: map[*schema.PolicyRule][]match{},
	}
	for column, end := range peers {
		r.columns[end] = column
	}
	return r
}

func newTable(rules *policy.Rules, e *ends, ports *portSets, stateOf func(*end) state) *table {
	t := &table{rules: rules, ports: ports, resolvers: e.resolvers, byLabel: map[[2]string][]int{}}
	for i, end := range e.list {
		s := stateOf(end)
		t.states, t.all = append(t.states, s), append(t.all, i)

		if s.pod != nil {
			for key, value := range s.pod.AllLabels() {
				t.byLabel[[2]string{key, value}] = append(t.byLabel[[2]string{key, value}], i)
			}
		}
	}

	for _, d := range policy.Directions() {
		t.whole[d], t.narrow[d] = newRows(e, t.all), newRows(e, nil)
		for _, s := range t.states[:len(e.groups)] {
			t.isolating[d] = append(t.isolating[d], rules.Isolating(d, s.pod))
		}
	}
	return t
}

// setChanged sets the changed ends by direction.
func (t *table) setChanged(e *ends, changed [2][]int) {
	t.narrow[policy.Ingress] = newRows(e, changed[policy.Egress])
	t.narrow[policy.Egress] = newRows(e, changed[policy.Ingress])
}

// isolates reports whether an end has only the connections of a direction that a rule allows.
func (t *table) isolates(d policy.Direction, end int) bool {
	pod := t.states[end].pod
	return pod != nil && (len(t.isolating[d][end]) > 0 || pod.LabelsPending && t.rules.Closes(d))
}

// resolves reports whether the pods of a group reach the cluster's DNS server.
func (t *table) resolves(group int) bool {
	return slices.ContainsFunc(t.resolvers, func(a netip.Addr) bool {
		return t.rules.Permits(policy.Egress, t.states[group].pod, policy.Resolver(a)).Contains(schema.UDP, 53)
	})
}

// allowed returns the ports on which one end reaches another.
func (t *table) allowed(from, to int) portsID {
	if source := t.states[from].pod; source != nil && source.IsClient() && t.states[to].pod == nil {
		return noPorts // whatever policies say
	}
	return t.ports.intersect(t.permits(policy.Egress, from, to), t.permits(policy.Ingress, to, from))
}

func (t *table) permits(d policy.Direction, end, peer int) portsID {
	switch {
	case !t.isolates(d, end):
		return allPorts
	case t.states[end].pod.LabelsPending:
		return noPorts
	}

	r := t.whole[d]
	if narrow := t.narrow[d]; narrow.columns[peer] >= 0 && !t.isChanged(d, end) {
		r = narrow
	}

	if r.byGroup[end] == nil {
		r.byGroup[end] = t.row(r, d, end)
	}
	return r.byGroup[end][r.columns[peer]]
}

// isChanged reports whether an end may allow other connections of a direction in the two revisions.
func (t *table) isChanged(d policy.Direction, end int) bool {
	if d == policy.Ingress {
		return t.narrow[policy.Egress].columns[end] >= 0
	}
	return t.narrow[policy.Ingress].columns[end] >= 0
}

// row returns the ports that the policies of a group allow with each peer of r.
func (t *table) row(r *rows, d policy.Direction, group int) []portsID {
	pod := t.states[group].pod
	key := []byte(d.String() + " " + pod.Namespace + " " + namedPorts(pod))
	for _, p := range t.isolating[d][group] {
		key = append(append(key, ' '), p.Meta.Name.Name...)
	}
	if row := r.shared[string(key)]; row != nil {
		return row
	}

	row := make([]portsID, len(r.peers))
	for _, p := range t.isolating[d][group] {
		for i := range d.Of(p).Rules {
			rule := &d.Of(p).Rules[i]
			ports := t.ports.id(policy.RulePorts(rule, pod))
			for _, peer := range t.peersOf(r, d, p, rule) {
				if peer.hasPorts {
					ports = peer.ports
				}
				row[peer.column] = t.ports.union(row[peer.column], ports)
			}
		}
	}

	r.shared[string(key)] = row
	return row
}

// match is an end that a rule matches. It has ports if the rule uses the names of this end's ports.
type match struct {
	column   int32
	ports    portsID
	hasPorts bool
}

// peersOf returns the peers of r that a rule matches.
func (t *table) peersOf(r *rows, d policy.Direction, p *schema.NetworkPolicy, rule *schema.PolicyRule) []match {
	list, found := r.matches[rule]
	if found {
		return list
	}

	hasPorts := d == policy.Egress && slices.ContainsFunc(rule.Ports, func(p schema.PolicyPort) bool { return p.Name != "" })
	for _, i := range t.candidates(r, rule) {
		s := t.states[i]
		admits := func(a netip.Addr) bool { return t.rules.Admits(p, rule, policy.End{Pod: s.pod, Address: a}) }
		if !slices.ContainsFunc(s.addresses, admits) {
			continue
		}

		m := match{column: int32(r.columns[i]), hasPorts: hasPorts}
		if hasPorts {
			m.ports = t.ports.id(policy.RulePorts(rule, s.known()))
		}
		list = append(list, m)
	}

	r.matches[rule] = list
	return list
}

// candidates returns the peers of r that a rule may match. If each of its peers asks for a label, only those with one of these can.
func (t *table) candidates(r *rows, rule *schema.PolicyRule) (ends []int) {
	if len(rule.Peers) == 0 {
		return r.peers
	}

	for _, peer := range rule.Peers {
		if peer.Pods == nil {
			return r.peers
		}

		i := slices.IndexFunc(*peer.Pods, func(l schema.LabelRequirement) bool { return l.Operator == schema.LabelIn })
		if i < 0 {
			return r.peers
		}

		requirement := (*peer.Pods)[i]
		for _, value := range requirement.Values {
			ends = append(ends, t.byLabel[[2]string{requirement.Key, value}]...)
		}
	}

	ends = slices.DeleteFunc(ends, func(end int) bool { return r.columns[end] < 0 })
	slices.Sort(ends)
	return slices.Compact(ends)
}

// known returns the pod, unless its labels and the names of its ports are still to come.
func (s state) known() *schema.Pod {
	if s.pod != nil && s.pod.LabelsPending {
		return nil
	}
	return s.pod
}
