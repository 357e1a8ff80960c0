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
var testLinks = []string{"eth0", "wg0", "wg1", "br-lan", "docker0", "poplin-br0"}

var hostAddresses = []netip.Addr{
	netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("203.0.113.80"), netip.MustParseAddr("10.96.0.10"),
	netip.MustParseAddr("2001:db8::1"),
}

// wire sends first packets to the host, and sees which of them arrive.
type wire struct {
	packets  int
	arrived  chan uint16 // source ports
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

	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })

	// A raw socket gets a packet after the hook input, whether or not a program listens.
	w := &wire{packets: fd, arrived: make(chan uint16, 1<<16), lastPort: 1024}
	for _, network := range []string{"ip4:tcp", "ip4:udp", "ip6:tcp", "ip6:udp"} {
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
				if a, _ := netip.AddrFromSlice(from.IP); n >= 2 && !slices.Contains(hostAddresses, a.Unmap()) {
					w.arrived <- binary.BigEndian.Uint16(buffer)
				}
			}
		}()
	}
	return w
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

		p.Link = "poplin-br0"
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

	link, err := net.InterfaceByName("to-" + p.Link)
	if err == nil {
		at := &unix.SockaddrLinklayer{Ifindex: link.Index, Protocol: kind<<8 | kind>>8, Halen: 6, Addr: [8]byte{2, 0, 0, 0, 0, 1}}
		err = unix.Sendto(w.packets, append(header, transport...), 0, at)
	}
	if err != nil {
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
