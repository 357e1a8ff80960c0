package nft

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// tunnelPort is the guarded port.
const tunnelPort = 8472

// guard makes node 1 guard a tunnel's port, and a link with the given chain.
// Node 2 is its only peer.
func (w *network) guard(link, chain string) {
	h := w.ranges()
	for i, f := range schema.Families() {
		h.Objects = append(h.Objects,
			object.Element{Family: f, Set: object.SetGuardedPorts, Protocol: schema.UDP, Port: tunnelPort, Chain: object.ChainGuardPort},
			object.Element{Family: f, Set: object.SetUnknownPeers, Protocol: schema.UDP, Port: tunnelPort},
			object.Element{Family: f, Set: object.SetPeers, Address: address(node2s[i])},
			object.Element{Family: f, Set: object.SetGuardedLinks, Link: link, Chain: chain},
			object.Element{Family: f, Set: object.SetForeignSources, Link: link},
			object.Element{Family: f, Set: object.SetPeerSubnets, Prefix: netip.MustParsePrefix([]string{"10.244.2.0/24", "fd24:0:0:2::/64"}[i])})
	}
	applyState(w.t, w.target, state(h))
}

// droppedSpoofed returns the number of packets that a family's table has
// dropped: from unknown peers, and from foreign sources on a link.
func (w *network) droppedSpoofed(f schema.Family, link string) (unknown, foreign uint64) {
	all, err := w.target.Counters(w.t.Context(), object.SetUnknownPeers, object.SetForeignSources)
	if err != nil {
		w.t.Fatal(err)
	}
	e := object.Element{Family: f, Set: object.SetUnknownPeers, Protocol: schema.UDP, Port: tunnelPort}
	unknown = all[e].Packets
	e = object.Element{Family: f, Set: object.SetForeignSources, Link: link}
	return unknown, all[e].Packets
}

// send sends three datagrams from an address of the namespace.
func (n *netns) send(source, to string, port uint16) {
	n.t.Helper()
	err := n.do(func() error {
		// A connected socket would report the ICMP error for the first datagram
		// when it sends the next.
		c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(source)})
		for i := 0; i < 3 && err == nil; i++ {
			_, err = c.WriteToUDPAddrPort([]byte("x"), addressPort(to, port))
		}
		if err != nil {
			return err
		}
		return c.Close()
	})
	if err != nil {
		n.t.Fatal(err)
	}
}

// tunnel returns a namespace at the other end of node 1's tunnel0. As in a real
// tunnel there is no neighbor discovery, whose packets would count as foreign.
func (w *network) tunnel() *netns {
	n := newNetns(w.t)
	n.run("sysctl -qw net.ipv6.conf.default.addr_gen_mode=1")
	w.node.run("sysctl -qw net.ipv6.conf.default.addr_gen_mode=1")
	veth(w.node, "tunnel0", "", n, "tunnel0")
	const mac = "02:00:00:00:00:01"
	w.node.run("ip link set tunnel0 address " + mac)
	for i := range schema.Families() {
		n.run("ip neighbour add " + podsA[i] + " lladdr " + mac + " dev tunnel0 nud permanent")
		n.run("ip route add " + podsA[i] + " dev tunnel0")
	}
	n.run("ip link set lo up; for a in 10.244.2.77/32 fd24:0:0:2::77/128 " + client[0] + "/32 " + client[1] + "/128; do ip address add $a dev lo; done")
	return n
}

