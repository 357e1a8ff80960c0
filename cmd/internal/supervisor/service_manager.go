// Package supervisor talks to the service manager (sd_notify(3)). It reports
// readiness, and keeps file descriptors across restarts of the daemon.
package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/activation"
	sd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// storeTimeout is the timeout for sending to the service manager, and for its
// answer.
const storeTimeout = 2 * time.Second

// Descriptors keeps file descriptors in the service manager's store while the
// daemon restarts (sd_pid_notify_with_fds(3), FDSTORE=1). Without a service
// manager it keeps nothing.
type Descriptors struct {
	socket string // of the service manager, or ""
	log    *slog.Logger

	mu sync.Mutex
	// inherited are the previous process's descriptors that were not taken, by name.
	inherited map[string]int
	stored    map[string]bool // names that the store may have
}

// OpenDescriptors takes the descriptors that the service manager passed to this
// process. Child processes do not inherit them.
func OpenDescriptors(log *slog.Logger) *Descriptors {
	s := &Descriptors{socket: os.Getenv("NOTIFY_SOCKET"), log: log, inherited: map[string]int{}, stored: map[string]bool{}}
	for _, file := range activation.Files(true) {
		if name := file.Name(); !s.stored[name] {
			s.stored[name] = true
			// An os.File cannot give up its descriptor.
			if descriptor, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0); err == nil {
				s.inherited[name] = descriptor
			}
		}
		file.Close()
	}

	s.noteSELinux("/sys/fs/selinux/enforce")
	return s
}

// noteSELinux says why there may be no inherited descriptors. SELinux drops them without an error for
// the sender, and the next process cannot tell that from a first start. It then opens new ones.
func (s *Descriptors) noteSELinux(enforceFile string) {
	if s.socket == "" || len(s.inherited) > 0 {
		return
	}

	if mode, _ := os.ReadFile(enforceFile); string(mode) == "1" {
		s.log.Info("no sockets were inherited; if this is a restart, SELinux may forbid systemd to hold them: " +
			"see docs/reference/hosts.md#selinux")
	}
}

// Take implements listen.Store.
func (s *Descriptors) Take(name string) (descriptor int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	descriptor, ok = s.inherited[name]
	delete(s.inherited, name)
	return descriptor, ok
}

// Put implements listen.Store. FDPOLL=0 keeps the service manager from polling
// the descriptor, which would wake it for every packet.
func (s *Descriptors) Put(name string, descriptor int) {
	s.mu.Lock()
	s.stored[name] = true
	s.mu.Unlock()
	if err := s.send("FDSTORE=1\nFDNAME="+name+"\nFDPOLL=0", descriptor); err != nil {
		s.log.Warn("cannot keep a file descriptor for the next daemon", "name", name, "error", err)
	}
}

// Remove implements listen.Store.
func (s *Descriptors) Remove(name string) {
	s.mu.Lock()
	stored := s.stored[name]
	delete(s.stored, name)
	s.mu.Unlock()
	if !stored {
		return
	}
	if err := cmp.Or(s.send("FDSTOREREMOVE=1\nFDNAME="+name), s.waitForBarrier()); err != nil {
		s.log.Warn("cannot release a file descriptor", "name", name, "error", err)
	}
}

// Discard drops the previous process's descriptors that were not taken.
func (s *Descriptors) Discard() {
	s.mu.Lock()
	inherited := s.inherited
	s.inherited = map[string]int{}
	s.mu.Unlock()
	for name, descriptor := range inherited {
		unix.Close(descriptor)
		s.log.Info("closed an unused file descriptor of the previous daemon", "name", name)
		s.Remove(name)
	}
}

// waitForBarrier waits until the manager has read all messages. Only then does
// it close the descriptor that BARRIER=1 sends. A manager that does not know
// BARRIER closes it as an unused descriptor.
func (s *Descriptors) waitForBarrier() error {
	read, write, err := os.Pipe()
	if err != nil {
		return err
	}
	defer read.Close()
	err = s.send("BARRIER=1", int(write.Fd()))
	if err = errors.Join(err, write.Close()); err != nil {
		return err
	}
	if err := read.SetReadDeadline(time.Now().Add(storeTimeout)); err != nil {
		return err
	}
	_, err = read.Read(make([]byte, 1))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("service manager: no answer in %s", storeTimeout)
	}
	return nil // EOF: the manager has closed the descriptor
}

// send sends a message to the service manager, if there is one.
func (s *Descriptors) send(message string, descriptors ...int) error {
	if s.socket == "" {
		return nil
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("service manager: %w", err)
	}
	defer unix.Close(fd)
	timeout := unix.NsecToTimeval(storeTimeout.Nanoseconds())
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout); err != nil {
		return err
	}
	var rights []byte
	if len(descriptors) > 0 {
		rights = unix.UnixRights(descriptors...)
	}
	if err := unix.Sendmsg(fd, []byte(message), rights, &unix.SockaddrUnix{Name: s.socket}, 0); err != nil {
		return fmt.Errorf("service manager: %s: %w", s.socket, err)
	}
	return nil
}

// Notifier reports readiness and a status line to the service manager. Without a
// service manager it does nothing.
type Notifier struct {
	mu   sync.Mutex
	sent string
}

// Ready sends READY=1 with a status line, unless that was sent last.
func (n *Notifier) Ready(status string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.sent == status {
		return
	}
	n.sent = status
	// Ignore the error: the node works without a service manager.
	_, _ = sd.SdNotify(false, sd.SdNotifyReady+"\nSTATUS="+status)
}
