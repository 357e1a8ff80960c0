package dns

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// count updates counters while holding the lock.
func (s *Server) count(change func(*discovery.Stats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.stats)
}

// Stats returns the current state.
func (s *Server) Stats() discovery.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.stats
	out.Ignored = slices.SortedFunc(maps.Keys(s.flooding), netip.Addr.Compare)
	out.Queries, out.Rcodes, out.Replies = maps.Clone(out.Queries), map[string]uint64{}, maps.Clone(out.Replies)
	for r, n := range out.Replies {
		out.Rcodes[r.Rcode] += n
	}
	if table := s.zone.Table(); table != nil {
		out.Ready, out.Names = true, table.Names()
	}
	out.Connections, out.Cache, out.Limits.Rate = s.connections.Len(), s.cache.CacheStats, s.settings.Load().Rate
	out.Limits.Connections, out.Limits.ConnectionsPerClient = s.connections.Total, s.connections.PerClient
	out.Listeners, out.Upstreams = []discovery.ListenerStats{}, []discovery.UpstreamStats{}
	problems := []string{s.upstreamProblem}
	for _, l := range s.listeners {
		out.Listeners, problems = append(out.Listeners, l.ListenerStats), append(problems, l.Problem())
	}
	for _, u := range s.upstreams {
		out.Upstreams, problems = append(out.Upstreams, u.UpstreamStats), append(problems, u.Problem())
	}
	out.Problems = slices.DeleteFunc(problems, func(p string) bool { return p == "" })
	return out
}
