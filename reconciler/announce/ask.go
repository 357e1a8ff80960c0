//go:build linux

package announce

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// maxAnswers limits the answers that Ask keeps for one address.
	maxAnswers = 4
	// hopLimitOffset is where a socket filter finds the hop limit of an IPv6 packet: at SKF_NET_OFF plus 7.
	hopLimitOffset = 1<<32 - 0x100000 + 7
)

// Ask asks the neighbours who has the addresses of a set, and returns the answers that arrive until ctx ends. It needs CAP_NET_RAW.
//
// Other nodes do not count, even if they announce the address too, as during a failover. Their kernels ignore ARP probes
// for proxy neighbours, their daemons recognize the cluster's probes, and their neighbour advertisements are those of proxies.
// The other links of this host do not count either.
func Ask(ctx context.Context, set AddressSet) ([]Conflict, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	q := question{set: set, links: links}

	var ipv4, ipv6 []Conflict
	var group errgroup.Group
	group.Go(func() (err error) {
		ipv4, err = q.ask(ctx, lists.Filter(set.Addresses, netip.Addr.Is4))
		return err
	})
	group.Go(func() (err error) {
		ipv6, err = q.ask(ctx, lists.Filter(set.Addresses, netip.Addr.Is6))
		return err
	})

	err = group.Wait()
	return append(ipv4, ipv6...), err
}

// question is one call of Ask.
type question struct {
	set   AddressSet
	links []net.Interface
}

// ask asks for addresses of one family. The socket exists only meanwhile, so that neighbours cannot keep the daemon busy.
func (q question) ask(ctx context.Context, addresses []netip.Addr) ([]Conflict, error) {
	if len(addresses) == 0 {
		return nil, nil
	}

	open, parse := listenForAdvertisements, parseOwnerAdvertisement
	if addresses[0].Is4() {
		open, parse = func() (*os.File, error) { return listenForARP(arpTarget) }, parseProbeReply
	}

	socket, err := open()
	if err != nil {
		return nil, err
	}
	defer socket.Close()

	var sendErr error
	for _, a := range addresses {
		if err := q.send(socket, a); err != nil {
			sendErr = fmt.Errorf("asking for %s on %s: %w", a, q.set.linkOf(a), err)
		}
	}
	defer context.AfterFunc(ctx, func() { socket.Close() })()

	var out []Conflict
	count := map[netip.Addr]int{}
	err = receive(socket, func(_ int, packet []byte, from unix.Sockaddr) {
		c, ok := parse(packet)
		if !ok || !slices.Contains(addresses, c.Address) || count[c.Address] == maxAnswers || q.isOwn(c.MAC) {
			return
		}

		if c.Link = q.set.linkOf(c.Address); arrivedOn(from, q.link(c.Address)) {
			count[c.Address]++
			out = append(out, c)
		}
	})
	if ctx.Err() != nil {
		err = nil
	}
	return out, errors.Join(sendErr, err)
}

// link returns the link of an address, or the zero value.
func (q question) link(a netip.Addr) net.Interface {
	if i := slices.IndexFunc(q.links, func(l net.Interface) bool { return l.Name == q.set.linkOf(a) }); i >= 0 {
		return q.links[i]
	}
	return net.Interface{}
}

// isOwn reports whether a link of this host has a MAC address.
func (q question) isOwn(mac string) bool {
	return slices.ContainsFunc(q.links, func(l net.Interface) bool { return l.HardwareAddr.String() == mac })
}

// arrivedOn reports whether a packet has arrived on a link. The kernel names the link of an IPv6 packet only for a link-local sender.
func arrivedOn(from unix.Sockaddr, link net.Interface) bool {
	switch from := from.(type) {
	case *unix.SockaddrLinklayer:
		return from.Ifindex == link.Index && from.Pkttype != unix.PACKET_OTHERHOST
	case *unix.SockaddrInet6:
		return from.ZoneId == 0 || int(from.ZoneId) == link.Index
	}
	return false
}

// send sends one ARP probe or neighbour solicitation. It does nothing on a link that is down or has no Ethernet addresses.
func (q question) send(socket *os.File, a netip.Addr) error {
	link := q.link(a)
	if len(link.HardwareAddr) != macSize || link.Flags&net.FlagRunning == 0 {
		return nil
	}

	var packet []byte
	var to unix.Sockaddr
	if a.Is4() {
		packet = probe(link.HardwareAddr, a, q.set.Cluster)
		to = &unix.SockaddrLinklayer{Protocol: arpProtocol(), Ifindex: link.Index, Halen: macSize, Addr: broadcast()}
	} else {
		group := &unix.SockaddrInet6{ZoneId: uint32(link.Index)}
		packet, group.Addr = solicitation(link.HardwareAddr, a)
		to = group
	}

	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}

	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = unix.Sendto(int(fd), packet, 0, to) })
	return errors.Join(err, sendErr)
}

// listenForAdvertisements returns a socket that sends solicitations, and receives only neighbour advertisements.
func listenForAdvertisements() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_ICMPV6)
	if err != nil {
		return nil, err
	}

	var blocked unix.ICMPv6Filter
	for i := range blocked.Data {
		blocked.Data[i] = math.MaxUint32
	}
	blocked.Data[typeAdvertisement/32] &^= 1 << (typeAdvertisement % 32)

	// Packets from beyond the link cannot have this hop limit (RFC 4861 section 7.1).
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: hopLimitOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: ndHopLimit, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: maxPacket},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}

	err = errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}),
		unix.SetsockoptICMPv6Filter(fd, unix.IPPROTO_ICMPV6, unix.ICMPV6_FILTER, &blocked),
		unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, ndHopLimit),
		unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_LOOP, 0))
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "neighbour advertisements"), nil
}
