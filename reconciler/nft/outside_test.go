package nft

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// gossipPort is the port that only nodes may use.
const gossipPort = 8286

// protect applies a state with the elements for packets to peers and from hosts
// outside the cluster, except clients. Node 2 is the only peer.
func (w *network) protect(s reconciler.State, clients ...string) {
	h := &reconciler.Group{Name: "protection"}
	add := func(e object.Element) { h.Objects = append(h.Objects, e) }
	for i, f := range schema.Families() {
		for _, port := range []uint16{tunnelPort, gossipPort} {
			add(object.Element{Family: f, Set: object.SetNodeOnlyPorts, Protocol: schema.UDP, Port: port})
		}
		add(object.Element{Family: f, Set: object.SetGuardedPorts, Protocol: schema.UDP, Port: gossipPort, Chain: object.ChainGuardGossip})
		add(object.Element{Family: f, Set: object.SetPeers, Address: address(node2s[i])})
		add(object.Element{Family: f, Set: object.SetOutsideLinks, Link: "eth0"})
		add(object.Element{Family: f, Set: object.SetPeerLinks, Link: "eth0"})
		add(object.Element{Family: f, Set: object.SetClosedLinks, Link: "eth0"})
		add(object.Element{Family: f, Set: object.SetMetadataAddresses, Prefix: netip.MustParsePrefix([]string{"192.0.2.254/32", "2001:db8::254/128"}[i])})
	}
	for _, c := range clients {
		p := netip.MustParsePrefix(c)
		add(object.Element{Family: schema.FamilyOf(p.Addr()), Set: object.SetClientRanges, Prefix: p})
	}
	applyState(w.t, w.target, reconciler.Join(s, reconciler.NewState(h)))
}

// arrives reports whether a datagram that a user sends from a namespace reaches a
// socket in another one.
func (n *netns) arrives(uid int, to *netns, address netip.AddrPort) bool {
	n.t.Helper()
	var receiver *net.UDPConn
	send := func(uid int, to netip.AddrPort, text string) func() error {
		return func() error {
			if err := unix.Setfsuid(uid); err != nil { // of this thread only
				return err
			}
			c, err := net.Dial("udp", to.String())
			if err != nil {
				return err
			}
			defer c.Close()
			if _, err := c.Write([]byte(text)); !errors.Is(err, unix.EPERM) { // the output hook drops it
				return err
			}
			return nil
		}
	}

	// A child process of another test would keep the port in use until it executes its program.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	err := to.do(func() (err error) {
		receiver, err = net.ListenUDP("udp", &net.UDPAddr{Port: int(address.Port())})
		return err
	})
	if err != nil {
		n.t.Fatal(err)
	}
	defer receiver.Close()
	loopback := map[bool]string{true: "127.0.0.1", false: "::1"}[address.Addr().Is4()]
	if err := errors.Join(n.do(send(uid, address, "sent")), to.do(send(0, addressPort(loopback, address.Port()), "end"))); err != nil {
		n.t.Fatal(err)
	}
	text := make([]byte, 10)
	count, err := receiver.Read(text)
	if err != nil {
		n.t.Fatal(err)
	}
	return string(text[:count]) == "sent"
}

// canBecome reports whether a thread of this process can get another user's
// file-system ID.
func canBecome(uid int) bool {
	current := make(chan int)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		_ = unix.Setfsuid(uid)
		now, _ := unix.SetfsuidRetUid(-1)
		current <- now
	}()
	return <-current == uid
}

// expectArrival checks whether a datagram arrives. One that should is sent
// again, because the first is lost while neighbours are not yet known.
func (n *netns) expectArrival(t *testing.T, uid int, to *netns, address netip.AddrPort, want bool) {
	t.Helper()
	if want {
		eventually(t, "arrival", func() bool { return n.arrives(uid, to, address) })
	} else if n.arrives(uid, to, address) {
		t.Error("arrives")
	}
}

