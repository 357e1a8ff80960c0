package nft

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// everyPolicyElement returns the chains of policies, and an element of each kind.
func everyPolicyElement(f schema.Family, pod, subnet string) []reconciler.Object {
	a, prefix := address(pod), netip.MustParsePrefix(subnet)
	const identity, ports, all, blocks = 0x1a2b3c4d, 0x11223344, 0x55667788, 0x01020304

	out := []reconciler.Object{
		object.Chain{Family: f, Method: object.MethodPolicyForward},
		object.Chain{Family: f, Method: object.MethodPolicyInput},
		object.Chain{Family: f, Method: object.MethodIngressReplies},
		object.Chain{Family: f, Method: object.MethodEgressReplies},
		object.Chain{Family: f, Method: object.MethodHostReplies},
		object.Chain{Family: f, Method: object.MethodPinnedFlows},
	}
	for _, e := range []object.Element{
		{Set: object.SetIdentities, Address: a, Number: identity},
		{Set: object.SetEnforced, Prefix: prefix},
		{Set: object.SetPolicyBlocks, Slot: blocks, Prefix: prefix, Number: ports},
		{Set: object.SetPolicyPorts, Slot: ports, Protocol: schema.TCP, Port: 80, LastPort: 80},
		{Set: object.SetPolicyPorts, Slot: ports, Protocol: schema.UDP, Port: 8000, LastPort: 8099},
		{Set: object.SetPolicyPorts, Slot: all, LastPort: math.MaxUint16},
		{Set: object.IngressSets.Subnets, Prefix: prefix},
		{Set: object.EgressSets.Open, Address: a},
		{Set: object.IngressSets.AnyPeer, Address: a, Number: ports},
		{Set: object.IngressSets.AnyPod, Address: a, Number: ports},
		{Set: object.IngressSets.Pods, Address: a, Slot: identity, Number: all},
		{Set: object.IngressSets.Blocks, Address: a, Number: blocks},
		{Set: object.IngressSets.Denials, Address: f.Wildcard()},
	} {
		e.Family = f
		out = append(out, e)
	}
	return out
}

func TestListPolicies(t *testing.T) {
	hosttest.Need(t, "nft")
	n, h := newNetns(t), host(nil)
	h.Objects = append(h.Objects, everyPolicyElement(schema.IPv4, "10.244.1.2", "10.244.1.0/24")...)
	h.Objects = append(h.Objects, everyPolicyElement(schema.IPv6, "fd24::2", "fd24::/64")...)
	applyState(t, target(t, n), state(h))
	expect(t, n, target(t, n), state(h))

	for _, nft := range nfts() {
		if !json.Valid([]byte(n.run(nft + " -j list ruleset"))) {
			t.Errorf("%s prints no JSON", nft)
		}

		text := strings.Join(strings.Fields(n.run(nft+" list ruleset")), " ")
		for _, o := range h.Objects {
			if e, ok := o.(object.Element); ok {
				if e.Set == object.IngressSets.Pods { // see the package comment of ruleset
					e.Slot = bits.ReverseBytes32(e.Slot)
				}
				_, element, _ := strings.Cut(strings.TrimSuffix(e.String(), " }"), "{ ")
				if !strings.Contains(text, element) {
					t.Errorf("%s does not list %s", nft, e)
				}
			}
		}
	}
}

// guardedPod describes the policies of pod a, which accepts UDP port 8080 from one identity.
type guardedPod struct{ podB, podC, allowed uint32 }

func (w *network) guardedState(g guardedPod) reconciler.State {
	h := w.ranges()
	subnet, ports := netip.MustParsePrefix("10.244.1.0/24"), 100+g.allowed

	h.Objects = append(h.Objects, object.Chain{Family: schema.IPv4, Method: object.MethodPolicyForward})
	for _, e := range []object.Element{
		{Set: object.IngressSets.Subnets, Prefix: subnet},
		{Set: object.SetEnforced, Prefix: subnet},
		{Set: object.IngressSets.Denials, Address: netip.IPv4Unspecified()},
		{Set: object.SetIdentities, Address: address(podsB[0]), Number: g.podB},
		{Set: object.SetIdentities, Address: address(podsC[0]), Number: g.podC},
		{Set: object.IngressSets.Pods, Address: address(podsA[0]), Slot: g.allowed, Number: ports},
		{Set: object.SetPolicyPorts, Slot: ports, Protocol: schema.UDP, Port: 8080, LastPort: 8080},
	} {
		e.Family = schema.IPv4
		h.Objects = append(h.Objects, e)
	}
	return state(h)
}

// deniedPackets returns how many packets the ingress policies have denied.
func (w *network) deniedPackets() uint64 {
	w.t.Helper()
	counters, err := w.target.Counters(w.t.Context(), object.IngressSets.Denials)
	if err != nil {
		w.t.Fatal(err)
	}
	return counters[object.Element{Family: schema.IPv4, Set: object.IngressSets.Denials, Address: netip.IPv4Unspecified()}].Packets
}

