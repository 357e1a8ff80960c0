package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// gossipAgent runs a membership.Agent from the first revision until the daemon
// stops.
type gossipAgent struct {
	o    Options
	kick func()
	keys *wireguard.Keys
	// restored gets what the node published before the daemon started.
	restored func(record.Info)
	answer   membership.Answerer

	mu       sync.Mutex
	agent    *membership.Agent
	stop     func()
	settings membership.Settings // the last that the agent got
	// announced is the last announcement of a round, or nil. health and deployer change between rounds, too.
	announced *membership.Announcement
	health    record.Health
	deployer  record.Deployer
}

// configure passes the settings of the documents to the agent, and starts it if
// necessary.
func (m *gossipAgent) configure(ctx context.Context, r runner.Allowed, underlay []netip.Addr) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	bind := gossipBinding(r.Config, m.o, underlay)
	isNew := m.agent == nil
	if isNew {
		var err error
		if m.agent, err = m.open(r.Config, bind); err != nil {
			return err
		}
		m.restored(m.agent.Restored())
		m.health = m.agent.Restored().Health
		m.deployer = m.agent.Restored().Deployer
	}
	m.agent.Rebind(bind)

	m.settings = membershipSettings(keepClaims(r, m.o.Node, m.agent.Snapshot()), m.o.Node)
	m.settings.PrivateKeys = m.keys.Private(time.Now())
	m.agent.Configure(m.settings)

	if isNew {
		m.start(ctx)
	}
	return nil
}

// restrict takes removed nodes and replaced keys out of the agent's roster, without a round. It calls current under
// the lock, so that it cannot remove a node that a round has just added.
func (m *gossipAgent) restrict(current func() *revision.Revision) {
	m.mu.Lock()
	defer m.mu.Unlock()

	keys := map[string]string{}
	for _, n := range current().Config.Nodes {
		keys[n.Meta.Name.Name] = n.PublicKey
	}

	var roster []membership.RosterNode
	changed := false
	for _, n := range m.settings.Roster {
		key, isMember := keys[n.Name]
		key = cmp.Or(key, n.PublicKey)
		changed = changed || !isMember || key != n.PublicKey

		if isMember {
			n.PublicKey = key
			roster = append(roster, n)
		}
	}

	if changed && len(roster) > 0 { // an empty roster admits every host
		m.settings.Roster = roster
		m.agent.Configure(m.settings)
	}
}

func (m *gossipAgent) open(c *schema.Config, bind gossip.Binding) (*membership.Agent, error) {
	join := make([]netip.AddrPort, len(m.o.Join))
	for i, a := range m.o.Join {
		join[i] = a
		if a.Port() == 0 {
			join[i] = netip.AddrPortFrom(a.Addr(), bind.Address.Port())
		}
	}
	return membership.Open(membership.Options{
		Config:   gossip.Config{Cluster: c.Cluster.Meta.Name.Name, Node: m.o.Node, Binding: bind, KeyFile: m.o.KeyFile, Log: m.o.Log},
		StateDir: m.o.StateDir, Bootstrap: m.o.Bootstrap, Join: join, BuildTime: m.o.Built, Now: m.o.Now, Changed: m.kick,
		Answer: m.answer,
	})
}

func (m *gossipAgent) start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	agent := m.agent
	running.Go(func() {
		if err := agent.Run(ctx); err != nil {
			m.o.Log.Error("gossip ended", "error", err)
		}
	})
	m.stop = func() { cancel(); running.Wait() }
}

// Close stops the agent, if one runs.
func (m *gossipAgent) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.agent != nil {
		m.stop()
	}
}

// snapshot returns what the agent knows, or an empty Snapshot if none runs.
func (m *gossipAgent) snapshot() peerlist.Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.agent == nil {
		return peerlist.Snapshot{}
	}
	return m.agent.Snapshot()
}

// lastKnown is like snapshot, but reads the state directory while no agent runs.
func (m *gossipAgent) lastKnown(r *revision.Revision) peerlist.Snapshot {
	if s := m.snapshot(); s.NodeID != "" {
		return s
	}

	s, _ := membership.ReadState(m.o.StateDir, membershipSettings(runner.Allowed{Revision: r}, m.o.Node)) // rounds report the error
	s.Joined = false
	return s
}

func (m *gossipAgent) announce(a membership.Announcement) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.agent != nil {
		a.Health = m.health
		a.Deployer = m.deployer
		m.announced = &a
		m.agent.Announce(a)
	}
}

// announceHealth publishes the problems of this node, without a round.
func (m *gossipAgent) announceHealth(h record.Health) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.health = h
	if m.announced != nil && m.announced.Health != h {
		m.announced.Health = h
		m.agent.Announce(*m.announced)
	}
}

// announceDeployer publishes the state of this node's projects, without a round.
func (m *gossipAgent) announceDeployer(d record.Deployer) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.deployer = d
	if m.announced != nil {
		m.announced.Deployer = d
		m.agent.Announce(*m.announced)
	}
}

// ping reports whether a peer answers a probe, and whether this node believes what the peer publishes.
func (m *gossipAgent) ping(name string, at netip.AddrPort) bool {
	m.mu.Lock()
	agent := m.agent
	m.mu.Unlock()
	if agent == nil || !agent.Ping(name, at) {
		return false
	}

	peer := agent.Snapshot().Peer(name)
	return peer == nil || !peer.Unverified
}

