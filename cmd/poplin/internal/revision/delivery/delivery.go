// Package delivery is the daemon's side of how a commit reaches the host. The daemon only reads a directory.
// Package gitsync fetches into it in an unprivileged process, and package syncstate has the files by which the two talk.
package delivery

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// syncInterval is how often the status of `poplin sync` is read for the peers.
const syncInterval = time.Second

// Status returns the status of the `poplin sync` that writes a directory, or nil if the documents come from elsewhere.
func Status(configDir string) *syncstate.Status {
	dir := syncstate.Find(configDir)
	if dir == "" {
		return nil
	}

	s, err := syncstate.Read(dir)
	if err != nil {
		return &syncstate.Status{Source: "its source", Error: err.Error()}
	}
	return s
}

// Options configure a Relay.
type Options struct {
	ConfigDir string
	Documents *revision.Follower
	Members   func() peerlist.Snapshot
	// Kick requests a round, which publishes the status.
	Kick func()
	Log  *slog.Logger
}

// Relay carries news between `poplin sync` and gossip.
type Relay struct {
	o    Options
	wake chan struct{}

	last   record.Delivery
	hinted map[string]string // the last revision of each peer
}

// NewRelay returns a Relay. Run starts it.
func NewRelay(o Options) *Relay { return &Relay{o: o, wake: make(chan struct{}, 1)} }

// Run works until ctx ends.
func (s *Relay) Run(ctx context.Context) error {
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

// Wake is called in each round, which may be due to a new revision of a peer.
func (s *Relay) Wake() { wake.Signal(s.wake) }

// watch starts a round if the peers are to learn something new about the agent.
func (s *Relay) watch() {
	now := syncstate.Delivery(Status(s.o.ConfigDir), time.Now())
	if now == s.last {
		return
	}

	if refused := now.Refused; refused.Revision != "" && refused != s.last.Refused {
		entry := api.HistoryEntry{Time: time.Now(), Revision: refused.Revision, Outcome: api.OutcomeRefused, Reason: refused.Error}
		s.o.Documents.AmendHistory(func(log history.Log) history.Log { return log.Add(entry) })
	}
	s.last = now
	s.o.Kick()
}

// hint tells the agent once about each revision that a peer has and this node has not.
func (s *Relay) hint() {
	dir := syncstate.Find(s.o.ConfigDir)
	if dir == "" {
		return
	}

	told := []string{"", s.o.Documents.State().Source.Tree.Label(), s.last.Refused.Revision}
	seen := map[string]string{}
	for _, p := range s.o.Members().Peers {
		newest := cmp.Or(p.Delivery.Refused.Revision, p.Delivery.Offered, p.Revision)
		seen[p.Name] = newest
		if p.State != record.Alive || s.hinted[p.Name] == newest || slices.Contains(told, newest) {
			continue
		}

		told = append(told, newest)
		if err := syncstate.Hint(dir, newest); err != nil { // it fetches by itself, later
			s.o.Log.Debug("cannot ask poplin sync for a fetch", "error", err)
		}
	}
	s.hinted = seen
}
