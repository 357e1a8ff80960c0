package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// Options configure an Agent.
type Options struct {
	gossip.Config
	StateDir string // must exist
	// Bootstrap says that this is the first node of the cluster: it may claim a
	// subnet without having met a peer. It is ignored once it has known one.
	Bootstrap bool
	// Join are addresses to join through, in addition to those of the roster.
	Join []netip.AddrPort
	// BuildTime is when this binary was built. While the clock is before it, the
	// clock is wrong, and the node claims no subnet.
	BuildTime time.Time
	// MachineIDFile is the path of the machine-id; "": /etc/machine-id.
	MachineIDFile string
	// Changed is called when the snapshot has changed; see SameSnapshot. It must
	// not block; nil: nothing is called.
	Changed func()
	// Answer answers the questions of peers; nil: they get no answer.
	Answer Answerer
	Timing Timing           // zero fields get their defaults
	Now    func() time.Time // nil: time.Now
}

// Timing holds the intervals of an agent.
type Timing struct {
	Confirm    time.Duration // how long a claim is proposed at least; 2 s
	Quiet      time.Duration // how long nothing must change before a claim is proposed; two gossip rounds
	QuietLimit time.Duration // how long a proposal is delayed by changes at most; 5 s
	GiveUp     time.Duration // how long a starting node waits for its peers; 10 s
	Rejoin     time.Duration // between attempts to reach an absent node; 2 s
	StopGrace  time.Duration // how long a stopping peer counts as alive; 60 s
	// TCPOnly is how long a peer answers no probe over UDP before it counts as
	// reachable over TCP only. Each member adds a fifth of it, or up to half in a WAN; 10 s.
	TCPOnly time.Duration
}

func (t Timing) withDefaults(profile string) Timing {
	quiet := 400 * time.Millisecond
	if profile == gossip.ProfileWAN {
		quiet = time.Second
	}
	return Timing{
		Confirm: cmp.Or(t.Confirm, 2*time.Second), Quiet: cmp.Or(t.Quiet, quiet), QuietLimit: cmp.Or(t.QuietLimit, 5*time.Second),
		GiveUp: cmp.Or(t.GiveUp, 10*time.Second), Rejoin: cmp.Or(t.Rejoin, 2*time.Second),
		StopGrace: cmp.Or(t.StopGrace, time.Minute), TCPOnly: cmp.Or(t.TCPOnly, 10*time.Second),
	}
}

// Agent makes this node a member of its cluster.
type Agent struct {
	core     *core // used only by Run, once that is called
	network  *gossip.Network
	inbox    *gossip.Inbox
	running  atomic.Bool
	snapshot atomic.Pointer[peerlist.Snapshot]
	restored *record.Info     // a pointer keeps Agent comparable
	versions *[]recordVersion // of the peers of the snapshot; a pointer for the same reason
	due      time.Time        // when the core must settle again if nothing happens
	collects time.Time        // until when news waits, unless it is urgent

	overloadLogged time.Time
}

// Open reads the state directory and starts a new generation there. If the directory cannot be
// written, the agent keeps the claims that it has, and makes no new ones. It does nothing before Run.
func Open(o Options) (*Agent, error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Changed == nil {
		o.Changed = func() {}
	}
	o.MachineIDFile = cmp.Or(o.MachineIDFile, "/etc/machine-id")
	if !ledger.ValidName(o.Node) {
		return nil, fmt.Errorf("node name %q: letters, digits, dots and dashes are allowed", o.Node)
	}
	o.Timing = o.Timing.withDefaults(o.Profile)
	c, err := openCore(o)
	if err != nil {
		return nil, fmt.Errorf("gossip state: %w", err)
	}
	a := &Agent{core: c, inbox: gossip.NewInbox(), restored: new(c.self.announcement.Info)}
	a.network = gossip.NewNetwork(o.Config, record.Metadata{ID: c.self.ID, Birth: c.self.Birth, Boot: c.self.boot}.Encode(), o.Timing.Rejoin, a.inbox)
	c.outbox.sender, c.dropped.count = a.network, a.inbox.Count
	a.update()
	return a, nil
}