// TestNodeOnlyPorts sends to the ports of a peer that are for nodes only.
// Masquerading would make the packets of pods come from this node.
func TestNodeOnlyPorts(t *testing.T) {
	w := newNetwork(t)
	w.protect(state(w.ranges()))
	for i := range schema.Families() {
		for _, c := range []struct {
			name     string
			from, to *netns
			uid      int
			address  string
			port     uint16
			want     bool
		}{
			{"daemon to its peer", w.node, w.node2, 0, node2s[i], tunnelPort, true},
			{"user to the peer", w.node, w.node2, 1000, node2s[i], tunnelPort, false},
			{"user to the peer's gossip", w.node, w.node2, 1000, node2s[i], gossipPort, false},
			{"user to another port", w.node, w.node2, 1000, node2s[i], 9, true},
			{"user to another host", w.node, w.client, 1000, client[i], tunnelPort, true},
			{"pod to the peer", w.podA, w.node2, 0, node2s[i], tunnelPort, false},
			{"pod to the peer's gossip", w.podA, w.node2, 0, node2s[i], gossipPort, false},
			{"pod to its own node's gossip", w.podA, w.node, 0, nodes[i], gossipPort, false},
			{"pod to another port", w.podA, w.node2, 0, node2s[i], 9, true},
			{"pod to another host", w.podA, w.client, 0, client[i], tunnelPort, true},
			{"peer to this node's gossip", w.node2, w.node, 0, nodes[i], gossipPort, true},
		} {
			t.Run(ipv[i]+" "+c.name, func(t *testing.T) {
				if c.uid != 0 && !canBecome(c.uid) {
					hosttest.Skip(t, errors.New("only root can become another user"))
				}
				c.from.expectArrival(t, c.uid, c.to, addressPort(c.address, c.port), c.want)
			})
		}
	}
}

// TestOutside sends from a host outside the cluster, which has a route to this
// node, while the Cluster allows it and after that.
func TestOutside(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	behind := [2]string{"203.0.113.1", "2001:db8:1::1"}
	for i, bits := range []string{"/32", "/128"} {
		w.node2.run("ip address add " + behind[i] + bits + " dev lo")
		w.node.run("ip route add " + behind[i] + " via " + node2s[i])
	}
	for _, allowed := range []bool{true, false} {
		var clients []string
		if allowed {
			clients = []string{client[0] + "/32", client[1] + "/128"}
		}
		w.protect(state(w.ranges()), clients...)
		for i := range schema.Families() {
			for _, c := range []struct {
				name     string
				from, to *netns
				address  string
				want     bool
			}{
				{"host to this node", w.client, w.node, nodes[i], true},
				{"host to a pod", w.client, w.podA, podsA[i], allowed},
				{"host to a pod of another node", w.client, w.podC, podsC[i], allowed},
				{"host to a network behind this node", w.client, w.node2, behind[i], allowed},
				{"peer to a pod", w.node2, w.podA, podsA[i], true},
				{"pod to a host", w.podA, w.client, client[i], true},
			} {
				t.Run(fmt.Sprintf("%s allowed=%v %s", ipv[i], allowed, c.name), func(t *testing.T) {
					c.from.expectArrival(t, 0, c.to, addressPort(c.address, 9), c.want)
				})
			}
		}
	}
}

// TestOutsideServices connects to a service from a host outside the cluster.
func TestOutsideServices(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	w.protect(w.desired(map[uint16][2][]string{80: {{podsA[0]}, {podsA[1]}}}, nil))
	for i := range schema.Families() {
		w.node2.run("ip route add " + serviceRange[i] + " via " + nodes[i])
		for _, proto := range []string{"tcp", "udp"} {
			w.expectNoReply(t, w.client, proto, vips[i], 80)
			for _, c := range []struct {
				from    *netns
				address string
				port    uint16
			}{{w.client, nodes[i], 30080}, {w.node2, vips[i], 80}, {w.podB, vips[i], 80}} {
				if got, err := c.from.ask(proto, c.address, c.port); err != nil || got[:2] != "a " {
					t.Errorf("%s %s %s:%d: %q, %v", ipv[i], proto, c.address, c.port, got, err)
				}
			}
		}
	}
}

// TestMetadata connects from a pod to the address of a metadata service, which is
// refused at once.
func TestMetadata(t *testing.T) {
	w := newNetwork(t)
	w.protect(state(w.ranges()))
	for i, f := range schema.Families() {
		_, err := w.podA.ask("tcp", []string{"192.0.2.254", "2001:db8::254"}[i], 80)
		if !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("%s: %v", f.NFT(), err)
		}
	}
}

// TestOutsideUntracked sends packets that belong to no connection. Chains for address
// translation do not see them.
func TestOutsideUntracked(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.protect(state(w.ranges()))
	w.node.run("nft 'table inet untracked { chain p { type filter hook prerouting priority raw; notrack; }; }'")
	for i := range schema.Families() {
		w.node2.expectArrival(t, 0, w.podA, addressPort(podsA[i], 9), true)
		w.client.expectArrival(t, 0, w.podA, addressPort(podsA[i], 9), false)
	}
}

// TestGuardBroadcast broadcasts to the port of a tunnel, which any user of a peer can do.
func TestGuardBroadcast(t *testing.T) {
	w := newNetwork(t)
	w.guard("eth0", object.ChainGuardPods)
	for i, f := range schema.Families() {
		w.node2.send(node2s[i], []string{"192.0.2.255", "ff02::1%eth0"}[i], tunnelPort)
		eventually(t, f.NFT(), func() bool { unknown, _ := w.droppedSpoofed(f, "eth0"); return unknown == 3 })
	}
}
