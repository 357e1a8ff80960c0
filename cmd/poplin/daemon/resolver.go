package daemon

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/discovery/resolved"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// dnsPort is the port of the node's DNS server.
const dnsPort = 53

// resolver is the node's DNS: the zone, the server for it, and the client that
// makes systemd-resolved send the host's queries there. The loop's goroutine
// calls update.
type resolver struct {
	zone     *discovery.Zone
	server   *dns.Server
	resolved *resolved.Client
	rate     int // queries per second per client; 0 is unlimited
}

func newResolver(o Options, store listen.Store) *resolver {
	r := &resolver{zone: discovery.NewZone(), resolved: resolved.New(o.Log), rate: o.DNSRate}
	r.server = dns.New(r.zone, store, o.Log)
	return r
}

// Run implements component.run. It serves until ctx ends.
func (r *resolver) Run(ctx context.Context) error {
	var group errgroup.Group
	group.Go(func() error { return r.resolved.Run(ctx) })
	r.server.Run(ctx)
	return group.Wait()
}

// Prepare implements component.prepare.
func (r *resolver) Prepare(in planner.Inputs, result planner.Result) {
	r.configure(in.Revision.Config.Cluster, result)
}

// Finish implements component.finish.
func (r *resolver) Finish(snap report.Snapshot) { r.update(snap.Inputs, snap.Result) }

// upstreams returns the nameservers to which the server forwards.
func (r *resolver) upstreams() []netip.AddrPort {
	var out []netip.AddrPort
	for _, u := range r.server.Stats().Upstreams {
		out = append(out, u.Address)
	}
	return out
}

// Describe implements component.describe.
func (r *resolver) Describe(s *api.Status, snap report.Snapshot) {
	status, _ := r.status(snap.Inputs.Revision.Config.Cluster)
	s.DNS = &status
}

// Problems implements component.problems.
func (r *resolver) Problems(snap report.Snapshot) []view.Problem {
	status, out := r.status(snap.Inputs.Revision.Config.Cluster)
	for _, a := range status.Ignored {
		out = append(out, view.Problem{
			Code: "dns-client-ignored", Subject: "address " + a.String(),
			What: fmt.Sprintf("DNS queries of %s are ignored for up to %s: they arrived faster than the server could read them",
				monitor.DescribeClient(snap, a), dns.FloodPause),
			Remedy: "poplin run --dns-rate limits the queries of each client",
		}.WithSeverity())
	}
	return out
}

// configure refreshes the server's settings. It is called before a round, so that
// the server listens on a new address before pods use it.
func (r *resolver) configure(c *schema.Cluster, result planner.Result) {
	if c.DNS.Enabled {
		r.server.Configure(dnsSettings(c, result, r.rate))
	} else {
		r.server.Configure(dns.Settings{Rate: r.rate})
	}
}

// update refreshes the zone after a round. The first zone waits for gossip: without
// the pods of other nodes, answers would be wrong.
func (r *resolver) update(in planner.Inputs, result planner.Result) {
	c := in.Revision.Config.Cluster
	if !c.DNS.Enabled {
		r.resolved.SetLink(resolved.Link{})
		return
	}
	if !in.Gossip || in.Members.Joined || r.zone.Table() != nil {
		r.zone.Update(discovery.Input{Cluster: c, Services: result.Services, View: result.View, Underlay: result.Host.Underlay.Addresses})
	}

	var link resolved.Link
	if len(result.Subnets) > 0 && len(c.DNS.Addresses) > 0 {
		link = resolved.Link{Link: compile.ResolvedLink, Former: result.Subnets[0].Bridge, Servers: c.DNS.Addresses, Domain: c.DNS.Domain}
	}
	r.resolved.SetLink(link)
}

// dnsSettings returns the settings of the server. It listens on the addresses
// of the bridge, and answers pods, this host, and dns.allowFrom of the Cluster.
func dnsSettings(c *schema.Cluster, result planner.Result, rate int) dns.Settings {
	s := dns.Settings{Namespaces: map[netip.Addr]string{}, Upstreams: c.DNS.Upstreams, Rate: rate, Allowed: slices.Concat(result.View.PodRanges(c.PodCIDRs), c.DNS.AllowFrom)}
	for _, p := range result.View.Self.Pods {
		for _, a := range p.Addresses {
			if p.Engine != "" && p.Engine != schema.Docker { // the server asks Docker's source, which is ahead of rounds
				s.Namespaces[a] = p.Namespace
			}
		}
	}
	for _, a := range result.Host.Underlay.Addresses {
		s.Allowed = append(s.Allowed, netip.PrefixFrom(a, a.BitLen()))
	}
	if len(result.Subnets) == 0 {
		return s // there is no bridge with the addresses
	}
	addresses := slices.Concat(c.DNS.Addresses, result.View.Self.FormerDNS)
	for _, sub := range result.Subnets {
		addresses = append(addresses, sub.Gateways...)
	}
	for _, a := range addresses {
		s.Addresses = append(s.Addresses, netip.AddrPortFrom(a, dnsPort))
	}
	return s
}

// status returns the server's statistics and problems.
func (r *resolver) status(c *schema.Cluster) (api.DNS, []view.Problem) {
	if !c.DNS.Enabled {
		return api.DNS{}, nil
	}

	stats := r.server.Stats()
	problems := dnsProblems(c, stats)
	if err := r.resolved.Err(); err != nil {
		problems = append(problems, view.Problem{
			Code: "dns-resolved-failed", Subject: "host",
			What:   fmt.Sprintf("programs on the host cannot resolve names in %s through systemd-resolved: %v", c.DNS.Domain, err),
			Remedy: "check that D-Bus runs, and that no other program manages the link (resolvectl status " + compile.ResolvedLink + ")",
		}.WithSeverity())
	}

	return api.DNS{Enabled: true, Domain: c.DNS.Domain, Stats: stats}, problems
}

// dnsProblems returns the problems of listeners and upstreams. A host without
// any upstream is not a problem.
func dnsProblems(c *schema.Cluster, s dns.Stats) []view.Problem {
	var out []view.Problem
	for _, l := range s.Listeners {
		if what := l.Problem(); what != "" {
			out = append(out, view.Problem{
				Code: "dns-not-listening", Subject: "address " + l.Address.String(), What: what, Remedy: dnsListenerRemedy(l),
				Critical: l.Retries >= dnsListenRetries && isPodNameserver(c, l.Address.Addr()),
			}.WithSeverity())
		}
	}

	for _, u := range s.Upstreams {
		if what := u.Problem(); what != "" {
			remedy := "correct spec.dns.upstreams of the Cluster, or the resolv.conf of the node"
			if u.Address.Addr().IsLoopback() {
				remedy += "; check the resolver that runs on the node (for systemd-resolved: resolvectl status)"
			}

			out = append(out, view.Problem{
				Code: "dns-upstream-failed", Subject: "upstream " + u.Address.String(), What: what, Remedy: remedy,
			}.WithSeverity())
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

func dnsListenerRemedy(l dns.ListenerStats) string {
	if !strings.Contains(l.Error, syscall.EADDRINUSE.Error()) {
		return "check that the daemon has CAP_NET_BIND_SERVICE, and that the kernel supports the address family"
	}

	return fmt.Sprintf("stop the process that uses the port (ss -lnptu sport = :%d), or keep it off Poplin's links; "+
		"for dnsmasq, add the lines bind-dynamic and except-interface=poplin* to its configuration", l.Address.Port())
}
