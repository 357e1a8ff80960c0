package dns

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	idleTimeout  = 10 * time.Second // of a TCP connection without a query (RFC 7766 6.2.3)
	writeTimeout = 4 * time.Second  // of a TCP connection whose client does not read
)

// listener is an address that the server listens on, or failed to listen on.
type listener struct {
	discovery.ListenerStats
	udp       net.PacketConn
	tcp       net.Listener
	inherited bool // udp is the socket of the previous server
	// packets counts the packets over UDP by client, while the socket's queue is full.
	packets map[netip.Addr]int
	dropped uint32 // by the kernel, until the last look
}

// listen opens and closes sockets so that the server listens on exactly the
// addresses of the settings while it runs. It retries addresses that failed before.
func (s *Server) listen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.running {
		return
	}
	addresses, before := s.settings.Load().Addresses, s.listeners
	s.listeners = nil
	for _, l := range before {
		if l.Error == "" && slices.Contains(addresses, l.Address) {
			s.listeners = append(s.listeners, l)
		} else if l.udp != nil {
			s.store.Remove(storedName(l.Address))
			l.udp.Close()
			l.tcp.Close()
		}
	}
	for _, a := range addresses {
		same := func(l *listener) bool { return l.Address == a }
		if slices.ContainsFunc(s.listeners, same) {
			continue
		}
		l := s.openListener(a)
		s.listeners = append(s.listeners, l)
		if l.Error == "" {
			s.log.Info("listening for DNS", "address", a)
			s.serve(l, l.udp, s.serveUDP)
			s.serve(l, l.tcp, s.serveTCP)
		} else if i := slices.IndexFunc(before, same); i < 0 || before[i].Error == "" {
			s.log.Warn("cannot listen for DNS", "address", a, "error", l.Error)
		} else {
			l.Retries = before[i].Retries + 1
		}
	}
}

// serve starts a server on a socket of a listener. When Run ends, the server replies
// to the queries that it has read, and then closes the socket.
//
// Queries wait in the socket until Run has read the upstreams. Without upstreams, a name outside
// of the cluster would get SERVFAIL. In an inherited socket, they also wait for the zone.
func (s *Server) serve(l *listener, socket io.Closer, run func(context.Context, *listener) error) {
	s.group.Go(func() {
		defer socket.Close()
		if !wake.Wait(s.ctx, s.upstreamsKnown) || l.inherited && !wake.Wait(s.ctx, s.zone.Loaded()) {
			return // the queries wait for the next server
		}
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		if err := run(ctx, l); err != nil && !errors.Is(err, net.ErrClosed) {
			s.log.Error("DNS socket failed", "address", l.Address, "error", err)
			s.mu.Lock()
			defer s.mu.Unlock()
			l.Error = err.Error() // listen opens it again
		}
	})
}

// serveTCP answers queries until ctx ends or the socket fails.
func (s *Server) serveTCP(ctx context.Context, l *listener) error {
	server := &dns.Server{
		Listener: s.connections.Listener(allowedListener{l.tcp, s}), DecorateReader: s.newPipeline,
		ReadTimeout: idleTimeout, IdleTimeout: func() time.Duration { return idleTimeout }, MaxTCPQueries: -1,
		Handler: s, MsgAcceptFunc: s.acceptHeader,
		MsgInvalidFunc: func([]byte, error) { s.count(func(c *discovery.Stats) { c.Dropped++ }) },
	}
	server.NotifyStartedFunc = func() { context.AfterFunc(ctx, func() { _ = server.Shutdown() }) }

	return server.ActivateAndServe()
}

// openListener opens the sockets of an address.
func (s *Server) openListener(a netip.AddrPort) *listener {
	l := &listener{ListenerStats: discovery.ListenerStats{Address: a}}
	if a.Addr().IsUnspecified() {
		l.Error = "the unspecified address is not supported"
		return l
	}
	config := net.ListenConfig{Control: setSocketOptions}
	var err error
	if l.tcp, err = config.Listen(context.Background(), "tcp", a.String()); err == nil {
		if l.udp, l.inherited, err = s.openUDP(config, a); err != nil {
			l.tcp.Close()
		}
	}
	if err != nil {
		l.Error = err.Error()
	}
	return l
}

// storedName returns the name of a UDP socket in the store.
func storedName(a netip.AddrPort) string { return "dns-" + strings.ReplaceAll(a.String(), ":", "-") }

// openUDP takes the previous server's socket from the store, or opens and stores a new one.
func (s *Server) openUDP(config net.ListenConfig, a netip.AddrPort) (conn net.PacketConn, inherited bool, err error) {
	name := storedName(a)
	if descriptor, ok := s.store.Take(name); ok {
		file := os.NewFile(uintptr(descriptor), name)
		conn, err = net.FilePacketConn(file)
		file.Close()
		if err == nil {
			_ = ignoreClients(conn, nil) // fails only if the previous server could ignore none either
			return conn, true, nil
		}
	}
	s.store.Remove(name) // the old socket would occupy the port
	if conn, err = config.ListenPacket(context.Background(), "udp", a.String()); err != nil {
		return nil, false, err
	}
	raw, _ := conn.(*net.UDPConn).SyscallConn() // fails for nil only
	return conn, false, raw.Control(func(descriptor uintptr) { s.store.Put(name, int(descriptor)) })
}

// setSocketOptions allows a socket to bind to an address that does not exist
// yet. UDP sockets ignore the path MTU, so that forged ICMP errors cannot make
// the server send fragments. Connections inherit the timeout of TCP sockets.
func setSocketOptions(network, _ string, c syscall.RawConn) error {
	level, freebind, discover, omit := unix.IPPROTO_IP, unix.IP_FREEBIND, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_OMIT
	if strings.HasSuffix(network, "6") {
		level, freebind, discover, omit = unix.IPPROTO_IPV6, unix.IPV6_FREEBIND, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_OMIT
	}
	var err error
	controlErr := c.Control(func(fd uintptr) {
		err = os.NewSyscallError("setsockopt IP_FREEBIND", unix.SetsockoptInt(int(fd), level, freebind, 1))
		if err == nil && strings.HasPrefix(network, "udp") {
			// This needs a privilege. The kernel doubles the number (socket(7)).
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, queueSize/2)
			err = os.NewSyscallError("setsockopt IP_MTU_DISCOVER", unix.SetsockoptInt(int(fd), level, discover, omit))
		} else if err == nil {
			err = os.NewSyscallError("setsockopt TCP_USER_TIMEOUT", unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(writeTimeout.Milliseconds())))
		}
	})
	return errors.Join(controlErr, err)
}
