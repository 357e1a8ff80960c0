package nft

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TestConnectDuringLargeCommit checks that a client that connects before a
// large table is complete is not rejected. Its retransmitted SYN must succeed.
func TestConnectDuringLargeCommit(t *testing.T) {
	n := newNetns(t)
	pod := netip.MustParseAddrPort("10.244.1.2:80")
	n.addSilentGateway(t, pod)
	h := host(map[object.SetName][]string{object.SetServiceRanges: {"10.96.0.0/12"}})
	balanced := netip.MustParseAddr("203.0.113.1")
	h.Objects = append(h.Objects, object.Element{Family: schema.IPv4, Set: object.SetLoadBalancerAddresses, Address: balanced})
	list := []service{{name: "z", address: balanced, protocol: schema.TCP, port: 80, targets: []netip.AddrPort{pod}}}
	for i := range 5000 {
		list = append(list, service{name: fmt.Sprintf("s%04d", i), address: netip.AddrFrom4([4]byte{10, 96, byte(i >> 8), byte(i)}),
			protocol: schema.TCP, port: 80, targets: []netip.AddrPort{pod}})
	}
	want := state(h, list...)
	x := target(t, n)
	plan := reconciler.Diff(observe(t, x).State, want)
	steps := split(plan, reconciler.State{})
	if len(steps) < 2 {
		t.Fatal("the plan has only one transaction")
	}
	var clients []*attempt
	for _, step := range steps { // as Apply does
		for _, s := range []service{list[0], list[1], list[len(list)-1]} {
			clients = append(clients, n.attempt(t, netip.AddrPortFrom(s.address, s.port)))
		}
		if err := errors.Join(step.send(x.conn), x.conn.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	x.purger.schedule(t.Context(), plan, want)
	for _, c := range clients {
		eventually(t, fmt.Sprint("a connection to ", c.to), c.isConnected)
	}
	expect(t, n, target(t, n), want)
	unused := n.attempt(t, netip.MustParseAddrPort("10.96.255.1:80"))
	eventually(t, "an address without a frontend refuses", func() bool {
		_, err := unused.result()
		return errors.Is(err, unix.ECONNREFUSED)
	})
}

// TestLargePlan checks that a large plan is divided between services.
func TestLargePlan(t *testing.T) {
	steps := split(reconciler.Diff(reconciler.State{}, serviceState(10000, 10)), reconciler.State{})
	owner := map[object.Element]int{} // the transaction of each frontend
	for i, step := range steps {
		size := 0
		for _, s := range step.sets {
			size += len(s.add)
			for _, e := range s.add.values() {
				if e.Port == 0 {
					continue
				}
				frontend := object.Element{Family: e.Family, Address: e.Address, Protocol: e.Protocol, Port: e.Port}
				if first, ok := owner[frontend]; ok && first != i {
					t.Fatalf("%s is in transactions %d and %d", e, first, i)
				}
				owner[frontend] = i
			}
		}
		if size > transactionSize+100 {
			t.Errorf("transaction %d has %d elements", i, size)
		}
	}
	if len(steps) < 5 {
		t.Errorf("%d transactions", len(steps))
	}
}

// TestSourceRangeAfterRestart changes a source range after a restart, when the
// target does not know the group of the removed one.
func TestSourceRangeAfterRestart(t *testing.T) {
	t.Parallel()
	n := newNetns(t)
	for i, prefix := range []string{"10.0.0.0/16", "10.0.0.0/8", "10.0.0.0/24"} {
		restricted := service{name: "-", address: netip.MustParseAddr("203.0.113.1"), protocol: schema.TCP, port: 80, sources: []string{prefix}}
		groups := []*reconciler.Group{restricted.group()} // its name sorts first
		for g := range serviceState(4000, 1+5*(i%2)).Groups() {
			groups = append(groups, g)
		}
		want := reconciler.NewState(groups...)
		x := target(t, n)
		if err := rounds(t, reconciler.NewEngine(x), want); err != nil {
			t.Errorf("the round to %s failed: %v", prefix, err)
		}
		expect(t, n, x, want)
	}
}
