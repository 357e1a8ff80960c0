package projects

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
)

// States of a TCP socket, from the kernel's net/tcp_states.h.
const (
	tcpEstablished = 1
	tcpSynReceived = 3
	tcpFinWait1    = 4 // the server has closed it, but the client may lack the end of the response
	tcpListen      = 10
)

type tcpSocket struct {
	local, remote netip.AddrPort
	state         int
}

// isIdle reports whether a container is known to have no client on Poplin's network. A proxy closes its idle connections
// to an endpoint that it avoids, so its open ones are requests.
func (p *Projects) isIdle(c containers.Container) bool {
	sockets, err := p.socketsOf(c)
	return err == nil && !hasClient(sockets, c.Addresses)
}

func (p *Projects) socketsOf(c containers.Container) (sockets []tcpSocket, err error) {
	err = p.o.Enter(c.NetnsName(), func() (err error) {
		sockets, err = readSockets()
		return err
	})
	return sockets, err
}

// hasClient reports whether another host is connected to a listener at one of some addresses.
func hasClient(sockets []tcpSocket, addresses []netip.Addr) bool {
	listens := map[uint16]bool{}
	for _, s := range sockets {
		if s.state == tcpListen {
			listens[s.local.Port()] = true
		}
	}

	return slices.ContainsFunc(sockets, func(s tcpSocket) bool {
		isOpen := s.state == tcpEstablished || s.state == tcpSynReceived || s.state == tcpFinWait1
		return isOpen && listens[s.local.Port()] && slices.Contains(addresses, s.local.Addr()) && s.remote.Addr() != s.local.Addr()
	})
}

// readSockets lists the sockets of the calling thread's network namespace. Unlike inet_diag, every kernel has these files.
func readSockets() (sockets []tcpSocket, _ error) {
	for _, name := range []string{"tcp", "tcp6"} {
		table, err := os.ReadFile("/proc/thread-self/net/" + name)
		if name == "tcp6" && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}

		_, rows, _ := strings.Cut(string(table), "\n")
		for row := range strings.Lines(rows) {
			var number, state int
			var local, remote []byte
			var localPort, remotePort uint16
			if _, err := fmt.Sscanf(row, "%d: %x:%x %x:%x %x", &number, &local, &localPort, &remote, &remotePort, &state); err != nil {
				return nil, fmt.Errorf("table of %s sockets: %w", name, err)
			}
			sockets = append(sockets, tcpSocket{socketAddress(local, localPort), socketAddress(remote, remotePort), state})
		}
	}
	return sockets, nil
}

// socketAddress converts an address that the kernel has printed as 32-bit numbers of the host's byte order.
func socketAddress(printed []byte, port uint16) netip.AddrPort {
	var raw []byte
	for ; len(printed) >= 4; printed = printed[4:] {
		raw = binary.NativeEndian.AppendUint32(raw, binary.BigEndian.Uint32(printed))
	}

	address, _ := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(address.Unmap(), port)
}
