package membership

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// sender sends messages to other nodes. Its methods do not block.
type sender interface {
	Publish(message []byte) // a change of this node's record
	PublishOnce(message []byte)
	PublishEach(messages map[string][]byte)
	Broadcast(message []byte)
	Send(name string, to netip.AddrPort, messages ...[]byte)
	SendPacket(name string, to netip.AddrPort, message []byte)
	LastAck(name string) time.Time // over UDP; zero if there was none
	LastConnection(name string) time.Time
}

// core is the state machine of membership. Events and settings go in, messages
// and files come out. One goroutine calls it.
type core struct {
	opts     Options
	out      sender
	count    func(reason string) // counts a dropped message
	settings Settings
	network  gossip.Status

	self      self
	roster    roster
	members   members
	conflicts conflicts
	joining   joining
	records   *record.Set // of all nodes, including this one
	firstHand firstHand
	catchUp   catchUp
	claims    claims
	store     store

	asked     map[string]*openQuestion // by ID
	questions chan record.Question     // of peers

	duplicates int // counts the messages that had no news
	// hasUrgentNews says that the next call of settle must not wait for the routinePause.
	hasUrgentNews bool
	// hurries is until when there is no routinePause, because an urgent delta waits for its record.
	hurries time.Time
}

// newCore returns the state that the files describe.
func newCore(o Options, f files) *core {
	c := &core{
		opts: o, count: func(string) {}, network: gossip.Status{Waiting: "gossip to start"},
		self:      self{identity: f.identity},
		roster:    roster{names: f.ledger.Roster, removed: map[string]bool{}},
		members:   newMembers(o.Timing, f.ledger.Failed),
		conflicts: conflicts{}, records: record.NewSet(),
		joining: joining{timing: o.Timing, started: o.Now(), hadPeers: f.ledger.Peers, dialed: map[netip.AddrPort]bool{}, requested: map[string]time.Time{}},
		claims:  newClaims(f),
		store:   store{dir: o.StateDir},
		asked:   map[string]*openQuestion{}, questions: make(chan record.Question, maxQuestions),
	}
	c.claims.claimer.ProposedAt = c.joining.started
	c.settings.FormerCIDRs = f.ledger.PodRanges
	for _, name := range f.ledger.Removed {
		c.roster.removed[name] = true
	}
	for _, r := range f.ledger.Records {
		if r.Check() == nil {
			c.records.Put(r)
		}
	}
	// Until Announce is called this node publishes what it published last.
	if own, found := c.records.Get(c.self.key()); found {
		c.self.Generation = max(c.self.Generation, own.Generation)
		own.Health = withoutSenders(own.Health)
		c.self.announcement = Announcement{Info: own.Info, NeedsDaemon: own.Backend.Kind == "udp" || own.Backend.Kind == "wireguard", Pods: own.Pods}
	}
	return c
}

// withoutSenders removes the state of the notifier from a saved health. After a crash, that is up to a minute older than
// what the peers remember, and their notifiers would tell the end of an alert again. The notifier soon reports its state.
func withoutSenders(h record.Health) record.Health {
	if h.Alerting != nil {
		h.Alerting = new(*h.Alerting)
		h.Alerting.Senders = nil
	}
	return h
}

func (c *core) now() time.Time { return c.opts.Now() }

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
		c.onConflict(e)
	case gossip.Dialed:
		c.joining.dialed[e.Address] = true
		c.members.setDialed(e)
		if e.Err != nil && strings.Contains(e.Err.Error(), "no installed keys could decrypt") { // memberlist keeps only the text
			c.members.undecryptable.add(e.Address.Addr(), c.now())
		}
	case gossip.Status:
		c.setStatus(e)
	case gossip.Suspected:
		c.members.suspected++
	case gossip.Undecryptable:
		c.members.undecryptable.add(netip.Addr(e), c.now())
	case gossip.Refused:
		if c.members.refused.add(netip.Addr(e), c.now()) {
			c.opts.Log.Warn("gossip refused from an address that is not in the documents", "address", netip.Addr(e).String())
		}
	case func(*core):
		e(c)
	}
}

