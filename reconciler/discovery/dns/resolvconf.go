package dns

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// The addresses of systemd-resolved. Both send a query to the servers of the right link.
// Only the stub also answers from /etc/hosts. Old versions have no proxy.
var (
	resolvedStub  = netip.MustParseAddrPort("127.0.0.53:53")
	resolvedProxy = netip.MustParseAddrPort("127.0.0.54:53")
)

// proxyTimeout limits the wait for an answer that replaces a loopback address.
const proxyTimeout = time.Second

// upstreams returns the configured upstreams, or those of the host.
func (s *Settings) upstreams() ([]netip.AddrPort, error) {
	if len(s.Upstreams) > 0 {
		return slices.Clone(s.Upstreams), nil
	}

	list, err := nameservers(cmp.Or(s.ResolvConf, "/etc/resolv.conf"))
	if !slices.ContainsFunc(list, isResolved) {
		return list, err
	}

	// If this server is among the default servers of systemd-resolved, queries would loop.
	defaults, err := nameservers(cmp.Or(s.ResolvedConf, "/run/systemd/resolve/resolv.conf"))
	if s.ResolvedConf != "" || slices.ContainsFunc(defaults, s.listensOn) {
		return defaults, err
	}

	return list, nil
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

// adaptResolved corrects the answers of systemd-resolved that would mislead a pod.
func adaptResolved(ctx context.Context, query, answer *dns.Msg) *dns.Msg {
	q := query.Question[0]

	// It does not forward the lookup of a single label, and replies with an error. Clients
	// would take each unknown short name for a temporary failure.
	if !isAnswer(answer) && dns.CountLabel(q.Name) == 1 && (q.Qtype == dns.TypeA || q.Qtype == dns.TypeAAAA) {
		return failure(dns.RcodeNameError)
	}

	// /etc/hosts often has the host's own name as 127.0.1.1, where a pod would reach itself.
	if slices.ContainsFunc(answer.Answer, isLoopback) {
		ctx, cancel := context.WithTimeout(ctx, proxyTimeout)
		defer cancel()

		if other, err := exchange(ctx, resolvedProxy, query); err == nil && hasAnswer(other, q.Qtype) {
			return other
		}
	}

	return answer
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
