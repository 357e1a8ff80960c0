package daemon

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/delivery/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// syncInterval is how often the status of `poplin sync` is read for the peers.
const syncInterval = time.Second

// syncAgent is the daemon's view of `poplin sync`, if that writes its directory.
type syncAgent struct {
	configDir string
	addresses reach.Addresses
}

// status returns nil if the documents come from elsewhere.
func (a *syncAgent) status() *syncstate.Status {
	dir := syncstate.Find(a.configDir)
	if dir == "" {
		return nil
	}

	s, err := syncstate.Read(dir)
	if err != nil {
		return &syncstate.Status{Source: "its source", Error: err.Error()}
	}
	return s
}

// protectedServers says for each HOST:PORT whether it is the source of the documents.
type protectedServers map[string]bool

func (p protectedServers) names() []string { return slices.Sorted(maps.Keys(p)) }

// maxEndpoints limits the servers that the unprivileged agent can make the daemon connect to.
const maxEndpoints = 4

// protected returns the source and the entries of all revisions, so that a push cannot disable its
// own check.
func (a *syncAgent) protected(revisions ...*schema.Config) protectedServers {
	out := protectedServers{}
	for _, c := range revisions {
		for _, server := range c.Cluster.Rollout.Protect {
			out[server] = false
		}
	}

	if s := a.status(); s != nil {
		for _, server := range s.Endpoints[:min(len(s.Endpoints), maxEndpoints)] {
			out[server] = true
		}
	}
	return out
}

// resolve returns the addresses of the protected servers.
func (a *syncAgent) resolve(revisions ...*schema.Config) []hostfit.Server {
	protected := a.protected(revisions...)
	addresses := a.addresses.Of(protected.names())

	var out []hostfit.Server
	for _, name := range protected.names() {
		for _, address := range addresses[name] {
			out = append(out, hostfit.Server{Name: name, Address: address, IsSource: protected[name]})
		}
	}
	return out
}

// syncRelay is the component that carries news between `poplin sync` and gossip.
type syncRelay struct {
	*process
	gossip *gossipAgent
	kick   func()
	wake   chan struct{}

	last   record.Delivery
	hinted map[string]string // the last revision of each peer
}

// Run implements component.
func (s *syncRelay) Run(ctx context.Context) error {
	tick := wake.NextTick(syncInterval)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.wake:
			s.hint()
		case <-tick:
			tick = wake.NextTick(syncInterval)
			s.watch()
		}
	}
}

// Prepare implements preparer.
func (s *syncRelay) Prepare(inputs, planner.Result) { wake.Signal(s.wake) }

// Problems implements component. Daemon.Status reports on the agent, also without documents.
func (*syncRelay) Problems(report.Snapshot) []view.Problem { return nil }

// watch starts a round if the peers are to learn something new about the agent.
func (s *syncRelay) watch() {
	now := report.SyncDelivery(s.sync.status(), time.Now())
	if now == s.last {
		return
	}

	if refused := now.Refused; refused.Revision != "" && refused != s.last.Refused {
		entry := history.Entry{Time: time.Now(), Revision: refused.Revision, Outcome: history.Refused, Reason: refused.Error}
		s.documents.AmendHistory(func(log history.Log) history.Log { return log.Add(entry) })
	}
	s.last = now
	s.kick()
}

// hint tells the agent once about each revision that a peer has and this node has not.
func (s *syncRelay) hint() {
	dir := syncstate.Find(s.o.ConfigDir)
	if dir == "" {
		return
	}

	told := []string{"", s.documents.State().Source.Tree.Label(), s.last.Refused.Revision}
	seen := map[string]string{}
	for _, p := range s.gossip.snapshot().Peers {
		newest := cmp.Or(p.Delivery.Refused.Revision, p.Delivery.Offered, p.Revision)
		seen[p.Name] = newest
		if p.State != view.Alive || s.hinted[p.Name] == newest || slices.Contains(told, newest) {
			continue
		}

		told = append(told, newest)
		if err := syncstate.Hint(dir, newest); err != nil { // it fetches by itself, later
			s.o.Log.Debug("cannot ask poplin sync for a fetch", "error", err)
		}
	}
	s.hinted = seen
}