func (c *core) setMember(name string, address netip.AddrPort, meta record.Metadata, alive bool) {
	now, wasKnown := c.now(), c.members.byName[name] != nil
	if name == c.self.Node || alive && c.isTwin(name, address, meta) || !c.members.setState(name, address, meta, alive, now) {
		return
	}
	if alive {
		c.endConflictsAt(name, address)
	}

	c.claims.forgetAck(name)
	if alive {
		c.takeEarlyAck(name, meta, now)
	}

	c.hasUrgentNews = c.hasUrgentNews || wasKnown
	c.claims.changed = now
	c.store.recordsChanged = true
	message := "peer alive"
	if !alive {
		message = "peer failed"
	}
	c.opts.Log.Info(message, "node", name, "address", address.String())
}

func (c *core) setStatus(s gossip.Status) {
	switch before := c.network.Problem; {
	case s.Problem != nil && (before == nil || *before != *s.Problem):
		c.opts.Log.Warn(s.Problem.What, "remedy", s.Problem.Remedy)
	case s.Waiting != c.network.Waiting && s.Waiting != "":
		c.opts.Log.Info("this node is waiting", "for", s.Waiting)
	}
	if s.Waiting != "" {
		c.members.unconfirm(c.now())
	}
	c.network = s
	c.hasUrgentNews = true
}

func (c *core) configure(s Settings) {
	s.FormerCIDRs = c.formerCIDRs(s.Policy)
	if len(s.Roster) > 0 {
		s.Nodes = map[string]bool{c.self.Node: true}
	}
	for _, n := range s.Roster {
		s.Nodes[n.Name] = true
	}
	if c.roster.known && reflect.DeepEqual(c.settings, s) {
		return
	}
	rangesChanged := !slices.Equal(c.settings.PodCIDRs, s.PodCIDRs)
	before := c.settings
	c.settings = s
	c.hasUrgentNews = true
	left, changed := c.roster.update(s.Roster, c.self.Node)
	for _, name := range left {
		c.opts.Log.Info("peer removed: it has no Node document", "node", name)
	}
	c.store.ledgerChanged = c.store.ledgerChanged || changed || rangesChanged
	c.claims.changed = c.now()
	c.buryRemoved()

	c.configureKeys(before)
	if s.NodeKeys && s.PinnedOnly {
		c.dropClaims()
		c.dropRemovedRecords()
	}
}

// formerCIDRs lists the pod ranges of earlier documents that claims still use,
// and those that the policy names as former, without the current ones.
func (c *core) formerCIDRs(p ledger.Policy) []netip.Prefix {
	var out []netip.Prefix
	for _, cidr := range slices.Concat(c.settings.FormerCIDRs, c.settings.PodCIDRs, p.FormerCIDRs) {
		if slices.Contains(p.PodCIDRs, cidr) || slices.Contains(out, cidr) {
			continue
		}

		used := slices.ContainsFunc(c.claims.ledger.Claims(), func(o ledger.NodeClaim) bool { return cidr.Overlaps(o.Prefix) })
		if used || slices.Contains(p.FormerCIDRs, cidr) {
			out = append(out, cidr)
		}
	}
	return out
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
	now := c.now()
	for _, name := range c.members.overdue(now) {
		m := c.members.byName[name]
		c.setMember(name, m.address, m.meta, false)
	}
	c.sendToTCPOnly(now)
	c.expire(now)

	if c.settings.NodeKeys {
		c.publish(now)
		c.requestFirstHand(now)
	} else {
		c.stepClaims(now)
		c.publish(now)
		c.sendAcks()
		c.requestAcks(now)
		c.requestRecords(now)
		c.updateChecksum()
		c.requestLater(now)
	}

	if !c.joining.done {
		c.joining.update(now, c.roster.known && c.mayStartAlone(), c.awaitsAnswer(), c.absent())
	}
	c.refreshDigest()
	c.saveIfDue(now)

	switch {
	case !c.records.Complete(), len(c.joining.requested) > 0, c.claims.unsettled(), c.awaitsAnswer():
		return unsettledWait
	case !c.joining.done, c.store.ledgerChanged, c.joining.isEarly(now), c.self.remarksWait, c.catchUp.other.Node != "":
		return joinWait
	}
	return c.idlePause()
}

// mayStartAlone reports whether this node may claim a subnet before it has met
// a peer.
func (c *core) mayStartAlone() bool {
	return c.roster.onlyHas(c.self.Node) || c.opts.Bootstrap && !c.joining.hadPeers
}

