package nft

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// openStream returns both ends of a new TCP connection.
func (w *network) openStream(from, to *netns, a string, port uint16) (client, server net.Conn) {
	w.t.Helper()

	err := to.do(func() error {
		listener, err := net.Listen("tcp", addressPort(a, port).String())
		if err != nil {
			return err
		}
		defer listener.Close()

		err = from.do(func() (err error) {
			client, err = net.DialTimeout("tcp", listener.Addr().String(), 30*time.Second)
			return err
		})
		if err == nil {
			server, err = listener.Accept()
		}
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}

	w.t.Cleanup(func() { _ = errors.Join(client.Close(), server.Close()) })
	return client, server
}

func requireCarries(t *testing.T, from, to net.Conn) {
	t.Helper()

	_, err := from.Write([]byte{1})
	if err = errors.Join(err, to.SetReadDeadline(time.Now().Add(30*time.Second))); err == nil {
		_, err = io.ReadFull(to, make([]byte, 1))
	}
	if err != nil {
		t.Fatalf("from %s to %s: %v", from.LocalAddr(), to.LocalAddr(), err)
	}
}

// trackAlone leaves node 1 with a firewall that tracks connections, or with no rules at all.
func (w *network) trackAlone(tracks bool) {
	w.t.Helper()

	if err := w.target.Cleanup(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	if tracks {
		w.node.run("nft 'table inet host { chain input { type filter hook input priority 0; ct state established accept; }; }'")
	}
}

func (w *network) recheck(since time.Time) int {
	w.t.Helper()

	deleted, err := w.target.RecheckConnections(w.t.Context(), since, func(a netip.Addr) ruleset.Hop {
		isLocal := slices.Contains([]string{nodes[0], bridge[0]}, a.String())
		return ruleset.Hop{Local: isLocal, Link: "eth0", Address: address(nodes[0])}
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return deleted
}

// isolatedState lets only pod c open TCP connections to pod a, and only to port 8080. Pod b may open none.
func (w *network) isolatedState(exceptions ...reconciler.Object) reconciler.State {
	h, subnet := w.ranges(), netip.MustParsePrefix("10.244.1.0/24")
	for _, m := range []object.Method{
		object.MethodPolicyForward, object.MethodPolicyInput, object.MethodIngressReplies, object.MethodEgressReplies, object.MethodHostReplies,
		object.MethodPinnedFlows,
	} {
		h.Objects = append(h.Objects, object.Chain{Family: schema.IPv4, Method: m})
	}

	for _, e := range []object.Element{
		{Set: object.SetEnforced, Prefix: subnet},
		{Set: object.SetIdentities, Address: address(podsC[0]), Number: 1},
		{Set: object.SetPolicyPorts, Slot: 2, Protocol: schema.TCP, Port: 8080, LastPort: 8080},
		{Set: object.IngressSets.Subnets, Prefix: subnet},
		{Set: object.IngressSets.Denials, Address: netip.IPv4Unspecified()},
		{Set: object.IngressSets.Pods, Address: address(podsA[0]), Slot: 1, Number: 2},
		{Set: object.IngressSets.Open, Address: address(podsB[0])},
		{Set: object.EgressSets.Subnets, Prefix: subnet},
		{Set: object.EgressSets.Denials, Address: netip.IPv4Unspecified()},
		{Set: object.EgressSets.Open, Address: address(podsA[0])},
	} {
		e.Family = schema.IPv4
		h.Objects = append(h.Objects, e)
	}

	h.Objects = append(h.Objects, exceptions...)
	return state(h)
}

// TestDeniedConnectionOfAGapEnds lets the server send first, which the kernel takes for a connection in the other direction.
func TestDeniedConnectionOfAGapEnds(t *testing.T) {
	for name, tracks := range map[string]bool{"tracked": true, "untracked": false} {
		t.Run(name, func(t *testing.T) {
			if tracks {
				hosttest.Need(t, "nft")
			}
			w := newNetwork(t)
			w.trackAlone(tracks)

			allowed, allowedServer := w.openStream(w.podC, w.podA, podsA[0], 8080)
			outgoing, outgoingServer := w.openStream(w.podA, w.podC, podsC[0], 8080)
			denied := map[string]net.Conn{}
			_, denied["ingress"] = w.openStream(w.podC, w.podA, podsA[0], 50051)
			_, denied["egress"] = w.openStream(w.podB, w.podC, podsC[0], 5432)
			_, denied["egress to the host"] = w.openStream(w.podB, w.node, nodes[0], 22)

			applyState(t, w.target, w.isolatedState())
			w.recheck(time.Time{})

			requireCarries(t, allowedServer, allowed)
			requireCarries(t, allowed, allowedServer)
			requireCarries(t, outgoing, outgoingServer)
			requireCarries(t, outgoingServer, outgoing)

			for name, server := range denied {
				if _, err := exchange(server, "tcp"); !errors.Is(err, unix.ECONNRESET) {
					t.Errorf("%s: the server gets %v", name, err)
				}
			}
		})
	}
}

// openFlow returns both ends of a new UDP flow.
func (w *network) openFlow(from, to *netns, a string, port uint16) (client, server net.Conn) {
	w.t.Helper()

	client, err := from.dial("udp", a, port)
	if err == nil {
		err = to.do(func() (err error) {
			server, err = (&net.Dialer{LocalAddr: client.RemoteAddr()}).Dial("udp", client.LocalAddr().String())
			return err
		})
	}
	if err != nil {
		w.t.Fatal(err)
	}

	w.t.Cleanup(func() { _ = errors.Join(client.Close(), server.Close()) })
	return client, server
}

// The servers may send to their clients, and their packets look like those of a client.
func TestServerCannotResumeAFlowOfAGap(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.trackAlone(true)

	var clients, servers [4]net.Conn
	clients[0], servers[0] = w.openFlow(w.podC, w.podA, podsA[0], 4433)
	clients[1], servers[1] = w.openFlow(w.podB, w.podC, podsC[0], 4433)
	clients[2], servers[2] = w.openFlow(w.podB, w.node, bridge[0], 4433)
	w.podC.run("sysctl -qw net.ipv4.ip_local_port_range='10000 20000'")
	clients[3], servers[3] = w.openStream(w.podC, w.podA, podsA[0], 50051)

	for i := range clients {
		requireCarries(t, clients[i], servers[i])
	}

	applyState(t, w.target, w.isolatedState())
	w.recheck(time.Time{})
	w.recheck(time.Time{}) // the kernel refuses to pin an entry twice

	for i, server := range servers {
		requireCarries(t, server, clients[i])

		_, _ = clients[i].Write([]byte{1})
		_ = server.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		if _, err := server.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s reaches %s: %v", server.RemoteAddr(), server.LocalAddr(), err)
		}
	}

	// A pin outlasts no policy.
	applyState(t, w.target, w.isolatedState(
		object.Element{Family: schema.IPv4, Set: object.IngressSets.Open, Address: address(podsA[0])},
		object.Element{Family: schema.IPv4, Set: object.EgressSets.Open, Address: address(podsB[0])}))
	for i := range clients {
		requireCarries(t, clients[i], servers[i])
	}
}

func TestConnectionsFromBeforeAGapStay(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.trackAlone(true)

	unstamped, unstampedServer := w.openStream(w.podC, w.podA, podsA[0], 1)
	if _, err := w.node.try("sysctl -qw net.netfilter.nf_conntrack_timestamp=1"); err != nil {
		hosttest.Skip(t, err)
	}
	old, oldServer := w.openStream(w.podC, w.podA, podsA[0], 2)

	since := time.Now()
	w.openStream(w.podC, w.podA, podsA[0], 3)

	applyState(t, w.target, w.isolatedState())
	if deleted := w.recheck(since); deleted != 1 {
		t.Errorf("%d connections were deleted", deleted)
	}
	requireCarries(t, old, oldServer)
	requireCarries(t, unstamped, unstampedServer)
}

// The kernel tracks multicast too, such as VRRP and the IGMP reports that a new bridge sends at random times.
func TestMulticastOfAGapIsNoConnection(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.trackAlone(true)

	err := w.node.do(func() error {
		const vrrp = "ip4:112"

		conn, err := net.DialIP(vrrp, &net.IPAddr{IP: net.ParseIP(nodes[0])}, &net.IPAddr{IP: net.ParseIP("224.0.0.18")})
		if err != nil {
			return err
		}

		_, err = conn.Write([]byte{1})
		return errors.Join(err, conn.Close())
	})
	if err != nil {
		t.Fatal(err)
	}

	applyState(t, w.target, w.isolatedState())
	if deleted := w.recheck(time.Time{}); deleted != 0 {
		t.Errorf("%d connections were deleted", deleted)
	}
}

// TestTranslationsOfAGapAreMadeUp has a flow that has left without masquerading, and a connection that a
// program of the host has got on a node port.
func TestTranslationsOfAGapAreMadeUp(t *testing.T) {
	hosttest.Need(t, "nft")
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	w.server(w.client, "outside", client)
	w.client.run("ip route add blackhole 10.244.0.0/16")
	w.trackAlone(true)

	flow, err := w.podA.dial("udp", client[0], 8080)
	if err == nil {
		_, err = flow.Write([]byte("lost"))
	}
	if err != nil {
		t.Fatal(err)
	}
	defer flow.Close()
	misdirected, _ := w.openStream(w.client, w.node, nodes[0], 30080)

	w.serve(map[uint16][2][]string{80: {{podsA[0]}, {podsA[1]}}})
	w.recheck(time.Time{})

	if got, err := exchange(flow, "udp"); got != "outside "+nodes[0] {
		t.Errorf("the flow gets %q, %v", got, err)
	}
	if _, err := exchange(misdirected, "tcp"); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("the connection to the host's program ends with %v", err)
	}
}
