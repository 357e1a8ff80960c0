package dns

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// exchange sends a query over UDP, and again over TCP if the answer is
// truncated. Against spoofed answers, each query has a random ID and its own
// socket, for which the kernel chooses a random port (RFC 5452).
func exchange(ctx context.Context, to netip.AddrPort, query *dns.Msg) (*dns.Msg, error) {
	answer, err := exchangeOver(ctx, "udp", to, query)
	if err == nil && answer.Truncated {
		answer, err = exchangeOver(ctx, "tcp", to, query)
	}
	return answer, err
}

// exchangeOver sends a query over UDP or TCP and returns the first matching reply.
func exchangeOver(ctx context.Context, network string, to netip.AddrPort, query *dns.Msg) (*dns.Msg, error) {
	var dialer net.Dialer
	socket, err := dialer.DialContext(ctx, network, to.String())
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	conn := dns.Conn{Conn: socket, UDPSize: maxUDPSize}
	if err := conn.WriteMsg(query); err != nil {
		return nil, err
	}
	for {
		answer, err := conn.ReadMsg()
		switch {
		case answer == nil && err != dns.ErrShortRead:
			return nil, err
		case answer != nil && (err == nil || answer.Truncated) && answers(answer, query):
			return answer, nil
		}
	}
}

// answers reports whether a message answers a query. Only errors may lack the
// question.
func answers(m, query *dns.Msg) bool {
	if !m.Response || m.Id != query.Id || m.Opcode != dns.OpcodeQuery {
		return false
	}
	if len(m.Question) == 0 {
		return m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeNameError
	}
	a, q := m.Question[0], query.Question[0]
	return len(m.Question) == 1 && a.Qtype == q.Qtype && a.Qclass == q.Qclass && strings.EqualFold(a.Name, q.Name)
}

// isAnswer reports whether a reply, which may be nil, is a result rather than an error.
func isAnswer(m *dns.Msg) bool {
	return m != nil && (m.Rcode == dns.RcodeSuccess || m.Rcode == dns.RcodeNameError)
}
