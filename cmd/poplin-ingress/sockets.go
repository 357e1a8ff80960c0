package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/internal/supervisor"
)

// sockets are the listeners of a proxy. systemd keeps them open during a restart, so new connections wait for the next
// process. They must only be closed: shutdown(2) would end them for systemd, too.
type sockets struct {
	http, https, peers net.Listener

	store *supervisor.Descriptors
	netns uint64
}

func (s *sockets) byPort() map[int]*net.Listener {
	return map[int]*net.Listener{ingress.HTTPPort: &s.http, ingress.HTTPSPort: &s.https, ingress.PeerPort: &s.peers}
}

// name returns the name of a socket in the store. A stored socket keeps its network namespace alive, so no other
// namespace can get the same inode.
func (s *sockets) name(port int) string { return fmt.Sprintf("tcp-%d-netns-%d", port, s.netns) }

// inheritSockets takes the previous process's sockets in this network namespace, and drops all others.
func inheritSockets(netns uint64, log *slog.Logger) (*sockets, error) {
	s := &sockets{store: supervisor.OpenDescriptors(log), netns: netns}
	defer s.store.Discard()

	for port, listener := range s.byPort() {
		descriptor, ok := s.store.Take(s.name(port))
		if !ok {
			continue
		}

		file := os.NewFile(uintptr(descriptor), s.name(port))
		inherited, err := net.FileListener(file)
		file.Close()
		if err != nil {
			s.store.Remove(s.name(port)) // the next process opens a new one
			return nil, fmt.Errorf("inherited socket of port %d: %w", port, err)
		}
		*listener = inherited
	}
	return s, nil
}

// listen opens the sockets that were not inherited, for IPv4 and IPv6.
func (s *sockets) listen() error {
	// Go would listen with Multipath TCP, whose further subflows do not pass a node's address translation.
	var config net.ListenConfig
	config.SetMultipathTCP(false)

	for port, listener := range s.byPort() {
		if *listener != nil {
			continue
		}

		opened, err := config.Listen(context.Background(), "tcp", fmt.Sprintf(":%d", port))
		if err != nil {
			return err
		}
		*listener = opened

		raw, err := opened.(*net.TCPListener).SyscallConn()
		if err != nil {
			return err
		}
		if err := raw.Control(func(descriptor uintptr) { s.store.Put(s.name(port), int(descriptor)) }); err != nil {
			return err
		}
	}
	return nil
}
