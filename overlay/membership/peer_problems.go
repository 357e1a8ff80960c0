package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// addPeerProblems adds the problems of other nodes.
func (c *core) addPeerProblems(p *problems, peers []peerlist.Peer) {
	now := c.now()
	var otherKey, otherClock []string
	for _, peer := range peers {
		if peer.OtherKey {
			otherKey = append(otherKey, peer.Name)
		}
		if c.hasOtherClock(peer.Name, now) {
			otherClock = append(otherClock, peer.Name)
		}
		c.addPathProblem(p, peer.Name, now)
	}

	c.addAddressConflicts(p, peers, now)
	c.addRefusedProblem(p, peers, now)

	if len(otherKey) == 0 && !c.joining.exchanged() { // without Node documents, a new node knows only addresses
		for _, at := range c.opts.Join {
			if c.members.undecryptable.has(at.Addr(), now) {
				otherKey = append(otherKey, at.Addr().String())
			}
		}
	}
	if len(otherKey) > 0 {
		p.add("gossip-key-differs", "peers",
			record.JoinNames(otherKey)+" and this node have different gossip keys",
			fmt.Sprintf("copy %s from a node that sees most others to those that do not", c.opts.KeyFile))
	}
	if len(otherClock) > 0 {
		p.add("clock-differs", "peers",
			fmt.Sprintf("the clocks of %s and of this node differ by more than a day, so one ignores the other's subnet and pods",
				record.JoinNames(otherClock)),
			"correct the clock that is wrong, then systemctl restart poplin there")
	}
	reported := map[string]bool{}
	for _, o := range c.claims.ledger.Claims() {
		if !c.roster.includes(o.Node) && !c.roster.removed[o.Node] && !reported[o.Node] {
			reported[o.Node] = true
			p.add("claim-without-node", "peer "+o.Node,
				fmt.Sprintf("%s claims %s, but has no Node document", o.Node, o.Prefix),
				text.Command("commit a Node for it; or, if it is gone: poplin release -- %s", o.Node))
		}
	}
}

// addAddressConflicts adds the peers that have an underlay address of another node.
func (c *core) addAddressConflicts(p *problems, peers []peerlist.Peer, now time.Time) {
	users := make(map[netip.Addr]string, len(peers))
	for _, a := range c.self.announcement.Underlay {
		users[a] = c.self.Node
	}

	for _, peer := range peers {
		i := slices.IndexFunc(peer.Underlay, func(a netip.Addr) bool { return users[a] != "" })
		if i >= 0 && !c.roster.nodes[peer.Name].Tunnelled {
			what, remedy := c.describeAddressConflict(users[peer.Underlay[i]], peer.Name, peer.Underlay[i], now)
			p.add("node-address-conflict", "peer "+peer.Name, what, remedy)
		}

		for _, a := range peer.Underlay {
			users[a] = peer.Name
		}
	}
}

// describeAddressConflict words a conflict. Without Node documents, a failed node is known only by the address that it last had.
func (c *core) describeAddressConflict(first, second string, a netip.Addr, now time.Time) (what, remedy string) {
	what = fmt.Sprintf("%s and %s both have the underlay address %s", first, second, a)
	if len(c.settings.Roster) > 0 {
		return what, "correct spec.addresses of one Node, or its --underlay"
	}

	remedy = "give one of the hosts another address, or correct its --underlay"
	for _, pair := range [][2]string{{first, second}, {second, first}} {
		silent, other := pair[0], pair[1]
		if state, _ := c.peerState(silent, now); state == record.Failed && silent != c.self.Node {
			return fmt.Sprintf("%s does not answer, and its last underlay address %s is also that of %s", silent, a, other),
				text.Command("if it is gone or has a new name, run `poplin release -- %s`; otherwise ", silent) + remedy
		}
	}
	return what, remedy
}

// addRefusedProblem adds the addresses whose gossip this node refuses. On the internet, packets of
// unknown hosts are normal. If all nodes answer, none of those hosts is a node.
func (c *core) addRefusedProblem(p *problems, peers []peerlist.Peer, now time.Time) {
	refused := c.members.refused.list(now)
	isUnheard := func(peer peerlist.Peer) bool { return peer.State == record.Failed || c.refuses(peer.Name, now) }
	if len(refused) == 0 || !slices.ContainsFunc(peers, isUnheard) {
		return
	}

	remedy := allowAddress
	if c.roster.nodes[c.self.Node].Tunnelled {
		remedy = "bring it and this one to the same revision: addresses in the tunnels follow from the Nodes' names"
	} else if len(c.settings.Roster) > 0 {
		remedy = "correct spec.addresses of its Node document, or " + allowAddress
	}

	p.add("gossip-refused", "peers",
		"gossip from "+record.JoinNames(refused)+" is refused: neither a Node document nor spec.gossip.allowedCIDRs has the address",
		"if that is a node, "+remedy)
}

// refuses reports whether the answers of an alive peer are missing because this node refuses its address.
func (c *core) refuses(peer string, now time.Time) bool {
	m := c.members.byName[peer]
	return m != nil && m.tcpOnly && c.members.refused.has(m.address.Addr(), now)
}

// addPathProblem adds an alive peer that does not answer over UDP.
func (c *core) addPathProblem(p *problems, peer string, now time.Time) {
	m := c.members.byName[peer]
	switch {
	case m == nil || !m.tcpOnly || c.refuses(peer, now):
	case c.conflicts.has(c.self.Node, now): // the other node with this one's name gets the answers
	case m.indirect:
		p.add("gossip-indirect", "peer "+peer,
			peer+" answers this node neither over UDP nor over TCP, although gossip finds it alive",
			fmt.Sprintf("check the routes and the network from and to %s, and %s", m.address.Addr(), c.gossipRule("TCP and UDP", peer)))
	default:
		p.add("gossip-tcp-only", "peer "+peer, peer+" answers over TCP only", c.gossipRule("UDP", peer))
	}
}

// hasOtherClock reports whether the clock of a member is more than a day ahead of
// this node's, or behind it. In the second case its latest record looks old,
// although each node renews its record.
func (c *core) hasOtherClock(name string, now time.Time) bool {
	m := c.members.byName[name]
	if m == nil || !m.alive {
		return false
	}
	r := c.recordOf(name)
	isBehind := r.Boot == m.meta.Boot && ledger.StampOf(now.Add(-refreshEvery)).TooFarAhead(r.Stamp.Time())
	return isBehind || now.Sub(m.ahead) <= refusedTimeout
}

// gossipRule says what firewalls must accept for gossip with a peer.
func (c *core) gossipRule(protocol, peer string) string {
	if n := c.roster.nodes[peer]; n.Tunnelled {
		return fmt.Sprintf("accept %s between the tunnel addresses %s and %s in the firewalls of both hosts",
			protocol, c.roster.nodes[c.self.Node].Gossip.Addr(), n.Gossip.Addr())
	}
	return fmt.Sprintf("accept %s port %d between the nodes", protocol, c.network.Address.Port())
}