// requireOnlyPodB checks that pod b reaches the server in pod a, and that a datagram of pod c does not.
func (w *network) requireOnlyPodB(s *server, when string) {
	w.t.Helper()
	before := w.deniedPackets()

	c, err := w.podC.dial("udp", podsA[0], 8080)
	if err == nil {
		_, err = c.Write([]byte(when))
		err = errors.Join(err, c.Close())
	}
	if err != nil {
		w.t.Fatal(err)
	}
	eventually(w.t, "the datagram is denied or arrives", func() bool { return w.deniedPackets() > before || s.sourceOf(when) != "" })

	if _, err := w.podB.ask("udp", podsA[0], 8080); err != nil || s.sourceOf(when) != "" || w.deniedPackets() != before+1 {
		w.t.Fatalf("%s: pod b: %v; a datagram from %q arrived; %d denials", when, err, s.sourceOf(when), w.deniedPackets()-before)
	}
}

// TestPoliciesBetweenCommits checks the rights of two pods after each transaction of changes that keep them.
func TestPoliciesBetweenCommits(t *testing.T) {
	w := newNetwork(t)
	s := w.server(w.podA, "a", podsA)
	current := w.guardedState(guardedPod{podB: 1, podC: 2, allowed: 1})
	applyState(t, w.target, current)

	for _, next := range []guardedPod{
		{podB: 3, podC: 4, allowed: 3}, // new numbers
		{podB: 4, podC: 3, allowed: 4}, // each pod takes that of the other
		{podB: 5, podC: 4, allowed: 5},
		{podB: 6, podC: 5, allowed: 6}, // the forbidden pod takes the number that was allowed
	} {
		want := w.guardedState(next)
		for i, step := range split(reconciler.Diff(current, want), current) {
			if err := errors.Join(step.send(w.target.conn), w.target.conn.Flush()); err != nil {
				t.Fatal(err)
			}
			w.requireOnlyPodB(s, fmt.Sprintf("%+v, transaction %d", next, i+1))
		}
		current = want
	}
	expect(t, w.node, target(t, w.node), current)
}

// TestOrderOfRenumbering checks that a packet finds the grants of an identity that it has looked up before a commit.
func TestOrderOfRenumbering(t *testing.T) {
	w := &network{t: t}
	before, after := w.guardedState(guardedPod{1, 2, 1}), w.guardedState(guardedPod{3, 2, 3})

	var got []string
	for _, step := range split(reconciler.Diff(before, after), before) {
		var changes []string
		for set, e := range step.sets {
			changes = append(changes, fmt.Sprintf("%s +%d -%d", set.set, len(e.add), len(e.remove)))
		}
		slices.Sort(changes)
		got = append(got, strings.Join(changes, ", "))
	}

	want := []string{"ingress-pods +1 -0, policy-ports +1 -0", "policy-identities +1 -1", "ingress-pods +0 -1, policy-ports +0 -1"}
	if !slices.Equal(got, want) {
		t.Errorf("transactions %q, want %q", got, want)
	}
}

// TestFullSetOfDenials checks that a port scan cannot open a pod by filling the set of denied connections.
func TestFullSetOfDenials(t *testing.T) {
	w := newNetwork(t)
	s := w.server(w.podA, "a", podsA)
	applyState(t, w.target, w.guardedState(guardedPod{podB: 1, podC: 2, allowed: 1}))

	for port := range uint16(ruleset.DeniedSize + 1) {
		c, err := w.podB.dial("udp", podsA[0], 10000+port)
		if err == nil {
			_, err = c.Write([]byte("scan"))
			err = errors.Join(err, c.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		if port == 0 { // the queue of a pending neighbour is short
			eventually(t, "the first datagram is denied", func() bool { return w.deniedPackets() == 1 })
		}
	}

	eventually(t, "the scan is denied", func() bool { return w.deniedPackets() == ruleset.DeniedSize+1 })
	w.requireOnlyPodB(s, "with a full set")
}

// TestDeleteConnections checks that a flow does not outlive the pod that was allowed to start it.
func TestDeleteConnections(t *testing.T) {
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	applyState(t, w.target, w.guardedState(guardedPod{podB: 1, podC: 1, allowed: 1}))

	var flows []net.Conn
	for _, pod := range []*netns{w.podB, w.podC} {
		c, err := pod.dial("udp", podsA[0], 8080)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		flows = append(flows, c)
	}
	exchangeAll := func(flows ...net.Conn) {
		t.Helper()
		for _, c := range flows {
			if _, err := exchange(c, "udp"); err != nil {
				t.Fatal(err)
			}
		}
	}

	exchangeAll(flows...)
	applyState(t, w.target, w.guardedState(guardedPod{podB: 2, podC: 2, allowed: 1}))
	exchangeAll(flows...)

	if err := w.target.DeleteConnections(t.Context(), map[netip.Addr]bool{address(podsC[0]): true}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the flow of pod c is denied", func() bool {
		_, err := flows[1].Write([]byte("again"))
		return err == nil && w.deniedPackets() > 0
	})
	exchangeAll(flows[0])
}
