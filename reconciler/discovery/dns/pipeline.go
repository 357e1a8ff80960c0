package dns

import (
	"net"
	"slices"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

// maxPipelined is how many queries of one TCP connection may wait for upstreams.
const maxPipelined = 64

// pipeline reads the queries of one TCP connection. The library handles them one at a
// time, so pipeline itself answers those that may wait for upstreams, concurrently.
type pipeline struct {
	dns.Reader
	server  *Server
	pending errgroup.Group
}

func (s *Server) newPipeline(r dns.Reader) dns.Reader {
	p := &pipeline{Reader: r, server: s}
	p.pending.SetLimit(maxPipelined)

	return p
}

// ReadTCP returns the next message that needs no upstream.
func (p *pipeline) ReadTCP(conn net.Conn, timeout time.Duration) ([]byte, error) {
	for {
		message, err := p.Reader.ReadTCP(conn, timeout)
		if err != nil {
			_ = p.pending.Wait() // a client may close its side before it has all replies
			return nil, err
		}

		query := new(dns.Msg)
		if query.Unpack(message) != nil || !p.mayWait(query) {
			return message, nil
		}

		p.pending.Go(func() error { return p.answer(conn, query) })
	}
}

// mayWait reports whether a message is a query for an alias or for a name outside of the zone.
func (p *pipeline) mayWait(query *dns.Msg) bool {
	table := p.server.zone.Table()
	if table == nil || query.Response || len(query.Question) != 1 {
		return false
	}

	m := table.Lookup(query.Question[0].Name, dns.TypeCNAME)

	return m == nil || hasAnswer(m, dns.TypeCNAME)
}

// answer sends the reply to a query. It is a single write, so replies do not interleave.
func (p *pipeline) answer(conn net.Conn, query *dns.Msg) error {
	reply := p.server.reply(query, request{client: addressOf(conn.RemoteAddr()), server: addressOf(conn.LocalAddr()), tcp: true})
	if reply == nil {
		return nil
	}

	err := (&dns.Conn{Conn: conn}).WriteMsg(reply)
	if err != nil {
		conn.Close() // the client does not read
	}

	return err
}

// hasAnswer reports whether the answer section has a record of a type.
func hasAnswer(m *dns.Msg, qtype uint16) bool {
	return slices.ContainsFunc(m.Answer, func(rr dns.RR) bool { return rr.Header().Rrtype == qtype })
}
