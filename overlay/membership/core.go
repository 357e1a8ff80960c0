package membership

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// core is the state machine of membership. Events and settings go in, messages
// and files come out. One goroutine calls it.
//
// It hands each event to the parts that it concerns, and runs the steps of a round in their order.
// A part calls only those that are listed before it, and none knows the core.
type core struct {
	opts     Options
	settings Settings

	self    *self
	acks    *acks
	dropped *dropCounter
	peers   *peerTable

	pace      *pace
	store     *store
	outbox    *outbox
	namesakes *namesakes

	claims       *claims
	publisher    *publisher
	intake       *intake
	claimant     *claimant
	acknowledger *acknowledger

	questions *questions
	exchange  *exchange
	firstHand *firstHand
	reporter  *reporter
}

// newCore returns the state that the files describe.
func newCore(o Options, f files) *core {
	c := &core{opts: o, self: newSelf(f), acks: newAcks(), dropped: &dropCounter{log: o.Log, count: func(string) {}}}
	c.settings.FormerCIDRs = f.ledger.PodRanges
	c.connectParts()

	c.peers.restore(f.ledger)
	c.claims.restore(f.ledger)
	c.claimant.restore(f.ledger)
	if last, found := c.peers.records.Get(c.self.key()); found {
		c.self.resume(last)
	}
	return c
}

// connectParts creates the parts that depend on others.
func (c *core) connectParts() {
	opts, settings, self := &c.opts, &c.settings, c.self
	allClaims, allConflicts := ledger.New(), conflicts{}

	c.peers = &peerTable{opts: opts, settings: settings, self: self, ledger: allClaims, conflicts: allConflicts}
	c.pace = &pace{opts: opts, settings: settings, members: &c.peers.members}
	c.store = &store{opts: opts, settings: settings, self: self, peers: c.peers, ledger: allClaims, dir: opts.StateDir}
	c.outbox = &outbox{settings: settings, peers: c.peers, dropped: c.dropped}
	c.namesakes = &namesakes{opts: opts, settings: settings, self: self, peers: c.peers, conflicts: allConflicts}

	c.claims = &claims{
		opts: opts, settings: settings, self: self, peers: c.peers, store: c.store, outbox: c.outbox,
		ledger: allClaims, owed: map[ledger.Key]bool{},
	}
	c.publisher = &publisher{
		opts: opts, settings: settings, self: self, peers: c.peers, store: c.store, outbox: c.outbox,
		namesakes: c.namesakes, claims: c.claims, acks: c.acks,
	}
	c.intake = &intake{self: self, peers: c.peers, dropped: c.dropped, claims: c.claims, publisher: c.publisher}
	c.claimant = &claimant{
		opts: opts, settings: settings, self: self, peers: c.peers, store: c.store,
		namesakes: c.namesakes, claims: c.claims, acks: c.acks, publisher: c.publisher,
	}
	c.acknowledger = &acknowledger{
		opts: opts, self: self, peers: c.peers, pace: c.pace, outbox: c.outbox,
		namesakes: c.namesakes, claims: c.claims, acks: c.acks, intake: c.intake, claimant: c.claimant,
		early: map[string]record.Ack{},
	}

	c.questions = &questions{
		self: self, members: &c.peers.members, outbox: c.outbox, dropped: c.dropped,
		asked: map[string]*openQuestion{}, received: make(chan record.Question, maxQuestions),
	}
	c.exchange = &exchange{
		settings: settings, self: self, peers: c.peers, store: c.store, pace: c.pace, outbox: c.outbox, dropped: c.dropped,
		claims: c.claims, publisher: c.publisher, intake: c.intake, claimant: c.claimant,
		requested: map[string]time.Time{},
	}
	c.firstHand = &firstHand{
		opts: opts, self: self, peers: c.peers, store: c.store, pace: c.pace, outbox: c.outbox, dropped: c.dropped,
		intake: c.intake, questions: c.questions,
	}
	c.reporter = &reporter{
		opts: opts, settings: settings, self: self, peers: c.peers, store: c.store,
		namesakes: c.namesakes, claims: c.claims, acks: c.acks, claimant: c.claimant, firstHand: c.firstHand,
	}
}

