package policy

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// access is what the policies of a pod allow in one direction, in the form of the maps.
type access struct {
	anyPeer Ports
	anyPod  Ports
	pods    map[*identity]Ports
	blocks  []blockGrant
}

// sets returns the sets of a direction.
func (d Direction) sets() object.PolicySets {
	if d == Egress {
		return object.EgressSets
	}
	return object.IngressSets
}

// grantWriter creates the elements for the pods of this node, and the lists that they share.
type grantWriter struct {
	*identities
	members   map[*selector][]*identity // the identities that pods have now
	resolvers []netip.Addr
	forwards  []schema.Forward
	closed    bool // isolated pods get no grants

	classes map[class][]object.Element // without an address
	lists   []reconciler.Object
	written map[listKey]bool
	grants  int // the number of elements in all groups
}

// class is equal for the addresses that have the same grants, such as those of replicas.
type class struct {
	family    schema.Family
	direction Direction
	text      string // the names of the policies, and the pod's ports
}

type listKey struct {
	family schema.Family
	number uint32
}

func newGrantWriter(x *identities, live map[*identity]bool, resolvers []netip.Addr) *grantWriter {
	w := &grantWriter{
		identities: x, members: map[*selector][]*identity{}, resolvers: resolvers,
		classes: map[class][]object.Element{}, written: map[listKey]bool{},
	}
	for id := range live {
		for _, s := range id.selectors {
			w.members[s] = append(w.members[s], id)
		}
	}
	return w
}

func (w *grantWriter) size() size { return size{grants: w.grants, ranges: len(w.lists)} }

// groups returns the groups of some pods. It stops when they are too large.
func (w *grantWriter) groups(pods []addressedPod) []*reconciler.Group {
	var out []*reconciler.Group
	for _, p := range pods {
		if !w.size().tooLarge() {
			out = append(out, w.group(p.pod, p.addresses))
		}
	}
	return out
}

// group returns the elements that say what a pod may do.
func (w *grantWriter) group(pod *schema.Pod, addresses []netip.Addr) *reconciler.Group {
	g := &reconciler.Group{Name: "policies of pod " + pod.Meta.Name.String()}
	var places []schema.Place

	for _, d := range Directions() {
		if !w.rules.Closes(d) {
			continue
		}

		policies := w.rules.Isolating(d, pod)
		if len(policies) > 0 {
			places = append(places, policies[0].Place)
		}

		for _, address := range addresses {
			for _, e := range w.classElements(schema.FamilyOf(address), d, pod, policies) {
				e.Address = address
				g.Objects = append(g.Objects, e)
			}
		}
	}

	w.grants += len(g.Objects)
	place := append(places, pod.Place)[0]
	g.Origin = reconciler.Origin{File: place.File, Line: place.Line}
	return g
}

// classElements returns the elements for a pod that some policies isolate, without its address.
func (w *grantWriter) classElements(f schema.Family, d Direction, pod *schema.Pod, policies []*schema.NetworkPolicy) []object.Element {
	text := fmt.Appendln(nil, pod.Namespace, pod.Ports)
	for _, p := range policies {
		text = append(append(text, p.Meta.Name.Name...), ' ')
	}

	key := class{f, d, string(text)}
	if _, known := w.classes[key]; !known {
		w.classes[key] = w.elements(f, d.sets(), w.access(d, pod, policies))
	}
	return w.classes[key]
}

// access returns what some policies allow a pod.
func (w *grantWriter) access(d Direction, pod *schema.Pod, policies []*schema.NetworkPolicy) access {
	if len(policies) == 0 {
		return access{anyPeer: AllPorts()}
	}
	if w.closed {
		return access{}
	}

	a := access{pods: map[*identity]Ports{}}
	for _, p := range policies {
		for i := range d.Of(p).Rules {
			w.addRule(&a, d, pod, &d.Of(p).Rules[i])
		}
	}

	if d == Ingress {
		return a
	}

	// The resolver has no identity, because selectors allow only its port 53.
	for _, address := range w.resolvers {
		if ports := w.rules.Permits(Egress, pod, Resolver(address)).Intersect(DNSPorts()); len(ports) > 0 {
			a.blocks = append(a.blocks, blockGrant{&schema.IPBlock{CIDR: netip.PrefixFrom(address, address.BitLen())}, ports})
		}
	}
	return w.withForwards(a, pod)
}