// peerNames returns the names of the other nodes of the cluster.
func (c *core) peerNames() map[string]bool {
	names := make(map[string]bool, len(c.settings.Roster))
	for _, n := range c.settings.Roster {
		names[n.Name] = true
	}
	if len(names) == 0 {
		for r := range c.records.All() {
			if c.members.isAlive(r.Node) || c.claims.ledger.Tombstone(r.Node) < r.Latest() {
				names[r.Node] = true
			}
		}
		for name, m := range c.members.byName {
			if m.alive {
				names[name] = true
			}
		}
	}
	delete(names, c.self.Node)
	return names
}

// recordOf returns the current record of a node: that of the installation that
// is alive, or else of the latest one. It returns the zero value if there is
// none.
func (c *core) recordOf(name string) record.Record {
	var latest record.Record
	for _, r := range c.records.OfNode(name) {
		if m := c.members.byName[name]; m != nil && m.alive && m.meta.ID == r.ID {
			return r
		}
		if latest.ID == "" || r.Birth > latest.Birth {
			latest = r
		}
	}
	return latest
}

// local returns copies for the network, which reads them concurrently.
func (c *core) local() *gossip.Local {
	summary := record.Summary{From: c.self.Node, Tombstones: c.claims.ledger.Tombstones()}
	summary.Have = slices.Grow(summary.Have, len(c.members.byName)+1)
	for r := range c.records.All() {
		if !c.settings.NodeKeys || r.Key() == c.self.key() { // with node keys, it passes on no other record
			summary.Have = append(summary.Have, r.State)
		}
	}
	roster, allowed := c.roster, c.settings.AllowedCIDRs
	return &gossip.Local{
		Summary: func() []byte { return record.Encode(summary) },
		State:   c.probeAnswer(),
		Accepts: func(source netip.Addr) bool { return roster.accepts(source, allowed) },
		Admit: func(name string, address netip.Addr, meta []byte) error {
			if _, err := record.DecodeMetadata(meta); err != nil {
				return err
			}
			return roster.admit(name, address, allowed)
		},
		Absent:  append(c.absent(), c.conflictWitnesses(c.now())...),
		Stopped: c.stopped(),
	}
}

// stopped lists the addresses of the members that memberlist has lost since they said that they would stop.
func (c *core) stopped() (out []netip.AddrPort) {
	for name, m := range c.members.byName {
		if !m.alive && c.recordOf(name).Stopping != 0 {
			out = append(out, m.address)
		}
	}
	return out
}

// absent lists the addresses at which absent nodes may be reached: those of the
// roster, or of the known records if there is none.
func (c *core) absent() []netip.AddrPort {
	found, alive := map[netip.AddrPort]bool{}, make(map[netip.AddrPort]bool, len(c.members.byName))
	port := c.opts.Address.Port()
	if c.network.Address.IsValid() {
		port = c.network.Address.Port()
	}
	for _, m := range c.members.byName {
		if m.alive && m.unconfirmed.IsZero() {
			alive[m.address] = true
		}
	}
	for name := range c.peerNames() {
		m, node := c.members.byName[name], c.roster.nodes[name]
		if m != nil && m.alive && m.unconfirmed.IsZero() || node.External {
			continue
		}
		if node.Tunnelled {
			found[node.Gossip] = true
			continue
		}

		r := c.recordOf(name)
		found[r.Gossip] = true
		if own := c.network.Address.Addr(); len(c.roster.nodes) == 0 && own.IsValid() && own.Is4() != r.Gossip.Addr().Is4() {
			for _, a := range r.Underlay { // gossip has moved to the other family with spec.overlay.underlayFamily
				found[netip.AddrPortFrom(a, port)] = true
			}
		}
		if m != nil {
			found[m.address] = true
		}
		if node.Gossip.IsValid() {
			found[node.Gossip] = true
		} else {
			for _, a := range node.Addresses {
				found[netip.AddrPortFrom(a, port)] = true
			}
		}
		found[c.conflicts[name].Other] = true
	}
	for _, address := range c.opts.Join {
		if !alive[address] {
			found[address] = true
		}
	}
	var out []netip.AddrPort
	for address := range found {
		if address.IsValid() && address != c.network.Address {
			out = append(out, address)
		}
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return out
}
