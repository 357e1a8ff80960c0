// Package sockets lists the TCP sockets of a network namespace.
package sockets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strings"
)

// State is the state of a TCP socket, from the kernel's net/tcp_states.h.
type State int

// The states that callers look for.
const (
	Established State = 1
	SynReceived State = 3
	FinWait1    State = 4 // the server has closed it, but the client may lack the end of the response
	Listen      State = 10
)

// TCP is a listener or a connection.
type TCP struct {
	Local, Remote netip.AddrPort
	State         State
}

// ReadTCP lists the sockets of the calling thread's network namespace. Unlike inet_diag, every kernel has these files.
func ReadTCP() (sockets []TCP, _ error) {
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
			var number int
			var state State
			var local, remote []byte
			var localPort, remotePort uint16
			if _, err := fmt.Sscanf(row, "%d: %x:%x %x:%x %x", &number, &local, &localPort, &remote, &remotePort, &state); err != nil {
				return nil, fmt.Errorf("table of %s sockets: %w", name, err)
			}
			sockets = append(sockets, TCP{socketAddress(local, localPort), socketAddress(remote, remotePort), state})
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
