package dns

import (
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// Reply returns the reply to a query that a client sends to 10.96.0.10.
func Reply(s *Server, query *dns.Msg, client netip.Addr) *dns.Msg {
	return s.reply(query, request{client: client, server: netip.AddrFrom4([4]byte{10, 96, 0, 10})})
}

// SetLimits changes the limits of a server that does not run yet.
func SetLimits(s *Server, l discovery.Limits) {
	s.stats.Limits, s.connections.Total, s.connections.PerClient = l, l.Connections, l.ConnectionsPerClient
}

// SetProbeTimeout changes how long a server that does not run yet waits for the answer to a probe.
func SetProbeTimeout(s *Server, timeout time.Duration) { s.probeTimeout = timeout }

// AverageLatency is the running average of an upstream's latency.
var AverageLatency = averageLatency

// Trust marks looping upstreams as up.
func Trust(s *Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range s.upstreams {
		u.State = stateUp
	}
}

// Ignore makes the first socket of a server drop the queries of a client.
func Ignore(s *Server, client netip.Addr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return ignoreClients(s.listeners[0].udp, map[netip.Addr]time.Time{client: {}})
}
