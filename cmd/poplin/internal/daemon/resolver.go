package daemon

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/discovery/resolved"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/schema"
)

// dnsPort is the port of the node's DNS server.
const dnsPort = 53

// gossipGrace is how long the first zone waits for gossip, which usually needs a tenth of that.
const gossipGrace = time.Second

// resolver is the node's DNS: the zone, the server for it, and the client that
// makes systemd-resolved send the host's queries there. The loop's goroutine
// calls update.
type resolver struct {
	zone     *discovery.Zone
	server   *dns.Server
	resolved *resolved.Client
	rate     int // queries per second per client; 0 is unlimited
	kick     func()
	zoneDue  time.Time // when the first zone no longer waits for gossip
}

func newResolver(o Options, store listen.Store) *resolver {
	r := &resolver{zone: discovery.NewZone(), resolved: resolved.New(o.Log), rate: o.DNSRate, kick: func() {}}
	r.server = dns.New(r.zone, store, o.Log)
	return r
}

// Run implements contract.Component.Run. It serves until ctx ends.
func (r *resolver) Run(ctx context.Context) error {
	var group errgroup.Group
	group.Go(func() error { return r.resolved.Run(ctx) })
	r.server.Run(ctx)
	return group.Wait()
}

// Prepare implements contract.Component.Prepare.
func (r *resolver) Prepare(in round.Inputs, result round.Result) {
	r.configure(in.Revision.Config.Cluster, result)
}

// Finish implements contract.Component.Finish.
func (r *resolver) Finish(snap round.Snapshot) { r.update(snap.Inputs, snap.Result) }

// upstreams returns the nameservers to which the server forwards.
func (r *resolver) upstreams() []netip.AddrPort {
	var out []netip.AddrPort
	for _, u := range r.server.Stats().Upstreams {
		out = append(out, u.Address)
	}
	return out
}

// Describe implements contract.Component.Describe.
func (r *resolver) Describe(s *api.Status, snap round.Snapshot) {
	status, _ := r.status(snap.Inputs.Revision.Config.Cluster)
	s.DNS = &status
}

// Problems implements contract.Component.Problems.
func (r *resolver) Problems(snap round.Snapshot) []record.Problem {
	status, out := r.status(snap.Inputs.Revision.Config.Cluster)
	for _, a := range status.Ignored {
		out = append(out, record.Problem{
			Code: "dns-client-ignored", Subject: "address " + a.String(),
			What: fmt.Sprintf("DNS queries of %s are ignored for up to %s: they arrived faster than the server could read them",
				monitor.DescribeClient(snap, a), dns.FloodPause),
			Remedy: "poplin run --dns-rate limits the queries of each client",
		})
	}
	return out
}

// configure refreshes the server's settings. It is called before a round, so that
// the server listens on a new address before pods use it.
func (r *resolver) configure(c *schema.Cluster, result round.Result) {
	if c.DNS.Enabled {
		settings := dnsSettings(c, result, r.rate)
		settings.Resolved = r.resolved
		r.server.Configure(settings)
	} else {
		r.server.Configure(dns.Settings{Rate: r.rate})
	}
}

// update refreshes the zone after a round. The first zone waits a moment for gossip, because the
// saved pods of other nodes may be outdated.
func (r *resolver) update(in round.Inputs, result round.Result) {
	c := in.Revision.Config.Cluster
	if !c.DNS.Enabled {
		r.resolved.SetLink(resolved.Link{})
		return
	}
	if r.zoneDue.IsZero() {
		r.zoneDue = time.Now().Add(gossipGrace)
		time.AfterFunc(gossipGrace, r.kick)
	}
	if !in.Gossip || in.Members.Joined || r.zone.Table() != nil || !time.Now().Before(r.zoneDue) {
		r.load(in, result)
	}

	// The link exists only with systemd-resolved. Each lookup of a missing link makes the kernel start modprobe.
	var link resolved.Link
	if result.Host.Resolved && len(result.Subnets) > 0 && len(c.DNS.Addresses) > 0 {
		link = resolved.Link{Link: compile.ResolvedLink, Servers: c.DNS.Addresses, Domain: c.DNS.Domain}
	}
	r.resolved.SetLink(link)
}

func (r *resolver) load(in round.Inputs, result round.Result) {
	r.zone.Update(discovery.Input{
		Cluster: in.Revision.Config.Cluster, Services: result.Services, View: result.View, Underlay: result.Host.Underlay.Addresses,
		Partial: in.Gossip && !in.Members.Joined,
	})
}

// serveSavedNames starts DNS from the state directory while no round can, because the host lacks its
// underlay address. Pods from before the daemon's start still reach the server, and each other.
func (n *node) serveSavedNames(ctx context.Context, r runner.Allowed, observed reconciler.State) error {
	members, err := membership.ReadState(n.o.StateDir, membershipSettings(r, n.o.Node))
	if err != nil || !r.Config.Cluster.DNS.Enabled {
		return err
	}

	g := gatherer{saved: n.saved, machine: isolatedHost{n.o.Node, n.engines}, cluster: savedCluster{n.o.StateDir, members, n.parts}}
	read, err := g.read(ctx, r, observed)
	if err != nil {
		return err
	}

	in := read.complete(new(containers.Pods)).Inputs
	result := round.Compute(in, compile.New())
	n.resolver.Prepare(in, result)
	n.resolver.load(in, result)
	return nil
}

// isolatedHost is this host without an underlay. The desired state for it must not be applied.
type isolatedHost struct {
	node    string
	engines *containers.Engines
}

func (h isolatedHost) addHost(_ context.Context, in *inputs) error {
	in.Host = compile.Host{Node: h.node, Underlay: compile.Underlay{MTU: 1500}} // with less, pods might lose IPv6
	in.namespaces = h.engines.AddTo(&in.Inputs)
	return nil
}

// dnsSettings returns the settings of the server. It listens on the addresses
// of the bridge, and answers pods, this host, and dns.allowFrom of the Cluster.
func dnsSettings(c *schema.Cluster, result round.Result, rate int) dns.Settings {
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
func (r *resolver) status(c *schema.Cluster) (api.DNS, []record.Problem) {
	if !c.DNS.Enabled {
		return api.DNS{}, nil
	}

	stats := r.server.Stats()
	problems := monitor.DNSProblems(c, stats)
	if err := r.resolved.Err(); err != nil {
		problems = append(problems, record.Problem{
			Code: "dns-resolved-failed", Subject: "host",
			What:   fmt.Sprintf("programs on the host cannot resolve names in %s through systemd-resolved: %v", c.DNS.Domain, err),
			Remedy: "check that D-Bus runs, and that no other program manages the link (resolvectl status " + compile.ResolvedLink + ")",
		})
	}

	return api.DNS{Enabled: true, Domain: c.DNS.Domain, Stats: stats}, problems
}
