package monitor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/schema"
)

// DNSProblems returns the problems of listeners and upstreams. A host without
// any upstream is not a problem.
func DNSProblems(c *schema.Cluster, s discovery.Stats) []record.Problem {
	var out []record.Problem
	for _, l := range s.Listeners {
		if what := l.Problem(); what != "" {
			out = append(out, record.Problem{
				Code: "dns-not-listening", Subject: "address " + l.Address.String(), What: what, Remedy: dnsListenerRemedy(l),
				Critical: l.Retries >= dnsListenRetries && isPodNameserver(c, l.Address.Addr()),
			})
		}
	}

	for _, u := range s.Upstreams {
		if what := u.Problem(); what != "" {
			remedy := "correct spec.dns.upstreams of the Cluster, or the resolv.conf of the node"
			if u.Address.Addr().IsLoopback() {
				remedy += "; check the resolver that runs on the node (for systemd-resolved: resolvectl status)"
			}

			out = append(out, record.Problem{
				Code: "dns-upstream-failed", Subject: "upstream " + u.Address.String(), What: what, Remedy: remedy,
			})
		}
	}

	return out
}

// dnsListenRetries is how often listening fails again before that is critical. The sockets
// of a previous daemon may take a moment to close.
const dnsListenRetries = 2

// isPodNameserver reports whether pods send their queries to an address of the server. They
// use a gateway only if the cluster has no DNS address of its family.
func isPodNameserver(c *schema.Cluster, a netip.Addr) bool {
	isGateway := slices.ContainsFunc(c.PodCIDRs, func(p netip.Prefix) bool { return p.Contains(a) })
	return !isGateway || !slices.ContainsFunc(c.DNS.Addresses, func(o netip.Addr) bool { return o.Is4() == a.Is4() })
}

func dnsListenerRemedy(l discovery.ListenerStats) string {
	if !strings.Contains(l.Error, syscall.EADDRINUSE.Error()) {
		return "check that the daemon has CAP_NET_BIND_SERVICE, and that the kernel supports the address family"
	}

	return fmt.Sprintf("stop the process that uses the port (ss -lnptu sport = :%d), or keep it off Poplin's links; "+
		"for dnsmasq, add the lines bind-dynamic and except-interface=poplin* to its configuration", l.Address.Port())
}
