package daemon

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TestSpoofing sends frames from a pod with CAP_NET_RAW. Only those with its own
// addresses leave its port. Without the rules for bridges all of them do.
func TestSpoofing(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newBridgeHost(t)
	modes := []bool{false}
	if simulateMissingModule(t) {
		modes = append(modes, true)
	} else {
		t.Log("br_netfilter is not loaded, so it is not tested")
	}
	h.converge(t, false)
	cases := spoofingCases(t)
	pod, bridge := openLink(t, "default_a", "eth0"), openLink(t, "", compile.DefaultBridge)
	for _, bridgeNF := range modes {
		for _, protected := range []bool{false, true} {
			h.inputs.NoBridgeRules = !protected
			h.converge(t, bridgeNF)
			dropped := 0
			for _, c := range cases {
				passes := c.valid || !protected
				if !passes {
					dropped++
				}
				pod.send(t, c.frame)
				if !passes {
					pod.send(t, cases[0].frame) // arrives after all others
				}
				if got := bridge.receives(t, c.frame, cases[0].frame); got != passes {
					t.Errorf("br_netfilter %v, rules %v: %s: passes %v", bridgeNF, protected, c.name, got)
				}
			}
			if got := spoofedFrames(t); protected && got != dropped {
				t.Errorf("br_netfilter %v: %d frames are counted, not %d", bridgeNF, got, dropped)
			}
		}
	}
}

// TestNewLinkIsClosed checks that a pod's link is closed until its elements exist.
// Otherwise a pod could delete its link, and send as soon as there is a new one.
func TestNewLinkIsClosed(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newBridgeHost(t)
	h.inputs.NoBridgeRules = true
	h.converge(t, false)
	const script = `ip link add poplin000000000 up master poplin-br0 type veth peer name new && ip link set new up`
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	pod, link, bridge := openLink(t, "default_a", "eth0"), openLink(t, "", "new"), openLink(t, "", compile.DefaultBridge)
	cases := spoofingCases(t)
	arrives := func() bool {
		link.send(t, cases[3].frame)
		pod.send(t, cases[0].frame)
		return bridge.receives(t, cases[3].frame, cases[0].frame)
	}
	for end := time.Now().Add(trafficTimeout); !arrives(); { // until the link is up
		if time.Now().After(end) {
			t.Fatal("the link is closed without the rules")
		}
	}
	h.inputs.NoBridgeRules = false
	h.converge(t, false)
	if arrives() {
		t.Error("the link is open")
	}
}

