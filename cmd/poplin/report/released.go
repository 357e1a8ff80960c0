package report

import (
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/monitor/firewall"
	"github.com/poplin-net/poplin/cmd/poplin/internal/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sync/syncstate"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Released names whose code is in internal packages, which the parts of the daemon import instead of this one.
type (
	// Snapshot is the state of the daemon between two rounds.
	Snapshot = rounds.Snapshot
	// RequiredPacket is a packet that this host must not drop.
	RequiredPacket = firewall.RequiredPacket
	// DroppingChain is a chain that drops required packets.
	DroppingChain = firewall.DroppingChain
)

// FirstLines shortens a joined error to its first ten lines, without skipped operations.
func FirstLines(err error) string { return rounds.FirstLines(err) }

// LocalPods returns the pods of this node that have an address, once a round has computed them.
func LocalPods(snap Snapshot) []api.Pod { return rounds.LocalPods(snap) }

// ServiceList returns the status of some services, without their frontends.
func ServiceList(all []*services.Service, balancers []services.LoadBalancerAddress) []api.Service {
	return rounds.ServiceList(all, balancers)
}

// RequiredPackets returns samples of the packets that this host must not drop.
func RequiredPackets(snap Snapshot) []RequiredPacket { return firewall.RequiredPackets(snap) }

// ChainName names the chain that has filtered a packet.
func ChainName(f ruleset.Filtered) string { return firewall.ChainName(f) }

// SyncDelivery returns what peers learn about `poplin sync`. agent may be nil.
func SyncDelivery(agent *syncstate.Status, now time.Time) record.Delivery {
	return syncstate.Delivery(agent, now)
}

// UnreadyService returns the problem of one service, if it has no endpoint that takes connections. hadEndpoints is asked
// only about a service without any endpoint.
func UnreadyService(s *services.Service, hadEndpoints func(schema.Name) bool) []view.Problem {
	snap := Snapshot{}
	snap.Result.Services = []*services.Service{s}
	if _, total := s.Counts(); total == 0 && hadEndpoints(s.Document.Meta.Name) {
		snap.LostEndpoints = []schema.Name{s.Document.Meta.Name}
	}
	return problems.SumUp(problems.WithSeverities(unreadyServices(snap)))
}
