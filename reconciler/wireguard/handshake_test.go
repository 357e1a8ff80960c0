package wireguard_test

import (
	"encoding/base64"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/wireguard"
)

// A forwarder between two devices makes their first handshakes cross. It drops all packets from the time at which
// WireGuard itself would try again, so only the target's retry can make a session.
func TestCrossedHandshakes(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	ip(t, "link set lo up")
	forwarder, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer forwarder.Close()
	go cross(forwarder)

	names, nodes := []string{"wg-a", "wg-b"}, []*node{newNode(t), newNode(t)}
	if keyBytes(t, nodes[0]) < keyBytes(t, nodes[1]) { // the one that retries starts last, however slow the machine is
		nodes[0], nodes[1] = nodes[1], nodes[0]
	}
	for i, n := range nodes {
		ip(t, "tuntap add dev "+names[i]+" mode tun")
		ip(t, "link set "+names[i]+" up")
		n.Target = wireguard.New(wireguard.Options{Device: names[i], Keys: n.keys, Log: slog.New(slog.DiscardHandler)})

		own, other := n.device(uint16(firstPort+i)), peer("10.244.2.0/24", nodes[1-i].keys.Public(), forwarder.LocalAddr().String())
		own.Device, other.Device = names[i], names[i]
		n.converge(t, own, other)
	}

	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		sessions, err := nodes[1].Sessions(names[1])
		must(t, err)
		if sessions[nodes[0].keys.Public()].Established {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("no session")
		}
	}
}

func keyBytes(t *testing.T, n *node) string {
	key, err := base64.StdEncoding.DecodeString(n.keys.Public())
	must(t, err)
	return string(key)
}

const firstPort = 51820

// cross forwards packets between firstPort and the next one. It holds each device's first packet, the initiation, until
// it has both, and then does the same with the responses.
func cross(conn *net.UDPConn) {
	held := map[int][]byte{} // by receiver
	for exchanges := 0; ; {
		packet := make([]byte, 256)
		n, from, err := conn.ReadFromUDP(packet)
		if err != nil {
			return
		}

		held[2*firstPort+1-from.Port] = packet[:n]
		if exchanges < 2 && len(held) < 2 {
			continue
		}
		if exchanges++; exchanges == 1 {
			_ = conn.SetDeadline(time.Now().Add(4500 * time.Millisecond))
		}

		for port, packet := range held {
			_, _ = conn.WriteToUDP(packet, &net.UDPAddr{IP: from.IP, Port: port})
		}
		clear(held)
	}
}