// Restored returns what this node had published before Open, as far as it was saved.
func (a *Agent) Restored() record.Info { return *a.restored }

// openCore reads the state directory. If that belongs to another machine or
// node, or is empty, this node gets a new ID.
func openCore(o Options) (*core, error) {
	f, err := openFiles(o.StateDir)
	if err != nil {
		return nil, err
	}
	machine := hashMachineID(o.MachineIDFile)
	sameMachine := f.identity.Machine == machine || machine == "" || f.identity.Machine == ""
	if f.identity.ID == "" || f.identity.Node != o.Node || !sameMachine {
		if f.identity.ID != "" {
			o.Log.Warn("the state directory is from another machine or node: created a new node ID and dropped the claims",
				"was", f.identity.Node, "node", o.Node, "same-machine", sameMachine)
		}
		f.identity = identity{ID: randomHex(ledger.IDLength / 2), Node: o.Node, Machine: machine}
		f.claims = claimsFile{}
	}
	f.removeFuture(o.Now())
	c := newCore(o, f)
	c.self.boot = randomHex(4)
	if c.self.Birth == 0 {
		c.self.Birth = c.claims.clock.Next(o.Now())
		c.self.claimer.Birth = c.self.Birth
	}
	c.publisher.nextGeneration(c.self.Generation)
	return c, nil
}

// ReadState returns the snapshot of a stopped daemon: its own claims, and its
// peers as it last knew them.
func ReadState(dir string, s Settings) (peerlist.Snapshot, error) {
	f, err := readFiles(dir)
	if err != nil {
		return peerlist.Snapshot{}, fmt.Errorf("gossip state: %w", err)
	}
	c := newCore(Options{StateDir: dir, Now: time.Now}, f)
	s.FormerCIDRs = c.claims.formerCIDRs(s.Policy)
	c.settings, c.peers.roster.known = s, true
	if s.NodeKeys && s.PinnedOnly {
		*c.claims.ledger = *ledger.New()
		c.self.claimer.Claims = nil
	}
	return c.snapshot(), nil
}

// Run takes part in gossip until the context ends. It is called once.
func (a *Agent) Run(ctx context.Context) error {
	if !a.running.CompareAndSwap(false, true) {
		return errors.New("gossip: run twice")
	}
	wait := a.round() // apply the settings before any node is admitted
	var wg sync.WaitGroup
	networkCtx, stop := context.WithCancel(context.Background())
	wg.Go(func() { a.network.Run(networkCtx) })
	if answer := a.core.opts.Answer; answer != nil {
		wg.Go(func() { a.answerQuestions(ctx, a.core.questions.received, answer) })
	}
	defer wg.Wait()
	defer stop()
	for a.sleep(ctx, wait) {
		wait = a.round()
	}
	a.core.stop()
	a.network.Flush(stopTimeout)
	return nil
}

const (
	// minRound is the shortest pause between two rounds. A round costs the same for
	// one message as for a hundred.
	minRound = 20 * time.Millisecond
	// maxRound limits how much an overloaded node adds to that pause. Each round may cause one of the daemon.
	maxRound = time.Second
	// overloadLogPause is the shortest time between two log lines about that.
	overloadLogPause = time.Minute
	// stopTimeout is how long a stopping daemon takes at most to tell its peers.
	stopTimeout = time.Second
	// releaseTimeout is how long Release waits. The answer takes long only if the
	// disk hangs.
	releaseTimeout = 5 * time.Second
)

// sleep waits for events, at most for limit. It returns false once the context
// has ended.
func (a *Agent) sleep(ctx context.Context, limit time.Duration) bool {
	pause := minRound + min(lag.Allowance()/2, maxRound)
	due := time.Now().Add(pause)
	if wake.Wait(ctx, time.After(pause)) {
		lag.Observe(time.Since(due))
	}
	a.logOverload()

	select {
	case <-ctx.Done():
	case <-a.inbox.Ready():
	case <-time.After(limit):
	}
	return ctx.Err() == nil
}

