package nft

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// serveWithAffinity creates services with affinity on port 1 and node port
// 30001. They have all endpoints except without.
func (w *network) serveWithAffinity(timeout time.Duration, local bool, without string) {
	w.t.Helper()
	var ends [2][]string
	for i := range schema.Families() {
		for name, a := range map[string]string{"a": podsA[i], "b": podsB[i], "c": podsC[i]} {
			if name != without {
				ends[i] = append(ends[i], a)
			}
		}
	}
	w.serveWith(map[uint16][2][]string{1: ends}, func(s *service) {
		s.affinity = timeout
		if s.nodePort && local {
			s.outsideLocal = true
			for _, e := range s.targets {
				if e.Addr().String() != podsC[0] && e.Addr().String() != podsC[1] {
					s.local = append(s.local, e)
				}
			}
		}
	})
}

// requireSameEndpoint connects ten times and returns the endpoint, which must
// not change.
func (n *netns) requireSameEndpoint(t *testing.T, proto, address string, port uint16) string {
	t.Helper()
	first := ""
	for range 10 {
		got, err := n.ask(proto, address, port)
		switch {
		case err != nil:
			t.Errorf("%s port %d: %v", address, port, err)
			return first
		case first == "":
			first = got[:1]
		case got[:1] != first:
			t.Errorf("%s port %d: first %s, then %s", address, port, first, got)
			return first
		}
	}
	return first
}

func TestSessionAffinity(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	for name, pod := range map[string]struct {
		n         *netns
		addresses [2]string
	}{"a": {w.podA, podsA}, "b": {w.podB, podsB}, "c": {w.podC, podsC}} {
		w.server(pod.n, name, pod.addresses)
	}
	for i, f := range schema.Families() {
		for _, proto := range []string{"tcp", "udp"} {
			t.Run(fmt.Sprint(f.NFT(), " ", proto), func(t *testing.T) { w.testAffinity(t, i, proto) })
		}
	}
}

func (w *network) testAffinity(t *testing.T, i int, proto string) {
	vip, node := vips[i], nodes[i]
	for _, local := range []bool{false, true} {
		w.serveWithAffinity(3*time.Hour, local, "")
		for _, from := range []*netns{w.podA, w.client, w.node} {
			first := from.requireSameEndpoint(t, proto, vip, 1)
			at := from.requireSameEndpoint(t, proto, node, 30001)
			onlyLocal := local && from == w.client
			if onlyLocal && at == "c" {
				t.Error("an external client got an endpoint on another node")
			}
			// The node has another source address for each of the two.
			if at != first && from != w.node && (!onlyLocal || first != "c") {
				t.Errorf("%s at the cluster IP, but %s at the node port", first, at)
			}
		}
	}
	// Affinity continues for the remaining endpoints, and ends at once for a
	// removed one.
	for range 3 {
		at := w.client.requireSameEndpoint(t, proto, vip, 1)
		for _, leaves := range []string{"a", "b", "c"} {
			if leaves == at {
				continue
			}
			w.serveWithAffinity(3*time.Hour, false, leaves)
			if got := w.client.requireSameEndpoint(t, proto, vip, 1); got != at {
				t.Errorf("without %s: from %s to %s", leaves, at, got)
			}
		}
		w.serveWithAffinity(3*time.Hour, false, at)
		if got := w.client.requireSameEndpoint(t, proto, vip, 1); got == at {
			t.Errorf("%s was removed, but still answers", at)
		}
		w.serveWithAffinity(3*time.Hour, false, "")
	}
	w.serveWith(map[uint16][2][]string{1: {{podsA[0]}, {podsA[1]}}}, nil)
	if list := w.affinityElements(i); len(list) > 0 {
		t.Errorf("affinity is off, but the set still has %v", list)
	}
}

