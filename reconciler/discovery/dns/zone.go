package dns

import (
	"slices"
	"weak"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// maxAliases is the maximum length of a chain of aliases in the zone.
const maxAliases = 8

// resolve answers a valid query from the zone, or from upstreams. It follows
// aliases in the zone (type ExternalName).
func (s *Server) resolve(query *dns.Msg, from sender, r request) *dns.Msg {
	q := query.Question[0]
	if q.Qtype == dns.TypeHINFO && s.detectLoop(q.Name) {
		return failure(dns.RcodeServerFailure)
	}
	table := s.zone.Table()
	if table == nil {
		return failure(dns.RcodeServerFailure)
	}
	*r.basis = basis{isRepeatable: !from.unknown && q.Qtype != dns.TypeHINFO, table: weak.Make(table), namespace: from.namespace}

	var aliases []dns.RR
	if from.unknown && dns.CountLabel(q.Name) == 1 { // upstreams would deny a name that may exist
		return failure(dns.RcodeServerFailure)
	}
	if from.namespace != "" || from.unknown { // SERVICE.NAMESPACE means the same for all containers
		if full := table.Search(q.Name, from.namespace); full != "" {
			if s.senders.isLocalName(r.client, q.Name) {
				r.basis.isRepeatable = false
				return failure(dns.RcodeNameError) // without an SOA record, so that no client caches it
			}

			r.basis.shortName = q.Name
			aliases = []dns.RR{discovery.Alias(q.Name, full)}
			q.Name = full
		}
	}
	for range maxAliases {
		m := table.Lookup(q.Name, q.Qtype)
		if m == nil {
			return s.resolveOutside(query, newQuestion(q.Name, query), r, aliases)
		}
		if aliases == nil {
			s.count(func(c *discovery.Stats) { c.Zone++ })
			r.basis.isFromZone = true
		}
		if n := len(m.Answer); n > 1 && (q.Qtype == dns.TypeA || q.Qtype == dns.TypeAAAA) {
			// Clients that use the first address are spread over all of them.
			first := int(s.rotation.Add(1) % uint32(n))
			m.Answer = slices.Concat(m.Answer[first:], m.Answer[:first])
			r.basis.isRepeatable = false
		}
		m.Answer = append(aliases, m.Answer...)
		if len(m.Answer) == len(aliases) || !query.RecursionDesired || q.Qtype == dns.TypeCNAME {
			return m
		}
		alias, ok := m.Answer[len(aliases)].(*dns.CNAME)
		if !ok {
			return m
		}
		aliases, q.Name = m.Answer, alias.Target
	}
	return failure(dns.RcodeServerFailure) // a loop
}

// resolveOutside answers a query for a name outside of the zone. The answer
// starts with the aliases that led to the name.
func (s *Server) resolveOutside(query *dns.Msg, q question, r request, aliases []dns.RR) *dns.Msg {
	switch {
	case !query.RecursionDesired, s.settings.Load().IsAuthoritative:
		return failure(dns.RcodeRefused)
	case q.qtype == dns.TypeANY: // RFC 8482
		return &dns.Msg{Answer: []dns.RR{discovery.AnyRecord(query.Question[0].Name)}}
	}
	m := s.forward(q, r)
	if aliases != nil && m.Rcode != dns.RcodeServerFailure {
		m.Answer, m.Authoritative, m.AuthenticatedData = append(aliases, m.Answer...), true, false
	}
	return m
}