func (w *grantWriter) addRule(a *access, d Direction, pod *schema.Pod, rule *schema.PolicyRule) {
	ports := RulePorts(rule, pod)
	if d == Egress {
		ports = RulePorts(rule, nil)
	}

	if len(rule.Peers) == 0 {
		a.anyPeer = a.anyPeer.Union(ports)
	}
	for _, p := range rule.Peers {
		switch {
		case p.Block != nil:
			a.blocks = append(a.blocks, blockGrant{p.Block, ports})
		case selectsAllPods(p):
			a.anyPod = a.anyPod.Union(ports)
		}
	}

	named := d == Egress && slices.ContainsFunc(rule.Ports, func(p schema.PolicyPort) bool { return p.Name != "" })
	for _, s := range w.byRule[rule] {
		for _, id := range w.members[s] {
			if named {
				ports = RulePorts(rule, id.pod)
			}
			a.pods[id] = a.pods[id].Union(ports)
		}
	}
}

// elements returns the elements for an access. It leaves out what a wider grant includes.
func (w *grantWriter) elements(f schema.Family, sets object.PolicySets, a access) []object.Element {
	if a.anyPeer.IsAll() {
		return []object.Element{{Family: f, Set: sets.Open}}
	}

	var out []object.Element
	add := func(set object.SetName, identity uint32, ports, included Ports) {
		if len(ports.Without(included)) > 0 {
			out = append(out, object.Element{Family: f, Set: set, Slot: identity, Number: w.portList(f, ports)})
		}
	}

	add(sets.AnyPeer, 0, a.anyPeer, nil)
	add(sets.AnyPod, 0, a.anyPod, a.anyPeer)

	ofAllPods := a.anyPeer.Union(a.anyPod)
	for _, id := range slices.SortedFunc(maps.Keys(a.pods), func(a, b *identity) int { return cmp.Compare(a.number, b.number) }) {
		add(sets.Pods, id.number, a.pods[id], ofAllPods)
	}

	if prefixes := disjoint(f, a.blocks); len(prefixes) > 0 {
		out = append(out, object.Element{Family: f, Set: sets.Blocks, Number: w.blockList(f, prefixes)})
	}
	return out
}

// portList returns the number of a list of ports, and creates its elements once.
func (w *grantWriter) portList(f schema.Family, ports Ports) uint32 {
	text := []byte("ports ")
	for _, r := range ports {
		text = append(text, byte(r.Protocol))
		text = binary.BigEndian.AppendUint16(text, r.First)
		text = binary.BigEndian.AppendUint16(text, r.Last)
	}

	number, isNew := w.list(f, text)
	if !isNew {
		return number
	}

	if ports.IsAll() { // one element covers all protocols, and ranges must not overlap
		ports = Ports{{OtherProtocols, schema.PortRange{Last: math.MaxUint16}}}
	}
	for _, r := range ports {
		w.lists = append(w.lists,
			object.Element{Family: f, Set: object.SetPolicyPorts, Slot: number, Protocol: r.Protocol, Port: r.First, LastPort: r.Last})
	}
	return number
}

// blockList returns the number of a list of prefixes, and creates its elements once.
func (w *grantWriter) blockList(f schema.Family, prefixes []prefixPorts) uint32 {
	text := []byte("blocks ")
	ports := make([]uint32, len(prefixes))
	for i, p := range prefixes {
		ports[i] = w.portList(f, p.ports)
		text = binary.BigEndian.AppendUint32(append(p.prefix.AppendTo(text), ' '), ports[i])
	}

	number, isNew := w.list(f, text)
	if !isNew {
		return number
	}

	for i, p := range prefixes {
		w.lists = append(w.lists, object.Element{Family: f, Set: object.SetPolicyBlocks, Slot: number, Prefix: p.prefix, Number: ports[i]})
	}
	return number
}

// list returns the number of the list with some content, and whether the family's table lacks it so far.
func (w *grantWriter) list(f schema.Family, content []byte) (number uint32, isNew bool) {
	key := listKey{f, w.numbers.of(digestOf(content))}
	isNew = !w.written[key] && !w.size().tooLarge()
	w.written[key] = true
	return key.number, isNew
}