// TestFreedIDs checks that an id is freed only when it has left all frontends of its port.
func TestFreedIDs(t *testing.T) {
	both := []netip.AddrPort{netip.MustParseAddrPort("10.244.1.2:80"), netip.MustParseAddrPort("10.244.2.2:80")}
	port := func(inside, outside []netip.AddrPort) reconciler.State {
		s := service{name: "a", address: netip.MustParseAddr(vips[0]), protocol: schema.TCP, port: 1, targets: inside, affinity: time.Hour}
		node := s
		node.name, node.nodePort, node.port = "b", true, 30001
		node.targets, node.outsideLocal, node.local = both[:1], true, outside
		return state(host(nil), s, node)
	}

	for name, c := range map[string]struct {
		after reconciler.State
		freed int
	}{
		"left the cluster IP": {port(both[:1], both), 0},
		"left the node port":  {port(both, both[:1]), 0},
		"left both":           {port(both[:1], both[:1]), 1},
		"service deleted":     {state(host(nil)), 2},
	} {
		x := &Target{desired: c.after, freedIDs: map[object.Element]bool{}}
		x.addFreedIDs(reconciler.Diff(port(both, both), c.after))
		if len(x.freedIDs) != c.freed {
			t.Errorf("%s: freed %v, want %d", name, x.freedIDs, c.freed)
		}
	}
}

var elementOf = regexp.MustCompile(`[0-9a-f:]+ \. [0-9a-f.:]+ \. [^,]* expires [0-9hms]+`)

// affinityElements returns the elements of a family's affinity set.
func (w *network) affinityElements(i int) []string {
	w.t.Helper()
	text := strings.Join(strings.Fields(w.node.run("nft list set "+schema.Families()[i].NFT()+" poplin affinity")), " ")
	return elementOf.FindAllString(text, -1)
}

