package nft

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// service is a simplified service. group returns its elements.
type service struct {
	name     string
	address  netip.Addr // only its family matters if nodePort is set
	nodePort bool
	protocol schema.Protocol
	port     uint16
	targets  []netip.AddrPort
	// outsideLocal sends external clients to the endpoints in local only.
	outsideLocal bool
	local        []netip.AddrPort
	affinity     time.Duration
	hash         bool     // select the endpoint by the client's address
	external     bool     // the address is a load-balancer address or an external IP
	sources      []string // allowed source ranges; none: all
	elsewhere    bool     // all endpoints are on other nodes: drop, do not reject
}

func (s service) family() schema.Family { return schema.FamilyOf(s.address) }

// pick returns the chain that selects an endpoint.
func (s service) pick(local bool, slots int) object.Chain {
	c := object.Chain{Family: s.family(), NodePort: s.nodePort, Local: local, Slots: slots}
	if s.hash {
		c.Method = object.MethodHash
	}
	if s.affinity > 0 {
		c.Method, c.Timeout, c.ID = object.MethodSticky, int(s.affinity.Seconds()), 16
	}
	return c
}

// stick returns the chain that stores affinity for an endpoint. The id is
// derived from the endpoint's address.
func (s service) stick(local bool, e netip.AddrPort) object.Chain {
	b := e.Addr().AsSlice()
	id := int(b[len(b)-1]) + 4*int(b[len(b)/2-len(b)/16])
	return object.Chain{Family: s.family(), NodePort: s.nodePort, Local: local, Method: object.MethodStick, Timeout: int(s.affinity.Seconds()), ID: id % 16}
}

// chain returns the name of a skeleton chain for the service's frontend.
func (s service) chain(name string) string {
	if s.nodePort {
		return "node-port-" + name
	}
	return name
}

// group returns the service's objects.
func (s service) group() *reconciler.Group {
	base := object.Element{Family: s.family(), Address: s.address, Protocol: s.protocol, Port: s.port}
	if s.nodePort {
		base.Address = s.family().Wildcard()
	}
	entry := object.SetSpecialServices
	g := &reconciler.Group{Name: "service " + s.name}
	add := func(set object.SetName, change func(*object.Element)) {
		e := base
		e.Set = set
		change(&e)
		g.Objects = append(g.Objects, e)
	}
	addVerdict := func(set object.SetName, chain string) {
		add(set, func(e *object.Element) { e.Chain = chain })
	}
	all, local := object.ChainRefuse, object.ChainDiscard
	if s.elsewhere {
		all = object.ChainDiscard
	}
	if n := len(s.targets); n > 0 {
		all = s.pick(false, n).Name()
	}
	if n := len(s.local); n > 0 {
		local = s.pick(true, n).Name()
	}
	masquerade := object.ChainMasqueradeAll
	if s.outsideLocal {
		masquerade = object.ChainMasqueradeInside
		addVerdict(object.SetOutsideServices, local)
	}
	switch {
	case len(s.sources) > 0:
		addVerdict(entry, s.chain(object.ChainRestricted))
	case s.outsideLocal:
		addVerdict(entry, s.chain(object.ChainExternal))
	default:
		if _, ok := object.NumberOf(all); ok && !s.nodePort {
			entry = object.SetServices
		}
		addVerdict(entry, all)
	}
	if s.outsideLocal || len(s.sources) > 0 {
		addVerdict(object.SetInsideServices, all)
	}
	for _, p := range s.sources {
		add(object.SetSourceRanges, func(e *object.Element) { e.Prefix = netip.MustParsePrefix(p) })
	}
	if s.nodePort || s.external {
		addVerdict(object.SetMasqueradeServices, masquerade)
	}
	for _, set := range []object.SetName{object.SetTraffic, object.SetConnections} {
		add(set, func(*object.Element) {})
	}
	if s.affinity > 0 { // node port 30000+N belongs to the same service port as port N
		add(object.SetAffinityPorts, func(e *object.Element) { e.Number = uint32(s.protocol)<<16 | uint32(s.port%30000) })
	}
	for first, list := range map[int][]netip.AddrPort{0: s.targets, object.LocalSlots: s.local} {
		for i, target := range list {
			if s.affinity == 0 {
				add(object.SetEndpoints, func(e *object.Element) { e.Slot, e.Target = uint32(first+i), target })
				continue
			}
			stick := s.stick(first > 0, target)
			_, id := ruleset.FirstSlots(stick)
			add(object.SetSticky, func(e *object.Element) { e.Slot, e.Chain = uint32(first+i), stick.Name() })
			add(object.SetEndpoints, func(e *object.Element) { e.Slot, e.Target = id+uint32(stick.ID), target })
		}
	}
	return g
}

