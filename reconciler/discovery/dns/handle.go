package dns

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// Sizes of UDP messages in bytes.
const (
	maxUDPSize      = 4096 // that clients may request
	ednsPayloadSize = 1232 // that this server announces; small enough to avoid fragmentation
)

// acceptHeader ignores responses, because replying to them could cause a loop.
func (s *Server) acceptHeader(h dns.Header) dns.MsgAcceptAction {
	const response = 1 << 15
	if h.Bits&response != 0 {
		s.count(func(c *discovery.Stats) { c.Dropped++ })
		return dns.MsgIgnore
	}
	return dns.MsgAccept
}

// ServeDNS replies to a query.
func (s *Server) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	client := addressOf(w.RemoteAddr())
	_, tcp := w.RemoteAddr().(*net.TCPAddr)
	if reply := s.reply(query, request{client: client, server: addressOf(w.LocalAddr()), tcp: tcp}); reply != nil {
		if err := w.WriteMsg(reply); err != nil {
			s.logUnsent(client, err)
			w.Close() // closes a TCP connection whose client does not read
		}
	}
}

func addressOf(a net.Addr) netip.Addr {
	return a.(interface{ AddrPort() netip.AddrPort }).AddrPort().Addr().Unmap().WithZone("")
}

// isAllowed reports whether a client is allowed to send queries. This host always
// is: its source address is a loopback address, or equal to the server address.
func (s *Settings) isAllowed(client, server netip.Addr) bool {
	return client == server || client.IsLoopback() || slices.ContainsFunc(s.Allowed, func(p netip.Prefix) bool { return p.Contains(client) })
}

// request says how a query has arrived.
type request struct {
	client, server netip.Addr
	tcp            bool
	// willWait is called before the query waits for its sender or for upstreams. It may be nil.
	willWait func()
	// basis gets what the reply depends on. It may be nil.
	basis *basis
}

func (r request) beforeWaiting() {
	if r.willWait != nil {
		r.willWait()
	}
}

// reply returns the reply to a query, or nil if there is none.
func (s *Server) reply(query *dns.Msg, r request) *dns.Msg {
	if r.basis == nil {
		r.basis = new(basis)
	}

	opt, limit := query.IsEdns0(), dns.MinMsgSize
	switch {
	case r.tcp:
		limit = dns.MaxMsgSize
	case opt != nil:
		limit = min(max(int(opt.UDPSize()), dns.MinMsgSize), maxUDPSize)
	}
	m := failure(dns.RcodeRefused)
	settings, from := s.settings.Load(), s.awaitSender(r)
	if !from.allowed {
		s.count(func(c *discovery.Stats) { c.Refused++ })
	} else if !s.withinRate(r.client, settings.Rate) {
		s.count(func(c *discovery.Stats) { c.Limited++ })
		return nil
	} else {
		s.count(func(c *discovery.Stats) {
			for _, q := range query.Question {
				c.Queries[cmp.Or(dns.TypeToString[q.Qtype], "other")]++
			}
			if r.tcp {
				c.TCP++
			}
		})
		if m = failure(validate(query)); m.Rcode == dns.RcodeSuccess {
			m = s.resolve(query, from, r)
		}
	}
	counted := discovery.Outcome{Type: "other", Rcode: cmp.Or(dns.RcodeToString[m.Rcode], "other")}
	m.Id, m.Response, m.Opcode = query.Id, true, query.Opcode
	if len(query.Question) == 1 { // any number of them may not fit
		m.Question, counted.Type = query.Question, cmp.Or(dns.TypeToString[query.Question[0].Qtype], "other")
	}
	s.count(func(c *discovery.Stats) { c.Replies[counted]++ })
	r.basis.outcome = counted
	m.RecursionAvailable, m.RecursionDesired, m.CheckingDisabled = !settings.IsAuthoritative, query.RecursionDesired, query.CheckingDisabled
	if opt != nil {
		m.SetEdns0(ednsPayloadSize, opt.Do())
	}
	answers, authority := len(m.Answer), len(m.Ns)
	m.Truncate(limit)
	m.Truncated = len(m.Answer) < answers || len(m.Ns) < authority // additional records may be missing (RFC 2181 9)
	m.Compress = true
	return m
}

// failure returns a message without records.
func failure(rcode int) *dns.Msg { return &dns.Msg{MsgHdr: dns.MsgHdr{Rcode: rcode}} }

// validate returns the response code for a query that the server does not
// support, or NOERROR.
func validate(query *dns.Msg) int {
	opt := query.IsEdns0()
	switch {
	case query.Opcode != dns.OpcodeQuery:
		return dns.RcodeNotImplemented
	case len(query.Question) != 1:
		return dns.RcodeFormatError
	case opt != nil && opt.Version() != 0:
		return dns.RcodeBadVers
	}
	switch q := query.Question[0]; {
	case q.Qclass != dns.ClassINET, q.Qtype == dns.TypeAXFR, q.Qtype == dns.TypeIXFR:
		return dns.RcodeRefused
	case q.Qtype == dns.TypeNone, q.Qtype == dns.TypeOPT:
		return dns.RcodeFormatError
	case q.Qtype >= dns.TypeTKEY && q.Qtype < dns.TypeANY: // other meta types
		return dns.RcodeNotImplemented
	}
	return dns.RcodeSuccess
}