// spoofedFrames returns how many frames of pods were dropped.
func spoofedFrames(t *testing.T) int {
	t.Helper()
	x, err := nft.New(nft.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	counts, err := x.Counters(t.Context(), object.SetSpoofed)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, c := range counts {
		n += int(c.Packets)
	}
	return n
}

type spoofingCase struct {
	name  string
	valid bool
	frame []byte
}

// spoofingCases returns frames of pod a. The first is valid.
func spoofingCases(t *testing.T) []spoofingCase {
	own, neighbour, gateway := linkMAC(t, "default_a", "eth0"), linkMAC(t, "default_b", "eth0"), linkMAC(t, "", compile.DefaultBridge)
	const (
		a4, b4, gateway4 = "10.244.1.11", "10.244.1.12", "10.244.1.1"
		a6, b6, gateway6 = "fd00:244:0:1::11", "fd00:244:0:1::12", "fd00:244:0:1::1"
		other4, other6   = "198.51.100.7", "2001:db8:7::7"
	)
	everyone, lldp := net.HardwareAddr{255, 255, 255, 255, 255, 255}, net.HardwareAddr{1, 0x80, 0xc2, 0, 0, 0x0e}
	linkLocal := netip.AddrFrom16([16]byte{0xfe, 0x80, 8: own[0] ^ 2, own[1], own[2], 0xff, 0xfe, own[3], own[4], own[5]}).String()
	arp := func(op byte, from, sender net.HardwareAddr, senderIP, target string) []byte {
		return frame(everyone, from, unix.ETH_P_ARP, []byte{0, 1, 8, 0, 6, 4, 0, op}, sender, address(senderIP), make([]byte, 6), address(target))
	}
	udp := func(to, from net.HardwareAddr, source, target string) []byte {
		return ipFrame(to, from, source, target, unix.IPPROTO_UDP, []byte{0x10, 0, 0, 53, 0, 12, 0, 0, 1, 2, 3, 4})
	}
	icmp := func(kind byte, source, target string) []byte {
		return ipFrame(everyone, own, source, "ff02::1", unix.IPPROTO_ICMPV6, slices.Concat([]byte{kind, 0, 0, 0, 0x60, 0, 0, 0}, address(target), []byte{2, 1}, own))
	}
	valid := udp(gateway, own, a4, gateway4)
	// The advertisement follows a destination option (RFC 8200 section 4.6).
	hidden := ipFrame(everyone, own, a6, "ff02::1", unix.IPPROTO_DSTOPTS, slices.Concat([]byte{unix.IPPROTO_ICMPV6, 0, 1, 4, 0, 0, 0, 0}, icmp(136, a6, b6)[54:]))
	fragment := func(message []byte) []byte { // the only one of its packet
		return ipFrame(everyone, own, a6, "ff02::1", unix.IPPROTO_FRAGMENT, slices.Concat([]byte{unix.IPPROTO_ICMPV6, 0, 0, 0, 0, 0, 0, 7}, message[54:]))
	}
	return []spoofingCase{
		{"own announcement", true, arp(2, own, own, a4, a4)},
		{"ARP request", true, arp(1, own, own, a4, b4)},
		{"ARP probe", true, arp(1, own, own, "0.0.0.0", a4)},
		{"IPv4", true, valid},
		{"IPv6", true, udp(gateway, own, a6, gateway6)},
		{"IPv6, link-local", true, udp(gateway, own, linkLocal, gateway6)},
		{"solicitation", true, icmp(135, a6, b6)},
		{"solicitation, link-local", true, icmp(135, linkLocal, b6)},
		{"duplicate address detection", true, icmp(135, "::", a6)},
		{"advertisement", true, icmp(136, a6, a6)},
		{"router solicitation", true, icmp(133, linkLocal, "::")},
		{"echo request in a fragment", true, fragment(icmp(128, a6, b6))},
		{"ARP reply for the neighbour", false, arp(2, own, own, b4, a4)},
		{"ARP reply for the gateway", false, arp(2, own, own, gateway4, a4)},
		{"ARP request as the neighbour", false, arp(1, own, own, b4, gateway4)},
		{"ARP reply with the neighbour's MAC address", false, arp(2, own, neighbour, a4, a4)},
		{"ARP from the neighbour's MAC address", false, arp(2, neighbour, own, a4, a4)},
		{"ARP probe for the neighbour's address", false, arp(1, own, own, "0.0.0.0", b4)},
		{"IPv4 as the neighbour", false, udp(gateway, own, b4, gateway4)},
		{"IPv4 from outside", false, udp(gateway, own, other4, gateway4)},
		{"IPv4 from the neighbour's MAC address", false, udp(gateway, neighbour, a4, gateway4)},
		{"IPv4 from the neighbour's MAC address to a reserved group", false, udp(lldp, neighbour, other4, gateway4)},
		{"IPv6 as the neighbour", false, udp(gateway, own, b6, gateway6)},
		{"IPv6 from outside", false, udp(gateway, own, other6, gateway6)},
		{"IPv6 from the neighbour's MAC address", false, udp(gateway, neighbour, a6, gateway6)},
		{"advertisement of the neighbour's address", false, icmp(136, a6, b6)},
		{"advertisement of the gateway's address", false, icmp(136, linkLocal, gateway6)},
		{"advertisement as the neighbour", false, icmp(136, b6, b6)},
		{"advertisement after an option", false, hidden},
		{"advertisement in a fragment", false, fragment(icmp(136, a6, b6))},
		{"duplicate address detection for the neighbour", false, icmp(135, "::", b6)},
		{"router advertisement", false, icmp(134, linkLocal, "::")},
		{"redirect", false, icmp(137, linkLocal, other6)},
		{"VLAN tag", false, slices.Concat(valid[:12], []byte{0x81, 0, 0, 5}, valid[12:])},
		{"another protocol", false, frame(everyone, own, 0x88b5, make([]byte, 46))},
	}
}

// frame returns an Ethernet frame.
func frame(to, from net.HardwareAddr, kind uint16, payload ...[]byte) []byte {
	return slices.Concat(append([][]byte{to, from, binary.BigEndian.AppendUint16(nil, kind)}, payload...)...)
}

func address(text string) []byte { return netip.MustParseAddr(text).AsSlice() }

// ipFrame returns a frame with an IP packet, whose payload has no checksum.
func ipFrame(to, from net.HardwareAddr, source, target string, protocol byte, payload []byte) []byte {
	if schema.FamilyOf(netip.MustParseAddr(source)) == schema.IPv6 {
		header := []byte{0x60, 0, 0, 0, 0, byte(len(payload)), protocol, 255}
		return frame(to, from, unix.ETH_P_IPV6, header, address(source), address(target), payload)
	}
	header := slices.Concat([]byte{0x45, 0, 0, byte(20 + len(payload)), 0, 0, 0, 0, 64, protocol, 0, 0}, address(source), address(target))
	sum := uint32(0)
	for i := 0; i < len(header); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(header[i:]))
	}
	binary.BigEndian.PutUint16(header[10:], ^uint16(sum+sum>>16))
	return frame(to, from, unix.ETH_P_IP, header, payload)
}

