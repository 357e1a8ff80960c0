// Package lan runs the DNS server of the Cluster's spec.dns.lan, which tells the resolver of a LAN the addresses of load balancers.
//
// Its addresses are load-balancer addresses: reconciler/services selects the node that announces each, and reconciler/compile
// translates their queries to the server of the node that receives them. That server shares neither its zone nor its limits
// with the one for pods.
package lan

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/schema/lists"
)

// Server is the node's DNS server for the LAN. It listens only while the Cluster asks for it.
type Server struct {
	zone   *discovery.Zone
	server *dns.Server
	rate   int
}

// NewServer returns a server that answers each client rate times a second, or without a limit for 0. It starts nothing.
func NewServer(store listen.Store, rate int, log *slog.Logger) *Server {
	zone := discovery.NewLANZone()
	return &Server{zone: zone, server: dns.New(zone, store, log), rate: rate}
}

// Component returns the hooks of the server.
func (s *Server) Component() contract.Component {
	run := func(ctx context.Context) error {
		s.server.Run(ctx)
		return nil
	}
	return contract.Component{Run: run, Prepare: s.prepare, Problems: s.problems, Describe: s.describe}
}

// prepare loads the zone and listens, before the round leads queries here.
func (s *Server) prepare(in round.Inputs, result round.Result) {
	c := in.Revision.Config.Cluster
	if c.LANDNS.Zone == "" {
		s.server.Configure(dns.Settings{IsAuthoritative: true})
		return
	}
	s.zone.Update(discovery.Input{Cluster: c, Services: result.Services})

	settings := dns.Settings{
		IsAuthoritative: true, Rate: s.rate,
		Allowed: slices.Concat(c.LANDNS.AllowFrom, result.View.PodRanges(c.PodCIDRs), lists.Map(result.Host.Underlay.Addresses, single)),
	}
	for _, a := range c.LANDNS.Addresses {
		if listener, ok := compile.LANListener(result.Subnets, a); ok {
			settings.Addresses = append(settings.Addresses, listener)
		}
	}
	s.server.Configure(settings)
}

func (s *Server) describe(status *api.Status, snap round.Snapshot) {
	lan := snap.Inputs.Revision.Config.Cluster.LANDNS
	if lan.Zone == "" || status.DNS == nil {
		return
	}

	stats := s.server.Stats()
	out := &api.LANDNS{Zone: lan.Zone, Names: stats.Names, Rcodes: stats.Rcodes, Refused: stats.Refused}
	for _, b := range snap.Result.Outside.LoadBalancerAddresses {
		if b.IsDNS() {
			out.Announced = append(out.Announced, api.Announced{Address: b.Address, Node: b.Node})
		}
	}
	status.DNS.LAN = out
}

func (s *Server) problems(snap round.Snapshot) []record.Problem {
	var out []record.Problem
	for _, l := range s.server.Stats().Listeners {
		if l.Error != "" {
			out = append(out, record.Problem{
				Code: "dns-not-listening", Subject: "address " + l.Address.String(),
				What:   fmt.Sprintf("this node cannot answer for the zone %s: %s", snap.Inputs.Revision.Config.Cluster.LANDNS.Zone, l.Error),
				Remedy: fmt.Sprintf("stop the process that uses the port (ss -lnptu sport = :%d)", l.Address.Port()),
			})
		}
	}
	return out
}

// Unserved returns the server's addresses if other nodes should announce them, because this one gets no queries to its server.
func (s *Server) Unserved(snap round.Snapshot) []netip.Prefix {
	all := Addresses(snap.Inputs)
	if len(all) == 0 {
		return nil
	}

	isClosed := slices.ContainsFunc(s.server.Stats().Listeners, func(l discovery.ListenerStats) bool { return l.Error != "" })
	if isClosed || slices.ContainsFunc(snap.LastRound.Pending, func(op reconciler.Op) bool { return op.Group == compile.LANGroup }) {
		return all
	}
	return nil
}

// Addresses returns the server's addresses as of a round.
func Addresses(in round.Inputs) []netip.Prefix {
	if in.Revision == nil {
		return nil
	}
	return lists.Map(in.Revision.Config.Cluster.LANDNS.Addresses, single)
}

// Announcements returns the objects with which the host attracts queries. They must go when the daemon stops, because
// the kernel would go on answering ARP for a server that is gone.
func Announcements(snap round.Snapshot) []reconciler.Object {
	var out []reconciler.Object
	for _, p := range Addresses(snap.Inputs) {
		if g := snap.Result.State.Group(compile.LoadBalancerGroup(p.Addr())); g != nil {
			out = append(out, g.Objects...)
		}
	}
	return out
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
