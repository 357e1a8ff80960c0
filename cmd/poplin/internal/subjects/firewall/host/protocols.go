package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
)

// rawForSending is IPPROTO_RAW. Such a socket receives nothing.
const rawForSending = 255

// RawListeners returns the sockets by which programs receive a protocol without ports, as keepalived does with VRRP.
func RawListeners() ([]Listener, error) {
	var listed []sockets.Socket

	for _, name := range []string{"raw", "raw6"} {
		table, err := os.ReadFile("/proc/thread-self/net/" + name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel without IPv6 lacks the second
			return nil, fmt.Errorf("cannot list the raw sockets: %w", err)
		}

		for line := range strings.Lines(string(table)) {
			if s, ok := parseRawSocket(line); ok && !s.Protocol.HasPorts() && s.Protocol != rawForSending {
				listed = append(listed, s)
			}
		}
	}
	return withOwners(listed, findOwners(listed, func(Process) bool { return true })), nil
}

// parseRawSocket reads a line of /proc/net/raw, which has the protocol in the place of the local port.
func parseRawSocket(line string) (sockets.Socket, bool) {
	const localField, inodeField = 1, 9

	fields := strings.Fields(line)
	if len(fields) <= inodeField {
		return sockets.Socket{}, false
	}

	_, digits, _ := strings.Cut(fields[localField], ":")
	protocol, protocolErr := strconv.ParseUint(digits, 16, 8)
	inode, inodeErr := strconv.ParseUint(fields[inodeField], 10, 32)

	return sockets.Socket{Protocol: schema.Protocol(protocol), Inode: uint32(inode)}, protocolErr == nil && inodeErr == nil
}
