package nft

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// counted returns a frontend's two counters: packets and connections.
func (w *network) counted(t *testing.T, e object.Element) [2]Count {
	t.Helper()
	all, err := w.target.Counters(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var out [2]Count
	for i, set := range []object.SetName{object.SetTraffic, object.SetConnections} {
		e.Set = set
		count, there := all[e]
		if !there {
			t.Fatalf("%s is missing", e)
		}
		missing := e
		missing.Port = 9999
		some, err := w.target.CountersOf([]object.Element{missing, e})
		if later, ok := some[e]; err != nil || len(some) != 1 || !ok || later.Packets < count.Packets {
			t.Fatalf("CountersOf(%s) = %v, %v, want %v", e, some, err, count)
		}
		out[i] = count
	}
	return out
}

// exchangeDatagram sends a datagram, waits for the reply, and returns both
// lengths.
func exchangeDatagram(t *testing.T, n *netns, address string, port uint16) (sent, received int) {
	t.Helper()
	c, err := n.dial("udp", address, port)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b := make([]byte, 512)
	if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if sent, err = c.Write([]byte("question")); err == nil {
		received, err = c.Read(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	return sent, received
}

// TestCounters checks that each packet counts once on every path, in both
// directions.
func TestCounters(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	w.server(w.podB, "b", podsB)
	w.server(w.podC, "c", podsC)
	w.server(w.node, "node", nodes)
	w.serve(map[uint16][2][]string{
		1: {{podsA[0]}, {podsA[1]}},
		2: {{podsB[0]}, {podsB[1]}},
		3: {{podsC[0]}, {podsC[1]}},
		4: {{nodes[0]}, {nodes[1]}},
		6: {},
	})
	for i, f := range schema.Families() {
		header := []int{20, 40}[i] + 8
		for _, c := range []struct {
			name string
			from *netns
			port uint16 // node port if 30000 or higher
		}{
			{"pod to pod on the same bridge", w.podA, 2},
			{"pod to itself", w.podA, 1},
			{"pod to remote pod", w.podA, 3},
			{"pod to host network", w.podA, 4},
			{"host to pod", w.node, 1},
			{"host to remote pod", w.node, 3},
			{"host to itself", w.node, 4},
			{"outside to pod", w.client, 1},
			{"outside to remote pod", w.client, 3},
			{"outside to node port", w.client, 30001},
			{"outside to node port, remote", w.client, 30003},
			{"outside to node port, host network", w.client, 30004},
			{"pod to node port, itself", w.podA, 30001},
			{"host to node port, remote", w.node, 30003},
			{"remote pod to node port, back", w.podC, 30003},
		} {
			t.Run(fmt.Sprint(f.NFT(), " ", c.name), func(t *testing.T) {
				address := vips[i]
				e := object.Element{Family: f, Address: netip.MustParseAddr(address), Protocol: schema.UDP, Port: c.port}
				if c.port > 30000 {
					address, e.Address = nodes[i], f.Wildcard()
				}
				before := w.counted(t, e)
				sent, received := exchangeDatagram(t, c.from, address, c.port)
				after := w.counted(t, e)
				if got := after[1].Packets - before[1].Packets; got != 1 {
					t.Errorf("%d connections", got)
				}
				if got := after[0].Packets - before[0].Packets; got != 2 {
					t.Errorf("%d packets", got)
				}
				if got, want := after[0].Bytes-before[0].Bytes, uint64(sent+received+2*header); got != want {
					t.Errorf("%d bytes, not %d", got, want)
				}
			})
		}
		e := object.Element{Family: f, Address: netip.MustParseAddr(vips[i]), Protocol: schema.TCP, Port: 6}
		if got, err := w.podA.ask("tcp", vips[i], 6); err == nil {
			t.Error(got)
		}
		if got := w.counted(t, e); got != [2]Count{} {
			t.Errorf("refused packets are counted: %+v", got)
		}
	}
}

// TestCountersOutliveEndpoints checks that counters survive endpoint changes.
func TestCountersOutliveEndpoints(t *testing.T) {
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	w.server(w.podB, "b", podsB)
	e := object.Element{Family: schema.IPv4, Address: netip.MustParseAddr(vips[0]), Protocol: schema.UDP, Port: 1}
	sets := []([]string){{podsA[0]}, {podsA[0], podsB[0]}, {podsB[0]}}
	for i, endpoints := range sets {
		w.serve(map[uint16][2][]string{1: {endpoints}})
		exchangeDatagram(t, w.client, vips[0], 1)
		if got := w.counted(t, e); got[1].Packets != uint64(i+1) || got[0].Packets != uint64(2*i+2) {
			t.Errorf("after %d datagrams: %+v", i+1, got)
		}
	}
	w.serve(map[uint16][2][]string{1: {}})
	if got := w.counted(t, e); got[1].Packets != uint64(len(sets)) {
		t.Errorf("without endpoints: %+v", got)
	}
	// Counters are not a difference, even for a new target.
	desired := w.target.desired
	expect(t, w.node, w.target, desired)
}

func TestCountersWithoutTables(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)
	if all, err := x.Counters(t.Context()); err != nil || len(all) > 0 {
		t.Error(all, err)
	}
	n.run("nft add table ip poplin; nft 'add set ip poplin traffic { type ipv4_addr; }'; nft add element ip poplin traffic { 10.0.0.1 }")
	if all, err := x.Counters(t.Context()); err != nil || len(all) > 0 {
		t.Error(all, err)
	}
}
