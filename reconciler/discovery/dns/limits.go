package dns

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// withinRate counts a query and reports whether the client is within the limit of
// rate queries per second. A rate of 0 means unlimited.
func (s *Server) withinRate(client netip.Addr, rate int) bool {
	if rate == 0 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now().Unix(); now != s.currentSecond {
		s.currentSecond, s.perSecond = now, map[netip.Addr]int{}
	}
	s.perSecond[client]++
	return s.perSecond[client] <= rate
}

// startWaiting reports whether another query may wait for upstreams. One client
// may use up to a quarter of the limit.
func (s *Server) startWaiting(client netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit := s.stats.Limits.InFlight; s.stats.InFlight >= limit || s.waiting[client] >= limit/4 {
		s.stats.Busy++
		return false
	}
	s.stats.InFlight++
	s.waiting[client]++
	return true
}

func (s *Server) stopWaiting(client netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.InFlight--
	if s.waiting[client]--; s.waiting[client] == 0 {
		delete(s.waiting, client)
	}
}

// allowedListener accepts TCP connections of allowed clients.
type allowedListener struct {
	net.Listener
	server *Server
}

func (l allowedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				time.Sleep(10 * time.Millisecond) // too many open files: wait until some are closed
			}
			return nil, err
		}
		if from, _ := l.server.identify(addressOf(c.RemoteAddr()), addressOf(c.LocalAddr())); from.allowed {
			return c, nil
		}
		l.server.count(func(c *discovery.Stats) { c.Refused++ })
		c.Close()
	}
}
