package dns

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// The addresses of systemd-resolved. Both send a query to the servers of the right link.
// Only the stub also uses LLMNR and mDNS. Old versions have no proxy.
var (
	resolvedStub  = netip.MustParseAddrPort("127.0.0.53:53")
	resolvedProxy = netip.MustParseAddrPort("127.0.0.54:53")
)

const (
	// resolvedConf lists the default servers of systemd-resolved.
	resolvedConf = "/run/systemd/resolve/resolv.conf"
	// directTimeout limits the wait for an answer that replaces a loopback address.
	directTimeout = time.Second
)

// Resolved has the settings of systemd-resolved.
type Resolved interface {
	// RequiresTLS reports whether the host demands DNS over TLS. With an error, it returns the last known setting.
	RequiresTLS() (bool, error)
}

// mayBypassResolved reports whether the default servers of systemd-resolved may get queries in clear text.
// They may not while its settings are unknown, as during its restart.
func (s *Settings) mayBypassResolved() bool {
	if s.Resolved == nil {
		return true
	}

	isRequired, err := s.Resolved.RequiresTLS()
	return err == nil && !isRequired
}

// upstreams returns the configured upstreams, or those of the host.
func (s *Settings) upstreams() ([]netip.AddrPort, error) {
	if len(s.Upstreams) > 0 {
		return slices.Clone(s.Upstreams), nil
	}

	// A host may link resolv.conf to the default servers, and still use TLS through NSS.
	path := cmp.Or(s.ResolvConf, "/etc/resolv.conf")
	if s.Resolved != nil && isSameFile(path, resolvedConf) {
		if isRequired, _ := s.Resolved.RequiresTLS(); isRequired {
			return []netip.AddrPort{resolvedStub}, nil
		}
	}

	list, err := nameservers(path)
	if !slices.ContainsFunc(list, isResolved) {
		return list, err
	}

	// If this server is among the default servers of systemd-resolved, queries would loop.
	defaults, err := nameservers(cmp.Or(s.ResolvedConf, resolvedConf))
	if s.ResolvedConf != "" || (slices.ContainsFunc(defaults, s.listensOn) && s.mayBypassResolved()) {
		return defaults, err
	}

	return list, nil
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a)
	second, _ := os.Stat(b)
	return os.SameFile(first, second) // false if one is missing
}

func (s *Settings) listensOn(a netip.AddrPort) bool { return slices.Contains(s.Addresses, a) }

// isResolved reports whether systemd-resolved listens on an address.
func isResolved(a netip.AddrPort) bool { return a == resolvedStub || a == resolvedProxy }

// nameservers returns the nameservers in a file in the format of resolv.conf(5).
func nameservers(path string) ([]netip.AddrPort, error) {
	config, err := dns.ClientConfigFromFile(path)
	if err != nil {
		return nil, err
	}

	var listed []netip.Addr
	for _, text := range config.Servers {
		if comment := strings.IndexAny(text, "#;"); comment >= 0 {
			text = text[:comment]
		}
		if a, err := netip.ParseAddr(text); err == nil {
			listed = append(listed, a)
		}
	}

	var out []netip.AddrPort
	for _, a := range discovery.Nameservers(listed) {
		out = append(out, netip.AddrPortFrom(a, 53))
	}

	return out, nil
}

// exchangeWithResolved is exchange for systemd-resolved, without the behaviour that suits only the host.
func (s *Settings) exchangeWithResolved(ctx context.Context, to netip.AddrPort, query *dns.Msg) (*dns.Msg, error) {
	q := query.Question[0]
	singleLabel := dns.CountLabel(q.Name) == 1 && (q.Qtype == dns.TypeA || q.Qtype == dns.TypeAAAA)

	// With LLMNR, the stub takes seconds to find that such a name does not exist.
	first := to
	if singleLabel || q.Qtype == dns.TypePTR {
		first = resolvedProxy
	}

	answer, err := exchange(ctx, first, query)
	if err != nil && first != to {
		answer, err = exchange(ctx, to, query)
	}

	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		// It turns its stub off if the port is taken, and still serves the host through NSS.
		return s.askDefaultServers(ctx, query)
	case err != nil:
		return nil, err
	case singleLabel && !isAnswer(answer), dns.IsSubDomain("local.", q.Name) && answer.Rcode == dns.RcodeRefused:
		// It does not forward these names. Clients would take the error for a temporary one.
		return failure(dns.RcodeNameError), nil
	case answer.Authoritative && slices.ContainsFunc(answer.Answer, isLoopback) && !dns.IsSubDomain("localhost.", q.Name):
		// /etc/hosts often has the host's own name as 127.0.1.1, where a container would reach itself.
		ctx, cancel := context.WithTimeout(ctx, directTimeout)
		defer cancel()

		if direct, err := s.askDefaultServers(ctx, query); err == nil && hasAnswer(direct, q.Qtype) {
			return direct, nil
		}
	}

	return answer, nil
}

// askDefaultServers returns the first answer of the default servers of systemd-resolved.
func (s *Settings) askDefaultServers(ctx context.Context, query *dns.Msg) (*dns.Msg, error) {
	if !s.mayBypassResolved() {
		return nil, errors.New("systemd-resolved does not answer, and its servers may require TLS")
	}

	servers, _ := nameservers(resolvedConf) // a missing file has none
	for _, server := range servers {
		ctx, cancel := context.WithTimeout(ctx, attemptInterval)
		answer, _ := exchange(ctx, server, query)
		cancel()

		if isAnswer(answer) {
			return answer, nil
		}
	}

	return nil, errors.New("no default server of systemd-resolved answers")
}

func isLoopback(rr dns.RR) bool {
	switch rr := rr.(type) {
	case *dns.A:
		return rr.A.IsLoopback()
	case *dns.AAAA:
		return rr.AAAA.IsLoopback()
	}

	return false
}
