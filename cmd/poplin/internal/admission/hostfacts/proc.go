package hostfacts

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// socketsInProc is dumpSockets for a kernel without socket diagnostics. It is slower, because the
// files list all connections, too.
func socketsInProc(family int, protocol schema.Protocol, wanted states) ([]Socket, error) {
	path := "/proc/thread-self/net/" + strings.ToLower(protocol.String())
	if family == unix.AF_INET6 {
		path += "6"
	}

	text, err := os.ReadFile(path)
	if family == unix.AF_INET6 && errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the kernel has no IPv6
	}
	if err != nil { // not wrapped: a missing file must not count as harmless
		return nil, fmt.Errorf("the %s ports in use are unknown without CONFIG_INET_DIAG and CONFIG_INET_UDP_DIAG: %v", protocol, err)
	}

	var out []Socket
	for line := range strings.Lines(string(text)) {
		if s, state := parseProcSocket(line); state&wanted != 0 {
			s.Protocol = protocol
			out = append(out, s)
		}
	}
	return out, nil
}

// parseProcSocket parses a row of the table. The state is 0 for other lines.
func parseProcSocket(line string) (Socket, states) {
	words := strings.Fields(line)
	if len(words) < 10 {
		return Socket{}, 0
	}

	local, hasLocal := parseProcAddress(words[1])
	remote, hasRemote := parseProcAddress(words[2])
	state, stateErr := strconv.ParseUint(words[3], 16, 8)
	uid, uidErr := strconv.ParseUint(words[7], 10, 32)
	inode, inodeErr := strconv.ParseUint(words[9], 10, 32)

	if !hasLocal || !hasRemote || errors.Join(stateErr, uidErr, inodeErr) != nil {
		return Socket{}, 0
	}
	return Socket{Local: local, Remote: remote, Inode: uint32(inode), UID: uint32(uid)}, 1 << state
}

// parseProcAddress parses ADDRESS:PORT in hexadecimal. The address has words of 32 bits in the byte order of the host.
func parseProcAddress(text string) (_ netip.AddrPort, ok bool) {
	digits, portDigits, _ := strings.Cut(text, ":")
	ip, err := hex.DecodeString(digits)
	port, portErr := strconv.ParseUint(portDigits, 16, 16)
	if err != nil || portErr != nil || len(ip) != net.IPv4len && len(ip) != net.IPv6len {
		return netip.AddrPort{}, false
	}

	for i := 0; i < len(ip); i += 4 {
		binary.NativeEndian.PutUint32(ip[i:], binary.BigEndian.Uint32(ip[i:]))
	}
	return netip.AddrPortFrom(toAddr(ip), uint16(port)), true
}
