package announce

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// neighbours is a link for a Detector.
type neighbours struct {
	mu      sync.Mutex
	owners  []string // answer for ipv4
	err     error
	asked   int
	repeats int
}

func (n *neighbours) ask(_ context.Context, set AddressSet) (out []Conflict, _ error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.asked += len(set.Addresses)
	for _, mac := range n.owners {
		out = append(out, Conflict{Address: ipv4, Link: "eth0", MAC: mac})
	}
	return out, n.err
}

func (n *neighbours) set(owners ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.owners = owners
}

func (n *neighbours) counts() (asked, repeats int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked, n.repeats
}

func startDetector(t *testing.T, n *neighbours, addresses ...netip.Addr) *Detector {
	d := NewDetector(DetectorOptions{Ask: n.ask, Ended: func(string) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.repeats++
	}})
	d.SetAddresses(AddressSet{Link: "eth0", Addresses: addresses})
	go d.Run(t.Context())
	return d
}

func TestConflictBeginsAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &neighbours{}
		d := startDetector(t, n, ipv4, ipv6)
		expect := func(when, want string) {
			t.Helper()
			if got := fmt.Sprint(d.Conflicts()); got != want {
				t.Fatalf("%s: got %s, want %s", when, got, want)
			}
		}

		expect("at the start", "[{192.0.2.240 eth0 } {2001:db8::f0 eth0 }]")
		after(3)
		expect("without answers", "[]")

		after(16)
		n.set("node")
		after(2)
		n.set()
		after(5)
		expect("after two answers", "[]")

		n.set("b")
		after(23)
		expect("with a machine that came later", "[{192.0.2.240 eth0 b}]")

		n.set("a", "b")
		d.SetAddresses(AddressSet{Link: "eth0", Addresses: []netip.Addr{ipv4}})
		after(10)
		expect("with its second link", "[{192.0.2.240 eth0 b}]")

		n.set()
		after(2)
		n.set("b")
		after(1)
		expect("after a lost answer", "[{192.0.2.240 eth0 b}]")

		n.set()
		after(5)
		expect("without the machine", "[]")
		if _, repeats := n.counts(); repeats != 1 {
			t.Errorf("the address was announced again %d times, want once", repeats)
		}
	})
}

//gate:norace It takes 40 seconds with the race detector, which TestConflictBeginsAndEnds applies to the same code.
func TestDetectorRate(t *testing.T) {
	for _, test := range []struct {
		addresses, maxPerMinute int
		err                     error
	}{{0, 0, nil}, {10, 30, nil}, {5000, 3000, nil}, {5000, 3000, errors.New("no socket")}} {
		synctest.Test(t, func(t *testing.T) {
			var addresses []netip.Addr
			for a := ipv6; len(addresses) < test.addresses; a = a.Next() {
				addresses = append(addresses, a)
			}

			n := &neighbours{err: test.err}
			d := startDetector(t, n, addresses...)
			after(400)
			before, _ := n.counts()
			after(60)

			if asked, _ := n.counts(); asked-before != test.maxPerMinute || len(d.Conflicts()) > 0 {
				t.Errorf("%+v: %d questions in a minute, and %d addresses are not judged", test, asked-before, len(d.Conflicts()))
			}
		})
	}
}

func TestOnlyOwnersConflict(t *testing.T) {
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 9}
	withFlags := func(flags byte) []byte {
		b := advertisement(mac, ipv6)
		b[ndFlags] = flags
		return b
	}
	owner := withFlags(flagSolicited | flagOverride)

	for name, test := range map[string]struct {
		parse  func([]byte) (Conflict, bool)
		packet []byte
		want   netip.Addr
	}{
		"answer to a probe":  {parseProbeReply, probeReply(mac, ipv4, mac), ipv4},
		"probe":              {parseProbeReply, probe(mac, netip.IPv4Unspecified(), "c"), netip.Addr{}},
		"gratuitous reply":   {parseProbeReply, arpFrame(arpReply, mac, ipv4)[14:], netip.Addr{}},
		"short reply":        {parseProbeReply, probeReply(mac, ipv4, mac)[:27], netip.Addr{}},
		"owner":              {parseOwnerAdvertisement, owner, ipv6},
		"other option first": {parseOwnerAdvertisement, slices.Insert(slices.Clone(owner), ndOptions, 14, 1, 0, 0, 0, 0, 0, 0), ipv6},
		"empty option":       {parseOwnerAdvertisement, slices.Insert(slices.Clone(owner), ndOptions, 14, 0, 0, 0, 0, 0, 0, 0), netip.Addr{}},
		"long option":        {parseOwnerAdvertisement, slices.Insert(slices.Clone(owner), ndOptions, 14, 9, 0, 0, 0, 0, 0, 0), netip.Addr{}},
		"short option":       {parseOwnerAdvertisement, owner[:len(owner)-1], netip.Addr{}},
		"proxy":              {parseOwnerAdvertisement, withFlags(flagSolicited), netip.Addr{}},
		"announcement":       {parseOwnerAdvertisement, advertisement(mac, ipv6), netip.Addr{}},
	} {
		if c, ok := test.parse(test.packet); c.Address != test.want || ok != (c.MAC == mac.String()) {
			t.Errorf("%s: got %v and %t, want the address %v", name, c, ok, test.want)
		}
	}
}

func TestProbesOfTheOwnCluster(t *testing.T) {
	a := New(Options{})
	a.SetAddresses(AddressSet{Cluster: "home"})

	for cluster, want := range map[string]bool{"home": true, "work": false} {
		packet := probe(net.HardwareAddr{2, 0, 0, 0, 0, 9}, ipv4, cluster)
		if _, address, _ := parseProbe(packet); address != ipv4 || a.isOwnProbe(packet) != want {
			t.Errorf("a probe of %s asks for %s; own: %t", cluster, address, a.isOwnProbe(packet))
		}
	}
}