// handle handles one event of the network, or a call of the agent.
func (c *core) handle(event any) {
	switch e := event.(type) {
	case gossip.Message:
		c.onMessage(e)
	case gossip.Member:
		meta, err := record.DecodeMetadata(e.Meta)
		if err == nil || !e.Alive {
			c.setMember(e.Name, e.Address, meta, e.Alive)
		}
	case gossip.Conflict:
		c.namesakes.onConflict(e)
	case gossip.Dialed:
		c.peers.joining.dialed[e.Address] = true
		c.peers.members.setDialed(e)
		if e.Err != nil && strings.Contains(e.Err.Error(), "no installed keys could decrypt") { // memberlist keeps only the text
			c.peers.members.undecryptable.add(e.Address.Addr(), c.opts.Now())
		}
	case gossip.Status:
		c.setStatus(e)
	case gossip.Suspected:
		c.peers.members.suspected++
	case gossip.Undecryptable:
		c.peers.members.undecryptable.add(netip.Addr(e), c.opts.Now())
	case gossip.Refused:
		if c.peers.members.refused.add(netip.Addr(e), c.opts.Now()) {
			c.opts.Log.Warn("gossip refused from an address that is not in the documents", "address", netip.Addr(e).String())
		}
	case func(*core):
		e(c)
	}
}

func (c *core) setMember(name string, address netip.AddrPort, meta record.Metadata, alive bool) {
	now, wasKnown := c.opts.Now(), c.peers.members.byName[name] != nil
	if name == c.self.Node || alive && c.namesakes.isTwin(name, address, meta) {
		return
	}
	if !c.peers.members.setState(name, address, meta, alive, now) {
		return
	}
	if alive {
		c.namesakes.endConflictsAt(name, address)
	}

	c.acks.forget(name)
	if alive {
		c.acknowledger.takeEarlyAck(name, meta, now)
	}

	c.pace.hasUrgentNews = c.pace.hasUrgentNews || wasKnown
	c.claims.changed = now
	c.store.recordsChanged = true
	message := "peer alive"
	if !alive {
		message = "peer failed"
	}
	c.opts.Log.Info(message, "node", name, "address", address.String())
}

func (c *core) setStatus(s gossip.Status) {
	switch before := c.self.network.Problem; {
	case s.Problem != nil && (before == nil || *before != *s.Problem):
		c.opts.Log.Warn(s.Problem.What, "remedy", s.Problem.Remedy)
	case s.Waiting != c.self.network.Waiting && s.Waiting != "":
		c.opts.Log.Info("this node is waiting", "for", s.Waiting)
	}
	if s.Waiting != "" {
		c.peers.members.unconfirm(c.opts.Now())
	}
	c.self.network = s
	c.pace.hasUrgentNews = true
}

func (c *core) configure(s Settings) {
	s.FormerCIDRs = c.claims.formerCIDRs(s.Policy)
	if len(s.Roster) > 0 {
		s.Nodes = map[string]bool{c.self.Node: true}
	}
	for _, n := range s.Roster {
		s.Nodes[n.Name] = true
	}
	if c.peers.roster.known && reflect.DeepEqual(c.settings, s) {
		return
	}
	rangesChanged := !slices.Equal(c.settings.PodCIDRs, s.PodCIDRs)
	before := c.settings
	c.settings = s
	c.pace.hasUrgentNews = true
	left, changed := c.peers.roster.update(s.Roster, c.self.Node)
	for _, name := range left {
		c.opts.Log.Info("peer removed: it has no Node document", "node", name)
	}
	c.store.ledgerChanged = c.store.ledgerChanged || changed || rangesChanged
	c.claims.changed = c.opts.Now()
	c.claims.buryRemoved()

	c.configureKeys(before)
}