// affinityTimeout returns the remaining time of the only affinity entry.
func (w *network) affinityTimeout(t *testing.T, i int) time.Duration {
	t.Helper()
	list := w.affinityElements(i)
	if len(list) != 1 {
		t.Fatalf("the affinity set has %q", list)
	}
	_, text, _ := strings.Cut(list[0], "expires ")
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestAffinityTimeout(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	w.server(w.podB, "b", podsB)
	for i, f := range schema.Families() {
		t.Run(f.NFT(), func(t *testing.T) {
			w.serveWithAffinity(3*time.Hour, false, "c")
			w.client.requireSameEndpoint(t, "tcp", vips[i], 1)
			eventually(t, "time to pass", func() bool { return w.affinityTimeout(t, i) < 3*time.Hour-100*time.Millisecond })
			used := time.Now()
			w.client.requireSameEndpoint(t, "tcp", vips[i], 1)
			const ticks = 50 * time.Millisecond // of the kernel's clock
			if age := 3*time.Hour - w.affinityTimeout(t, i); age > time.Since(used)+ticks {
				t.Errorf("the entry is %s old, but was used %s ago", age, time.Since(used))
			}
			w.node.run("nft -j list ruleset >/dev/null")
			w.serve(nil)
			w.serveWithAffinity(time.Second, false, "c")
			hasEntry := func() bool {
				if _, err := w.client.ask("tcp", vips[i], 1); err != nil {
					t.Fatal(err)
				}
				return len(w.affinityElements(i)) == 1
			}
			eventually(t, "there is an affinity entry", hasEntry)
			eventually(t, "the affinity entry expires", func() bool { return len(w.affinityElements(i)) == 0 })
			eventually(t, "there is a new affinity entry", hasEntry)
			w.serve(nil)
		})
	}
}

// addAffinityEntries adds affinity entries for one endpoint id and returns
// their keys.
func (w *network) addAffinityEntries(t *testing.T, n int) (keys [][]byte) {
	t.Helper()
	set := &nftables.Set{Table: ruleset.KernelTable(schema.IPv4), Name: string(object.SetAffinity), HasTimeout: true}
	var list []nftables.SetElement
	for i := range n {
		key := binary.BigEndian.AppendUint32(nil, 99)
		key = binary.BigEndian.AppendUint32(key, uint32(i))
		key = binary.NativeEndian.AppendUint32(key, object.FirstID)
		list = append(list, nftables.SetElement{Key: key, Timeout: time.Hour})
		keys = append(keys, key)
	}
	for part := range slices.Chunk(list, 1000) { // the socket limit of unprivileged users
		if err := w.target.conn.SetAddElements(set, part); err != nil {
			t.Fatal(err)
		}
		if err := w.target.conn.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	return keys
}

// TestDeleteExpiredAffinity checks that entries that time out during the
// deletion do not prevent that of the others.
func TestDeleteExpiredAffinity(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.serveWithAffinity(3*time.Hour, false, "c")
	keys := w.addAffinityEntries(t, 3000)
	for _, at := range []int{0, 7, 1500, 2000, 2999} {
		if err := w.target.deleteAffinity(schema.IPv4, keys[at:at+1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.target.deleteAffinity(schema.IPv4, keys); err != nil {
		t.Fatal(err)
	}
	if left := w.affinityElements(0); len(left) > 0 {
		t.Errorf("%d entries were not deleted", len(left))
	}
	if changed := w.target.monitor.changed(); len(changed) > 0 {
		t.Error("the deletion is treated as a foreign change")
	}
}

// TestFullAffinitySet checks that if the set is full, a new client's
// connections are distributed.
func TestFullAffinitySet(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	w.server(w.podB, "b", podsB)
	w.serveWithAffinity(3*time.Hour, false, "c")
	w.addAffinityEntries(t, ruleset.AffinitySize)
	w.checkUsage(t)
	seen := map[string]bool{}
	for i := 0; len(seen) < 2; i++ {
		got, err := w.client.ask("tcp", vips[0], 1)
		if err != nil || i > 100 {
			t.Fatalf("%v after %v", err, seen)
		}
		seen[got[:1]] = true
	}
}

// checkUsage checks that only the set of IPv4 is reported as full.
func (w *network) checkUsage(t *testing.T) {
	t.Helper()
	usage, err := w.target.ReadAffinityUsage()
	if err != nil {
		t.Fatal(err)
	}
	if len(usage) == 0 {
		t.Log("this kernel does not count the elements of a set")
	}
	for _, c := range usage {
		if full := c.Family == schema.IPv4; c.Full() != full || c.Size != ruleset.AffinitySize {
			t.Errorf("%+v", c)
		}
	}
}

// TestPausedIDs checks that a paused endpoint loses its unanswered connections at once, but its affinity
// entries only when it is removed, or when their clients have got another endpoint.
func TestPausedIDs(t *testing.T) {
	port := object.Element{Family: schema.IPv4, Address: netip.MustParseAddr(vips[0]), Protocol: schema.TCP, Port: 80}
	stateWith := func(sets ...object.SetName) reconciler.State {
		number := port
		number.Set, number.Number = object.SetAffinityPorts, 7
		g := &reconciler.Group{Name: "service a", Objects: []reconciler.Object{number}}
		for i, set := range sets {
			id := port
			id.Set, id.Slot, id.Target = set, object.FirstID+uint32(i), netip.MustParseAddrPort(fmt.Sprintf("10.244.%d.2:80", i))
			g.Objects = append(g.Objects, id)
		}
		return reconciler.NewState(g)
	}
	serving, paused := stateWith(object.SetEndpoints, object.SetEndpoints), stateWith(object.SetEndpoints, object.SetStandby)

	key := func(client byte, id uint32) []byte {
		return binary.NativeEndian.AppendUint32(append(binary.BigEndian.AppendUint32(nil, 7), 192, 0, 2, client), object.FirstID+id)
	}
	idle, moved := key(1, 1), key(2, 1)
	entries := []rawElement{{key: idle}, {key: moved}, {key: key(2, 0)}, {key: key(3, 0)}}

	for name, c := range map[string]struct {
		before, after reconciler.State
		obsolete      [][]byte
	}{
		"paused":  {serving, paused, nil},
		"resumed": {paused, serving, [][]byte{moved}},
		"removed": {paused, stateWith(object.SetEndpoints), [][]byte{idle, moved}},
	} {
		x := &Target{desired: c.after, freedIDs: map[object.Element]bool{}, resumedIDs: map[object.Element]bool{}}
		x.addFreedIDs(reconciler.Diff(c.before, c.after))
		if got := x.obsoleteEntries(schema.IPv4, entries); !slices.EqualFunc(got, c.obsolete, slices.Equal) {
			t.Errorf("%s: deletes %v, want %v", name, got, c.obsolete)
		}
	}

	changes := newFrontendChanges()
	changes.add(reconciler.Diff(serving, paused), paused)
	if len(changes.removed) != 1 {
		t.Errorf("repeated SYNs would go to the paused endpoint: removed %v", changes.removed)
	}
}