// TestGuard sends valid and spoofed packets, and checks which of them the rules
// and the tracer drop.
func TestGuard(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	tunnel := w.tunnel()
	w.client.run("for a in 10.244.77.7/32 10.244.1.77/32 10.244.2.77/32 fd24:0:0:77::7/128 fd24:0:0:1::77/128 fd24:0:0:2::77/128; do ip address add $a dev lo; done")
	// Accepted packets reach a chain that counts them, so the test needs no
	// return routes.
	w.node.run("for f in ip ip6; do nft add table $f seen; for h in input forward; do nft add chain $f seen $h \"{ type filter hook $h priority 20; }\"; done; done")
	const (
		passes = iota
		unknown
		foreign
	)
	for _, c := range []struct {
		name   string
		chain  string
		from   *netns
		source [2]string
		to     [2]string
		port   uint16
		want   int
	}{
		{"peer to tunnel", object.ChainGuardPods, w.node2, node2s, nodes, tunnelPort, passes},
		{"unknown host to tunnel", object.ChainGuardPods, w.client, client, nodes, tunnelPort, unknown},
		{"unknown host to tunnel on another address", object.ChainGuardPods, w.client, client, bridge, tunnelPort, unknown},
		{"own pod to tunnel", object.ChainGuardPods, w.podA, podsA, bridge, tunnelPort, unknown},
		{"unknown host to another port", object.ChainGuardPods, w.client, client, nodes, 9, passes},
		{"unknown host to a pod's tunnel", object.ChainGuardPods, w.client, client, podsA, tunnelPort, passes},
		{"pod to an external tunnel", object.ChainGuardPods, w.podA, podsA, client, tunnelPort, passes},
		{"peer's pod, direct", object.ChainGuardDirect, w.client, [2]string{"10.244.2.77", "fd24:0:0:2::77"}, podsA, 9, passes},
		{"unknown pod address, direct", object.ChainGuardDirect, w.client, [2]string{"10.244.77.7", "fd24:0:0:77::7"}, podsA, 9, foreign},
		{"own pod, direct", object.ChainGuardDirect, w.client, [2]string{"10.244.1.77", "fd24:0:0:1::77"}, podsA, 9, foreign},
		{"outside, direct", object.ChainGuardDirect, w.client, client, podsA, 9, passes},
		{"peer's pod without the tunnel", object.ChainGuardPods, w.client, [2]string{"10.244.2.77", "fd24:0:0:2::77"}, podsA, 9, foreign},
		{"unknown pod address to the host", object.ChainGuardPods, w.client, [2]string{"10.244.77.7", "fd24:0:0:77::7"}, nodes, 9, foreign},
		{"outside, without the tunnel", object.ChainGuardPods, w.client, client, podsA, 9, passes},
		{"pod of the peer, in a tunnel", object.ChainGuardTunnel, tunnel, [2]string{"10.244.2.77", "fd24:0:0:2::77"}, podsA, 9, passes},
		{"outside, in a tunnel", object.ChainGuardTunnel, tunnel, client, podsA, 9, foreign},
	} {
		for i, f := range schema.Families() {
			t.Run(fmt.Sprint(f.NFT(), " ", c.name), func(t *testing.T) {
				link := "eth0"
				if c.from == tunnel {
					link = "tunnel0"
				}
				w.guard(link, c.chain)
				u, s := w.droppedSpoofed(f, link)
				w.node.run(fmt.Sprintf("nft flush table %[1]s seen; for h in input forward; do nft add rule %[1]s seen $h meta l4proto udp counter; done", f.NFT()))
				c.from.send(c.source[i], c.to[i], c.port)
				want := map[int]string{passes: "0 0 3", unknown: "3 0 0", foreign: "0 3 0"}[c.want]
				waitForValue(t, want, func() string {
					passed := 0
					for _, rest := range strings.Split(w.node.run("nft list table "+f.NFT()+" seen"), "counter packets ")[1:] {
						var n int
						_, _ = fmt.Sscan(rest, &n)
						passed += n
					}
					nowUnknown, nowForeign := w.droppedSpoofed(f, link)
					return fmt.Sprint(nowUnknown-u, " ", nowForeign-s, " ", passed)
				})
				p := ruleset.Packet{Protocol: schema.UDP, Source: address(c.source[i]), Destination: addressPort(c.to[i], c.port), Link: link}
				if c.from == w.podA {
					p.Link = "br0"
				}
				routes := &routeTable{node: w.node, hops: map[netip.Addr]routeResult{}}
				trace, err := ruleset.New(observe(t, w.target).State, f).Trace(p, routes.hop)
				if err != nil || (trace.Paths[0].Outcome == ruleset.Dropped) != (c.want != passes) {
					t.Errorf("traced: %v%s", err, describe(trace))
				}
			})
		}
	}
}

// TestGuardAllHostAddresses includes broadcast and multicast packets, which a
// tunnel's socket also receives.
func TestGuardAllHostAddresses(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.guard("eth0", object.ChainGuardPods)
	for i, to := range []string{"192.0.2.255", "224.0.0.1", "ff02::1%eth0"} {
		f, source := schema.IPv4, client[0]
		if i == 2 {
			f, source = schema.IPv6, client[1]
		}
		before, _ := w.droppedSpoofed(f, "eth0")
		if i == 2 {
			w.client.run(fmt.Sprintf("bash -c 'echo x >/dev/udp/%s/%d'", to, tunnelPort))
		} else {
			w.client.send(source, to, tunnelPort)
		}
		eventually(t, to+" from "+source, func() bool {
			now, _ := w.droppedSpoofed(f, "eth0")
			return now > before
		})
	}
}

// TestGuardMasqueradedPort checks a connection of a pod whose source port was
// translated to the tunnel's port, which masquerading selects now and then.
func TestGuardMasqueradedPort(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.server(w.client, "client", client)
	w.guard("eth0", object.ChainGuardPods)
	for i, f := range schema.Families() {
		w.node.run(fmt.Sprintf("nft add table %[1]s port && nft add chain %[1]s port post '{ type nat hook postrouting priority 0; }' && "+
			"nft add rule %[1]s port post udp dport 8080 masquerade to :%[2]d", f.NFT(), tunnelPort))
		if got, err := w.podA.ask("udp", client[i], 8080); err != nil || got != "client "+nodes[i] {
			t.Errorf("%s: %q, %v", ipv[i], got, err)
		}
	}
}

// TestGuardBeforeConntrack checks that spoofed packets do not create conntrack
// entries. Otherwise a flood would fill the table.
func TestGuardBeforeConntrack(t *testing.T) {
	w := newNetwork(t)
	w.guard("eth0", object.ChainGuardPods)
	before, _ := w.droppedSpoofed(schema.IPv4, "eth0")
	w.client.send(client[0], nodes[0], tunnelPort)
	eventually(t, "3 dropped", func() bool { now, _ := w.droppedSpoofed(schema.IPv4, "eth0"); return now == before+3 })
	entries := strings.Split(w.node.run("conntrack -L 2>/dev/null || true"), "\n")
	if slices.ContainsFunc(entries, func(line string) bool { return strings.Contains(line, fmt.Sprintf("dport=%d", tunnelPort)) }) {
		t.Error(entries)
	}
}

func TestSupportsFamily(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	if !supportsFamily(n.fd, nftables.TableFamilyBridge) {
		hosttest.Skip(t, errors.New("the kernel has no nftables rules for bridges"))
	}
	const unknown = 12
	if supportsFamily(n.fd, unknown) {
		t.Error("an unknown family is supported")
	}
	if tables := n.run("nft list tables"); tables != "" {
		t.Errorf("left behind: %s", tables)
	}
}