// chains returns the group of the chains that services need.
func chains(services ...service) *reconciler.Group {
	g := &reconciler.Group{Name: "chains"}
	number := func(f schema.Family, chain string) {
		if slots, ok := object.NumberOf(chain); ok {
			g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetPicks, Slot: slots, Chain: chain})
		}
	}
	for _, f := range schema.Families() {
		number(f, object.ChainRefuse)
	}
	seen := map[object.Chain]bool{}
	for _, s := range services {
		for i, list := range [][]netip.AddrPort{s.targets, s.local} {
			if len(list) == 0 {
				continue
			}
			needed := []object.Chain{s.pick(i == 1, len(list))}
			if s.affinity > 0 {
				needed = append(needed, needed[0].Recall())
				for _, target := range list {
					needed = append(needed, s.stick(i == 1, target))
				}
			}
			for _, c := range needed {
				if !seen[c] {
					seen[c] = true
					g.Objects = append(g.Objects, c)
					number(c.Family, c.Name())
				}
			}
		}
	}
	return g
}

// host returns the group of the tables and the interval sets.
func host(ranges map[object.SetName][]string) *reconciler.Group {
	g := &reconciler.Group{Name: "host"}
	for _, f := range schema.Families() {
		g.Objects = append(g.Objects, object.NewTable(f))
	}
	for set, list := range ranges {
		for _, p := range list {
			prefix := netip.MustParsePrefix(p)
			g.Objects = append(g.Objects, object.Element{Family: schema.FamilyOf(prefix.Addr()), Set: set, Prefix: prefix})
		}
	}
	return g
}

// state returns the desired state of services.
func state(h *reconciler.Group, services ...service) reconciler.State {
	groups := []*reconciler.Group{h, chains(services...)}
	for _, s := range services {
		groups = append(groups, s.group())
	}
	return reconciler.NewState(groups...)
}