// logOverload tells the operator now and then that the node waits notably longer for its peers.
func (a *Agent) logOverload() {
	if allowance := lag.Allowance(); allowance >= time.Second && time.Since(a.overloadLogged) >= overloadLogPause {
		a.overloadLogged = time.Now()
		a.core.opts.Log.Info("daemon overloaded: it waits longer for its peers", "by", allowance.Round(100*time.Millisecond))
	}
}

// round handles all events and returns how long to wait for more.
func (a *Agent) round() time.Duration {
	events, before := a.inbox.Take(), a.core.pace.duplicates
	for _, event := range events {
		a.core.handle(event)
	}

	// Gossip repeats deltas, most checksums are equal, and the rest of a round visits every peer.
	onlyDuplicates := len(events) > 0 && a.core.pace.duplicates-before == len(events)
	if wait := time.Until(a.due); onlyDuplicates && wait > 0 {
		return wait
	}

	if wait := time.Until(a.collects); wait > 0 && !a.core.pace.hasUrgentNews {
		a.due = time.Time{}
		return wait
	}

	a.core.pace.hasUrgentNews = false
	wait := a.core.settle()
	a.due = time.Now().Add(wait)
	a.collects = time.Now().Add(a.core.pace.routinePause())

	a.network.Update(a.core.local())
	a.update()
	return wait
}

// update takes a new snapshot.
func (a *Agent) update() {
	s := a.core.snapshot()
	earlier, versions := a.versions, a.core.peers.recordVersions(s.Peers)
	a.versions = &versions

	// Comparing all records by reflection took as long as the rest of a round. With node keys, a verified
	// record may replace a forged one of the same version.
	hasSameRecord := func(peer int) bool { return !a.core.settings.NodeKeys && (*earlier)[peer] == versions[peer] }
	if before := a.snapshot.Swap(&s); before != nil && !sameSnapshot(*before, s, hasSameRecord) {
		a.core.opts.Changed()
	}
}

// Configure sets what the documents say.
func (a *Agent) Configure(s Settings) { a.inbox.Put(func(c *core) { c.configure(s) }) }

// Announce sets what this node publishes about itself.
func (a *Agent) Announce(n Announcement) {
	n.Info, n.Pods = n.Info.Normalize(), record.NormalizePods(n.Pods)
	a.inbox.Put(func(c *core) {
		c.pace.hasUrgentNews = c.pace.hasUrgentNews || !reflect.DeepEqual(c.self.announcement, n)
		c.self.announcement = n
	})
}

// Rebind changes where gossip listens, and restarts it if anything differs. The
// data plane is not affected.
func (a *Agent) Rebind(b gossip.Binding) { a.network.Rebind(b) }

// Ping reports whether a node answers one probe of gossip at an address. It works in both
// directions or not at all, whereas a node that only TCP reaches counts as alive.
func (a *Agent) Ping(name string, at netip.AddrPort) bool { return a.network.Ping(name, at) }

// Release voids the current claims of a node, or all claims of a subnet. An
// alive owner may claim again. It returns once the release is on disk, and an
// error if there is no such claim.
func (a *Agent) Release(what string) error {
	if !a.running.Load() {
		return fmt.Errorf("release %s: gossip is not running", what)
	}
	result := make(chan error, 1)
	a.inbox.Put(func(c *core) { result <- c.claims.release(what) })
	select {
	case err := <-result:
		return err
	case <-time.After(releaseTimeout):
		return fmt.Errorf("release %s: no answer within %v", what, releaseTimeout)
	}
}

// Snapshot returns what is known now.
func (a *Agent) Snapshot() peerlist.Snapshot {
	s := *a.snapshot.Load()
	s.Counters = a.inbox.Counters()
	s.Peers = slices.Clone(s.Peers)
	for i := range s.Peers {
		if at := a.network.LastAck(s.Peers[i].Name); at.After(s.Peers[i].LastSeen) {
			s.Peers[i].LastSeen = at
		}
	}
	return s
}
