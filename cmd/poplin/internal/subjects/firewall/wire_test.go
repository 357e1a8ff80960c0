//go:build linux

package firewall

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// The links of the test host. Each has a peer with the prefix "to-", into which the test writes packets.
var testLinks = []string{"eth0", "wg0", "wg1", "br-lan", "docker0", "poplin-br0", "poplin-wg", "virbr0", "loopback0"}

var hostAddresses = []netip.Addr{
	netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("203.0.113.80"), netip.MustParseAddr("10.96.0.10"),
	netip.MustParseAddr("2001:db8::1"),
}

// routedAddresses has the link to which the test host routes some containers, pods, peers and cluster IPs.
var routedAddresses = map[string]string{
	"172.17.0.2": "docker0", "2001:db8:17::2": "docker0", "10.244.1.9": "poplin-br0", "10.244.2.1": "poplin-wg", "10.96.0.20": "eth0",
}

const vrrp schema.Protocol = 112

// wire sends first packets to the host, and sees which of them arrive or are forwarded.
type wire struct {
	packets  int
	peers    map[string]int // the index of each link's peer
	arrived  chan uint16    // source ports
	lastPort uint16
}

func shell(t testing.TB, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func newWire(t *testing.T) *wire {
	for _, name := range []string{"all", "default"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+name+"/rp_filter", []byte("0"), 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, link := range testLinks {
		const script = "ip link add L address 02:00:00:00:00:01 type veth peer name to-L; ip link set L up; ip link set to-L up"
		shell(t, strings.ReplaceAll(script, "L", link))
	}
	shell(t, "ip address add 192.0.2.1/24 dev eth0; ip address add 2001:db8::1/64 dev eth0 nodad")
	shell(t, "ip address add 203.0.113.80/32 dev lo; ip address add 10.96.0.10/32 dev lo")

	shell(t, "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.route_localnet=1")
	for address, link := range routedAddresses {
		const script = "ip route add A dev L; ip neighbour add A dev L lladdr 02:00:00:00:00:02"
		shell(t, strings.NewReplacer("A", address, "L", link).Replace(script))
	}

	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })

	w := &wire{packets: fd, peers: map[string]int{}, arrived: make(chan uint16, 1<<16), lastPort: 1024}
	for _, link := range testLinks {
		peer, err := net.InterfaceByName("to-" + link)
		if err != nil {
			t.Fatal(err)
		}
		w.peers[link] = peer.Index
	}

	// A raw socket gets a packet after the hook input, whether or not a program listens.
	for _, network := range []string{"ip4:tcp", "ip4:udp", "ip4:112", "ip6:tcp", "ip6:udp", "ip6:112"} {
		conn, err := net.ListenIP(network, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })

		go func() {
			buffer := make([]byte, 200)
			for {
				n, from, err := conn.ReadFromIP(buffer)
				if err != nil {
					return
				}
				if a, _ := netip.AddrFromSlice(from.IP); n >= 2 && !slices.Contains(hostAddresses, a.Unmap()) && !a.IsLoopback() {
					w.arrived <- binary.BigEndian.Uint16(buffer)
				}
			}
		}()
	}

	w.watchForwarded(t, unix.ETH_P_IP, 8, 20)
	w.watchForwarded(t, unix.ETH_P_IPV6, 7, 40)
	return w
}

// watchForwarded reports the packets of a family that have lost one hop. The arguments are offsets in a packet.
func (w *wire) watchForwarded(t *testing.T, kind uint16, hopsAt, portAt int) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(kind<<8|kind>>8))
	if err != nil {
		t.Fatal(err)
	}

	// The socket gets only those packets, so that the others cannot fill its buffer.
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: uint32(hopsAt)},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 63, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 200},
		{Code: unix.BPF_RET | unix.BPF_K},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program); err != nil {
		t.Fatal(err)
	}

	file := os.NewFile(uintptr(fd), "forwarded")
	t.Cleanup(func() { file.Close() })

	go func() {
		buffer := make([]byte, 200)
		for {
			if _, err := file.Read(buffer); err != nil {
				return
			}
			w.arrived <- binary.BigEndian.Uint16(buffer[portAt:])
		}
	}()
}

// passes returns for each packet whether it arrives. Each is followed by one from inside to the same socket, which
// must arrive. The test then also waits for those that it expects, so a slow machine cannot make it fail.
func (w *wire) passes(t interface{ Fatalf(string, ...any) }, packets []access.Packet, isExpected func(access.Packet) bool) []bool {
	awaited := map[uint16]bool{}
	index := map[uint16]int{}

	for i, p := range packets {
		port := w.send(t, p)
		index[port] = i
		if isExpected(p) {
			awaited[port] = true
		}

		p.Link = "virbr0"
		if p.Destination.Addr().IsLoopback() {
			p.Link = "loopback0"
		}
		awaited[w.send(t, p)] = true
	}

	out := make([]bool, len(packets))
	for deadline := time.After(30 * time.Second); len(awaited) > 0; {
		select {
		case port := <-w.arrived:
			delete(awaited, port)
			if i, isProbe := index[port]; isProbe {
				out[i] = true
			}
		case <-deadline:
			return out
		}
	}
	return out
}

// send gives a packet a new source port, so that conntrack has not seen it.
func (w *wire) send(t interface{ Fatalf(string, ...any) }, p access.Packet) uint16 {
	w.lastPort = max(w.lastPort+1, 1024)
	from, to := p.Source.Addr().AsSlice(), p.Destination.Addr().AsSlice()

	transport := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, w.lastPort), p.Destination.Port())
	sumAt := 6
	if p.Protocol == schema.TCP {
		transport = append(transport, 0, 0, 0, 1, 0, 0, 0, 0, 5<<4, 2, 1, 0, 0, 0, 0, 0)
		sumAt = 16
	} else {
		transport = append(transport, 0, 8, 0, 0)
	}

	size := byte(len(transport))
	binary.BigEndian.PutUint16(transport[sumAt:], checksum(slices.Concat(from, to, []byte{0, byte(p.Protocol), 0, size}, transport)))

	header, kind := slices.Concat([]byte{6 << 4, 0, 0, 0, 0, size, byte(p.Protocol), 64}, from, to), uint16(unix.ETH_P_IPV6)
	if p.Source.Addr().Is4() {
		header, kind = slices.Concat([]byte{4<<4 | 5, 0, 0, 20 + size, 0, 0, 0, 0, 64, byte(p.Protocol), 0, 0}, from, to), unix.ETH_P_IP
		binary.BigEndian.PutUint16(header[10:], checksum(header))
	}

	at := &unix.SockaddrLinklayer{Ifindex: w.peers[p.Link], Protocol: kind<<8 | kind>>8, Halen: 6, Addr: [8]byte{2, 0, 0, 0, 0, 1}}
	if err := unix.Sendto(w.packets, append(header, transport...), 0, at); err != nil {
		t.Fatalf("send %+v: %v", p, err)
	}
	return w.lastPort
}

// checksum is that of RFC 1071. It is never 0, which UDP reserves.
func checksum(b []byte) uint16 {
	var sum uint32
	for ; len(b) >= 2; b = b[2:] {
		sum += uint32(binary.BigEndian.Uint16(b))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}

	if sum == 0xffff {
		return 0xffff
	}
	return ^uint16(sum)
}