// randomState returns a state of a few random services.
func randomState(r *rand.Rand) reconciler.State {
	var services []service
	for i := range r.IntN(12) {
		s := service{name: fmt.Sprint(i), protocol: []schema.Protocol{schema.TCP, schema.UDP, schema.SCTP}[r.IntN(3)], nodePort: r.IntN(3) == 0, port: uint16(1000 + i)}
		pod := "10.244.%d.%d"
		s.address = netip.AddrFrom4([4]byte{10, 96, 0, byte(i + 1)})
		if r.IntN(2) == 0 {
			s.address = netip.MustParseAddr(fmt.Sprintf("fd96::%d", i+1))
			pod = "fd24::%d:%d"
		}
		for range r.IntN(5) {
			s.targets = append(s.targets, netip.AddrPortFrom(netip.MustParseAddr(fmt.Sprintf(pod, r.IntN(3), 1+r.IntN(250))), uint16(8000+r.IntN(3))))
		}
		if s.outsideLocal = r.IntN(3) == 0; s.outsideLocal {
			s.local = s.targets[:r.IntN(len(s.targets)+1)]
		}
		if r.IntN(4) == 0 {
			s.affinity = []time.Duration{3 * time.Hour, time.Second}[r.IntN(2)]
			ids := map[int]bool{}
			s.targets = slices.DeleteFunc(s.targets, func(e netip.AddrPort) bool {
				id := s.stick(false, e).ID
				defer func() { ids[id] = true }()
				return ids[id]
			})
			s.local = s.local[:min(len(s.local), len(s.targets))]
		}
		if s.elsewhere = r.IntN(5) == 0; r.IntN(3) == 0 {
			s.sources = [][]string{{"10.0.0.0/8", "192.0.2.7/32"}, {"0.0.0.0/0"}, {"fd24::/48", "ff00::/8"}, {"::/0"}}[r.IntN(2)+2*(s.address.BitLen()/128)]
		}
		services = append(services, s)
	}
	all := []string{"10.0.0.0/8", "10.244.0.0/16", "10.244.1.0/24", "10.244.2.0/24", "224.0.0.0/4", "240.0.0.0/4", "255.255.255.255/32", "0.0.0.0/0",
		"fd24::/48", "fd24::/64", "fd24:0:0:1::/64", "ff00::/8", "fe00::/8", "::/0", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/128"}
	ranges := map[object.SetName][]string{}
	for _, l := range ruleset.AllLayouts(schema.IPv4) {
		for _, p := range all {
			// Only the target that wrote them knows prefixes inside others.
			if l.Interval() && r.IntN(4) == 0 && !overlapsAny(p, ranges[l.Name]) {
				ranges[l.Name] = append(ranges[l.Name], p)
			}
		}
	}
	h := host(ranges)
	for i := range r.IntN(5) {
		a := netip.AddrFrom4([4]byte{10, 244, 1, byte(i)})
		h.Objects = append(h.Objects,
			object.Element{Family: schema.IPv4, Set: object.SetHairpin, Address: a},
			object.Element{Family: schema.IPv4, Set: object.SetClusterAddresses, Address: a},
			object.Element{Family: schema.IPv6, Set: object.SetMasqueradeServices, Address: schema.IPv6.Wildcard(), Protocol: schema.UDP, Port: uint16(30000 + i), Chain: object.ChainMasqueradeAll})
	}
	return state(h, services...)
}

func overlapsAny(p string, list []string) bool {
	for _, o := range list {
		if netip.MustParsePrefix(o).Overlaps(netip.MustParsePrefix(p)) {
			return true
		}
	}
	return false
}

// target returns a target in a namespace.
func target(t testing.TB, n *netns) *Target {
	t.Helper()
	x, err := New(Options{NetNS: n.fd})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = x.Close() })
	return x
}

func observe(t testing.TB, x *Target) reconciler.Observation {
	t.Helper()
	o, err := x.Observe(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// applyState applies a state in one pass, as the engine does.
func applyState(t testing.TB, x *Target, desired reconciler.State) {
	t.Helper()
	plan := reconciler.Diff(observe(t, x).State, desired)
	if err := x.Apply(context.Background(), plan, desired); err != nil {
		t.Fatal(err)
	}
}

// expect fails unless the kernel has exactly the desired state, according to
// both the target and a new one.
func expect(t testing.TB, n *netns, x *Target, desired reconciler.State) {
	t.Helper()
	for i, who := range []*Target{x, target(t, n)} {
		for _, op := range reconciler.Diff(observe(t, who).State, desired) {
			t.Errorf("target %d: the plan still has %s", i, op)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}

// eventually waits up to 30 seconds for a condition.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("not within 30 s: %s", what)
}

// waitForValue waits until read returns want. On failure it prints the last
// value.
func waitForValue(t testing.TB, want string, read func() string) {
	t.Helper()
	got := read()
	for end := time.Now().Add(30 * time.Second); got != want; got = read() {
		if time.Now().After(end) {
			t.Fatalf("not within 30 s: %s; now %s", want, got)
		}
		time.Sleep(5 * time.Millisecond)
	}
}