func linkMAC(t *testing.T, netns, name string) (mac net.HardwareAddr) {
	t.Helper()
	if err := inPod(netns, func() error {
		link, err := net.InterfaceByName(name)
		if err == nil {
			mac = link.HardwareAddr
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return mac
}

// inPod runs a function in a pod's network namespace, or in the host's for "".
func inPod(netns string, do func() error) error {
	if netns == "" {
		return do()
	}
	return runInNetns(netns, do)
}

// rawLink is a socket for frames of a link.
type rawLink int

func openLink(t *testing.T, netns, name string) rawLink {
	t.Helper()
	const all = unix.ETH_P_ALL>>8 | unix.ETH_P_ALL&0xff<<8 // in network byte order
	var fd int
	if err := inPod(netns, func() error {
		link, err := net.InterfaceByName(name)
		if err == nil {
			fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, all)
		}
		if err == nil {
			err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: link.Index})
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	return rawLink(fd)
}

func (l rawLink) send(t *testing.T, frame []byte) {
	t.Helper()
	if _, err := unix.Write(int(l), frame); err != nil {
		t.Fatal(err)
	}
}

// receives reports whether a frame arrives before the frame last.
func (l rawLink) receives(t *testing.T, frame, last []byte) bool {
	t.Helper()
	buffer := make([]byte, 1<<16)
	for end := time.Now().Add(trafficTimeout); time.Now().Before(end); {
		timeout := unix.NsecToTimeval(int64(time.Until(end)) + int64(time.Millisecond))
		if err := unix.SetsockoptTimeval(int(l), unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout); err != nil {
			t.Fatal(err)
		}
		n, err := unix.Read(int(l), buffer)
		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
		case err != nil:
			t.Fatal(err)
		case sameFrame(buffer[:n], frame):
			return true
		case sameFrame(buffer[:n], last):
			return false
		}
	}
	t.Fatalf("no frame within %s", trafficTimeout)
	return false
}

// sameFrame compares addresses and the end of frames, because the kernel removes
// VLAN tags.
func sameFrame(a, b []byte) bool {
	return len(a) > 32 && bytes.Equal(a[:12], b[:12]) && bytes.Equal(a[len(a)-20:], b[len(b)-20:])
}
