package containers

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Introduce makes up for the frames that a port of a bridge sent before it was allowed to. Others may still have
// the MAC address of an earlier container, since Docker 28 selects one at random. bridged says that neighbours
// reach the port directly, and not through the host.
func Introduce(bridge string, port compile.DockerPort, bridged bool) error {
	link, err := netlink.LinkByName(bridge)
	if err != nil {
		return err
	}

	for _, a := range port.Addresses {
		err = errors.Join(err, resolve(link.Attrs().Index, a))
		if bridged && a.Is4() {
			err = errors.Join(err, announce(link.Attrs().Index, a, port.MAC))
		}
	}
	return err
}

// resolve makes the host ask for an address again. That also tells the container the MAC address of its gateway,
// for which it would ask again only after a second.
func resolve(link int, a netip.Addr) error {
	neighbour := &netlink.Neigh{LinkIndex: link, IP: a.AsSlice()}
	_ = netlink.NeighDel(neighbour) // there may be none

	neighbour.Flags = netlink.NTF_USE
	return netlink.NeighSet(neighbour)
}

// announce sends an ARP announcement (RFC 5227) in the name of a container.
func announce(link int, a netip.Addr, mac object.MAC) error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	requestForIPv4 := []byte{0, unix.ARPHRD_ETHER, 8, 0, 6, 4, 0, 1}
	packet := slices.Concat(requestForIPv4, mac[:], a.AsSlice(), make([]byte, 6), a.AsSlice())

	return unix.Sendto(fd, packet, 0, &unix.SockaddrLinklayer{
		Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP)),
		Ifindex:  link, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	})
}
