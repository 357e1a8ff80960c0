//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// maxStored limits the stored descriptors of a daemon, as
// FileDescriptorStoreMax= does in a unit.
const maxStored = 64

// descriptorStore stores descriptors of a daemon while it restarts, like
// systemd (sd_pid_notify_with_fds(3)).
type descriptorStore struct {
	conn *net.UnixConn
	log  *slog.Logger

	mu     sync.Mutex
	stored []storedDescriptor
}

// storedDescriptor is not an os.File: the runtime would poll it for every packet,
// and passing it on would make the daemon's descriptor blocking.
type storedDescriptor struct {
	name       string
	descriptor int
}

// openDescriptorStore opens the notify socket in a host.
func openDescriptorStore(h *host, log *slog.Logger) (*descriptorStore, error) {
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: h.path(notifyPath), Net: "unixgram"})
	if err != nil {
		return nil, fmt.Errorf("notify socket: %w", err)
	}
	return &descriptorStore{conn: conn, log: log}, nil
}

// run handles messages until the context ends.
func (s *descriptorStore) run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { s.conn.Close() })()
	message := make([]byte, 4096)
	for {
		n, descriptors, err := receive(s.conn, message, maxStored)
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("notify socket: %w", err)
		}
		s.handle(string(message[:n]), descriptors)
	}
}

// receive reads a message, and up to count descriptors that came with it. The
// caller closes them.
func receive(conn *net.UnixConn, message []byte, count int) (n int, descriptors []int, err error) {
	rights := make([]byte, unix.CmsgSpace(4*count))
	n, length, _, _, err := conn.ReadMsgUnix(message, rights)
	if err != nil {
		return n, nil, err
	}
	messages, _ := unix.ParseSocketControlMessage(rights[:length]) // the kernel wrote it, so it is well-formed
	for _, m := range messages {
		list, _ := unix.ParseUnixRights(&m) // empty for other types of messages
		for _, fd := range list {
			unix.CloseOnExec(fd)
		}
		descriptors = append(descriptors, list...)
	}
	return n, descriptors, nil
}

func closeAll(descriptors []int) {
	for _, fd := range descriptors {
		unix.Close(fd)
	}
}

// handle handles a message. It closes descriptors that it does not store, which
// also answers BARRIER=1.
func (s *descriptorStore) handle(message string, list []int) {
	variables := map[string]string{}
	for _, line := range strings.Split(message, "\n") {
		name, value, _ := strings.Cut(line, "=")
		variables[name] = value
	}
	name := variables["FDNAME"]
	switch {
	case variables["FDSTOREREMOVE"] == "1":
		s.remove(func(stored string) bool { return stored == name })
	case variables["FDSTORE"] == "1":
		list = s.add(name, list)
	}
	closeAll(list)
}

// add stores descriptors, and returns those that exceed maxStored.
func (s *descriptorStore) add(name string, list []int) []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, fd := range list {
		if len(s.stored) == maxStored {
			s.log.Warn("too many file descriptors to keep", "name", name)
			return list[i:]
		}
		s.stored = append(s.stored, storedDescriptor{name, fd})
	}
	return nil
}

// remove closes the stored descriptors whose names match.
func (s *descriptorStore) remove(match func(name string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = slices.DeleteFunc(s.stored, func(k storedDescriptor) bool {
		if match(k.name) {
			unix.Close(k.descriptor)
			return true
		}
		return false
	})
}

// addTo adds the stored descriptors to a command, from descriptor 3 on, with the
// variables of sd_listen_fds(3). LISTEN_PID must be the PID inside the host, so
// a shell sets it and then executes the command.
func (s *descriptorStore) addTo(c command) command {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.env = append(slices.Clone(c.env), "NOTIFY_SOCKET="+notifyPath)
	if len(s.stored) == 0 {
		return c
	}
	var names []string
	for _, k := range s.stored {
		c.files = append(c.files, k.descriptor)
		names = append(names, k.name)
	}
	c.env = append(c.env, fmt.Sprintf("LISTEN_FDS=%d", len(names)), "LISTEN_FDNAMES="+strings.Join(names, ":"))
	c.args = append([]string{"sh", "-c", `LISTEN_PID=$$ exec "$0" "$@"`, c.path}, c.args[1:]...)
	c.path = "/bin/sh"
	return c
}