// configureKeys hands the keys to the parts that use them, and switches between exchange and firstHand.
func (c *core) configureKeys(before Settings) {
	s := c.settings
	c.outbox.setKeys(c.opts.Cluster, c.self.Node)
	c.firstHand.configure(before, s)

	switch {
	case s.NodeKeys:
		clear(c.exchange.requested) // no peer sends all records any more
		c.claimant.readySince = time.Time{}
	case before.NodeKeys: // the ledger has stood still
		for _, r := range c.peers.records.Sorted() {
			c.claims.storeEntry(r.Entry)
		}
	}

	if s.NodeKeys && s.PinnedOnly {
		c.claims.dropAll()
		c.claimant.dropClaims()
		c.firstHand.dropRemovedRecords()
	}
}

// The longest pauses between two calls of settle.
const (
	unsettledWait = 100 * time.Millisecond
	joinWait      = 500 * time.Millisecond
	idleWait      = 5 * time.Second
)

// settle does what follows from the events so far. It returns when it must be
// called again if nothing happens.
func (c *core) settle() time.Duration {
	now := c.opts.Now()
	for _, name := range c.peers.members.overdue(now) {
		m := c.peers.members.byName[name]
		c.setMember(name, m.address, m.meta, false)
	}
	c.publisher.sendToTCPOnly(now)
	c.claims.expire(now)

	if c.settings.NodeKeys {
		c.publisher.publish(now)
		c.firstHand.requestRecords(now)
	} else {
		c.claimant.stepClaims(now)
		c.publisher.publish(now)
		c.acknowledger.sendAcks()
		c.acknowledger.requestAcks(now)
		c.exchange.requestRecords(now)
		c.exchange.updateChecksum()
		c.exchange.requestLater(now)
	}

	if !c.peers.joining.done {
		c.peers.joining.update(now, c.peers.roster.known && c.peers.mayStartAlone(), c.firstHand.awaitsAnswer(), c.peers.absent())
	}
	c.claims.refreshDigest()
	c.store.saveIfDue(now)

	switch {
	case !c.peers.records.Complete(), len(c.exchange.requested) > 0, c.claimant.unsettled(), c.firstHand.awaitsAnswer():
		return unsettledWait
	case !c.peers.joining.done, c.store.ledgerChanged, c.peers.joining.isEarly(now),
		c.publisher.remarksWait, c.exchange.catchUp.other.Node != "":
		return joinWait
	}
	return c.pace.idlePause()
}

// local returns copies for the network, which reads them concurrently.
func (c *core) local() *gossip.Local {
	summary := record.Summary{From: c.self.Node, Tombstones: c.claims.ledger.Tombstones()}
	summary.Have = slices.Grow(summary.Have, len(c.peers.members.byName)+1)
	for r := range c.peers.records.All() {
		if !c.settings.NodeKeys || r.Key() == c.self.key() { // with node keys, it passes on no other record
			summary.Have = append(summary.Have, r.State)
		}
	}
	roster, allowed := c.peers.roster, c.settings.AllowedCIDRs
	return &gossip.Local{
		Summary: func() []byte { return record.Encode(summary) },
		State:   c.exchange.probeAnswer(),
		Accepts: func(source netip.Addr) bool { return roster.accepts(source, allowed) },
		Admit: func(name string, address netip.Addr, meta []byte) error {
			if _, err := record.DecodeMetadata(meta); err != nil {
				return err
			}
			return roster.admit(name, address, allowed)
		},
		Absent:  append(c.peers.absent(), c.namesakes.conflictWitnesses(c.opts.Now())...),
		Stopped: c.peers.stopped(),
	}
}

// snapshot returns what this node knows now.
func (c *core) snapshot() peerlist.Snapshot {
	c.claims.refreshDigest()
	return c.reporter.snapshot()
}

// stop tells the peers that this node stops, and writes everything to disk.
func (c *core) stop() {
	c.publisher.stop(c.opts.Now())
	if c.store.err = c.store.saveLedger(); c.store.err != nil {
		c.opts.Log.Error("cannot write the gossip state", "error", c.store.err)
	}
}