func (m *gossipAgent) ask(ctx context.Context, peers []string, question json.RawMessage) map[string]json.RawMessage {
	m.mu.Lock()
	agent := m.agent
	m.mu.Unlock()
	if agent == nil {
		return nil
	}
	return agent.Ask(ctx, peers, question)
}

func (m *gossipAgent) release(what string) error {
	m.mu.Lock()
	agent := m.agent
	m.mu.Unlock()
	if agent == nil {
		return errNoGossip
	}
	return agent.Release(what)
}

// gossipBinding returns the address and settings of this node's gossip listener.
func gossipBinding(c *schema.Config, o Options, underlay []netip.Addr) gossip.Binding {
	b := gossip.Binding{
		Encrypted: c.Cluster.Gossip.Encrypted || !o.UnencryptedGossip, Profile: c.Cluster.Gossip.Profile,
	}
	if b.Address = c.Cluster.InnerGossip(o.Node); b.Address.IsValid() {
		b.Tunnelled = true
		return b
	}

	b.Address = netip.AddrPortFrom(underlay[0], c.Cluster.Gossip.Port)
	if n := c.Node(o.Node); n != nil {
		b.Advertise = n.Advertise
		// The first underlay address has the family of the tunnels.
		for _, a := range underlay {
			if a.Is4() == n.Advertise.Addr().Is4() {
				b.Address = netip.AddrPortFrom(a, c.Cluster.Gossip.Port)
			}
		}
	}
	return b
}

// encryptionProblems reports that the documents disable encryption, but this node
// does not allow that.
func encryptionProblems(o Options, c *schema.Cluster) []record.Problem {
	if c.Gossip.Encrypted || o.UnencryptedGossip {
		return nil
	}
	return []record.Problem{{
		Code: "gossip-still-encrypted", Subject: "gossip",
		What: "spec.gossip.encryption of the Cluster is off, but this node still encrypts gossip",
		Remedy: "remove the field, or start the daemons of all nodes with --unencrypted-gossip (POPLIN_UNENCRYPTED_GOSSIP=true); " +
			"whoever reaches the gossip port can then join the cluster",
	}}
}

// keepClaims omits the Subnets that pin what this node has claimed, until all live peers have confirmed its revision.
// A pin ends the claim, and a peer that knows neither would delete its route to this node.
func keepClaims(r runner.Allowed, self string, members peerlist.Snapshot) runner.Allowed {
	isUnclaimed := func(p netip.Prefix) bool {
		return !slices.ContainsFunc(members.Claims, func(c ledger.ClaimStatus) bool { return c.Prefix == p && c.Stage == ledger.Confirmed })
	}
	pinsClaim := func(s *schema.Subnet) bool { return s.Node == self && !slices.ContainsFunc(s.CIDRs, isUnclaimed) }
	if !slices.ContainsFunc(r.Config.Subnets, pinsClaim) {
		return r
	}

	onProbation := func(p peerlist.Peer) bool {
		return p.State == record.Alive && p.Rollout.Phase != "" && !p.Rollout.Phase.Settled()
	}
	if round.AllNodesFollow(members, r.Digest) && !slices.ContainsFunc(members.Peers, onProbation) {
		return r
	}

	r.Revision = new(*r.Revision)
	r.Config = new(*r.Config)
	r.Config.Subnets = slices.DeleteFunc(slices.Clone(r.Config.Subnets), pinsClaim)
	return r
}

// membershipSettings returns the documents' settings for the membership agent. On probation
// the node claims nothing in new pod ranges, but accepts the claims of nodes that do.
func membershipSettings(r runner.Allowed, self string) membership.Settings {
	c, confirmed := r.Config, r.ConfirmedCluster()
	s := membership.Settings{
		Policy: ledger.Policy{
			PodCIDRs:         confirmed.PodCIDRs,
			FormerCIDRs:      c.Cluster.PodCIDRs,
			SubnetLengthIPv4: confirmed.SubnetLength.IPv4,
			SubnetLengthIPv6: confirmed.SubnetLength.IPv6,
			NeedsClaim:       true,
		},
		Retention:    c.Cluster.SubnetRetention,
		AllowedCIDRs: c.Cluster.Gossip.AllowedCIDRs,
		NodeKeys:     c.Cluster.NodeKeys,
		PinnedOnly:   confirmed.NodeKeys, // before that, the Subnets may be among the changes that wait
	}
	for _, n := range c.Nodes {
		node := membership.RosterNode{
			Name: n.Meta.Name.Name, Addresses: round.UnderlayAddresses(n), Local: n.Addresses, Gossip: n.Advertise, External: n.External,
			PublicKey: n.PublicKey,
		}
		if at := c.Cluster.InnerGossip(node.Name); at.IsValid() {
			node.Gossip = at
			node.Local = nil
			node.Tunnelled = true
		}
		s.Roster = append(s.Roster, node)
	}
	for _, sub := range c.Subnets {
		if sub.Node == "" {
			s.Free = append(s.Free, slices.Clone(sub.CIDRs))
			continue
		}
		if sub.Node == self && !c.Cluster.DockerHas(sub.Bridge) {
			s.NeedsClaim = false
		}
		if sub.Node == self {
			s.PinnedHere = append(s.PinnedHere, sub.CIDRs...)
		}
		s.Pinned = append(s.Pinned, sub.CIDRs...)
	}
	return s
}
