package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// addPeerProblems adds the problems of other nodes.
func (r *reporter) addPeerProblems(p *problems, peers []peerlist.Peer) {
	now := r.opts.Now()
	var otherKey, otherClock []string
	for _, peer := range peers {
		if peer.OtherKey {
			otherKey = append(otherKey, peer.Name)
		}
		if r.peers.hasOtherClock(peer.Name, now) {
			otherClock = append(otherClock, peer.Name)
		}
		r.addPathProblem(p, peer.Name, now)
	}

	r.addAddressConflicts(p, peers, now)
	r.addRefusedProblem(p, peers, now)

	if len(otherKey) == 0 && !r.peers.joining.exchanged() { // without Node documents, a new node knows only addresses
		for _, at := range r.opts.Join {
			if r.peers.members.undecryptable.has(at.Addr(), now) {
				otherKey = append(otherKey, at.Addr().String())
			}
		}
	}
	if len(otherKey) > 0 {
		p.add("gossip-key-differs", "peers",
			record.JoinNames(otherKey)+" and this node have different gossip keys",
			fmt.Sprintf("copy %s from a node that sees most others to those that do not", r.opts.KeyFile))
	}
	if len(otherClock) > 0 {
		p.add("clock-differs", "peers",
			fmt.Sprintf("the clocks of %s and of this node differ by more than a day, so one ignores the other's subnet and pods",
				record.JoinNames(otherClock)),
			"correct the clock that is wrong, then systemctl restart poplin there")
	}
	reported := map[string]bool{}
	for _, o := range r.claims.ledger.Claims() {
		if !r.peers.roster.includes(o.Node) && !r.peers.roster.removed[o.Node] && !reported[o.Node] {
			reported[o.Node] = true
			p.add("claim-without-node", "peer "+o.Node,
				fmt.Sprintf("%s claims %s, but has no Node document", o.Node, o.Prefix),
				text.Command("commit a Node for it; or, if it is gone: poplin release -- %s", o.Node))
		}
	}
}

// addKeyProblems adds the alive peers that have had the time to prove their keys, and have not.
// Only a wrong seal says anything about a key. Silence is usually a fault of the path.
func (r *reporter) addKeyProblems(p *problems, now time.Time) {
	for name, from := range r.firstHand.sources {
		m := r.peers.members.byName[name]
		limit := r.opts.Timing.GiveUp + 3*(lag.RoundTrip(name)+lag.Allowance()) // the request and the answer each open a stream
		limit += r.firstHand.pause
		if r.peers.roster.nodes[name].Tunnelled {
			limit += (streamEvery - 1) * r.firstHand.pause // until a stream has been tried
		}

		if !r.firstHand.isUnverified(name) || m == nil || !m.alive || now.Sub(m.since) < limit || now.Sub(from.since) < limit {
			continue
		}
		if from.attempts < 2 && lag.Overloaded() && from.wrongSeal.IsZero() {
			continue // its turn has not come, or its answer may be on the way
		}

		what := fmt.Sprintf("changes of %s are ignored: it is alive, but requests to it or its answers are lost", name)
		remedy := fmt.Sprintf("run `poplin status` on %s; check that large packets arrive, and %s", name, r.gossipRule("TCP", name))
		if !r.peers.roster.nodes[name].Tunnelled { // a tunnel that works proves that
			remedy += "; it also needs the Node documents that this node has"
		}

		if now.Sub(from.wrongSeal) <= refusedTimeout {
			what = fmt.Sprintf("changes of %s are ignored: it or this node has another key than the Node documents say", name)
			remedy = "run `poplin status` on both hosts; it names the key to commit"
		}
		p.add("peer-unverified", "peer "+name, what, remedy)
	}
}

// addAddressConflicts adds the peers that have an underlay address of another node.
func (r *reporter) addAddressConflicts(p *problems, peers []peerlist.Peer, now time.Time) {
	users := make(map[netip.Addr]string, len(peers))
	for _, a := range r.self.announcement.Underlay {
		users[a] = r.self.Node
	}

	for _, peer := range peers {
		i := slices.IndexFunc(peer.Underlay, func(a netip.Addr) bool { return users[a] != "" })
		if i >= 0 && !r.peers.roster.nodes[peer.Name].Tunnelled {
			what, remedy := r.describeAddressConflict(users[peer.Underlay[i]], peer.Name, peer.Underlay[i], now)
			p.add("node-address-conflict", "peer "+peer.Name, what, remedy)
		}

		for _, a := range peer.Underlay {
			users[a] = peer.Name
		}
	}
}

// describeAddressConflict words a conflict. Without Node documents, a failed node is known only by the address that it last had.
func (r *reporter) describeAddressConflict(first, second string, a netip.Addr, now time.Time) (what, remedy string) {
	what = fmt.Sprintf("%s and %s both have the underlay address %s", first, second, a)
	if len(r.settings.Roster) > 0 {
		return what, "correct spec.addresses of one Node, or its --underlay"
	}

	remedy = "give one of the hosts another address, or correct its --underlay"
	for _, pair := range [][2]string{{first, second}, {second, first}} {
		silent, other := pair[0], pair[1]
		if state, _ := r.peers.state(silent, now); state == record.Failed && silent != r.self.Node {
			return fmt.Sprintf("%s does not answer, and its last underlay address %s is also that of %s", silent, a, other),
				text.Command("if it is gone or has a new name, run `poplin release -- %s`; otherwise ", silent) + remedy
		}
	}
	return what, remedy
}

// addRefusedProblem adds the addresses whose gossip this node refuses. On the internet, packets of
// unknown hosts are normal. If all nodes answer, none of those hosts is a node.
func (r *reporter) addRefusedProblem(p *problems, peers []peerlist.Peer, now time.Time) {
	refused := r.peers.members.refused.list(now)
	isUnheard := func(peer peerlist.Peer) bool { return peer.State == record.Failed || r.refuses(peer.Name, now) }
	if len(refused) == 0 || !slices.ContainsFunc(peers, isUnheard) {
		return
	}

	remedy := allowAddress
	if r.peers.roster.nodes[r.self.Node].Tunnelled {
		remedy = "bring it and this one to the same revision: addresses in the tunnels follow from the Nodes' names"
	} else if len(r.settings.Roster) > 0 {
		remedy = "correct spec.addresses of its Node document, or " + allowAddress
	}

	p.add("gossip-refused", "peers",
		"gossip from "+record.JoinNames(refused)+" is refused: neither a Node document nor spec.gossip.allowedCIDRs has the address",
		"if that is a node, "+remedy)
}

// refuses reports whether the answers of an alive peer are missing because this node refuses its address.
func (r *reporter) refuses(peer string, now time.Time) bool {
	m := r.peers.members.byName[peer]
	return m != nil && m.tcpOnly && r.peers.members.refused.has(m.address.Addr(), now)
}

// addPathProblem adds an alive peer that does not answer over UDP.
func (r *reporter) addPathProblem(p *problems, peer string, now time.Time) {
	m := r.peers.members.byName[peer]
	switch {
	case m == nil || !m.tcpOnly || r.refuses(peer, now):
	case r.namesakes.conflicts.has(r.self.Node, now): // the other node with this one's name gets the answers
	case m.indirect:
		p.add("gossip-indirect", "peer "+peer,
			peer+" answers this node neither over UDP nor over TCP, although gossip finds it alive",
			fmt.Sprintf("check the routes and the network from and to %s, and %s", m.address.Addr(), r.gossipRule("TCP and UDP", peer)))
	default:
		p.add("gossip-tcp-only", "peer "+peer, peer+" answers over TCP only", r.gossipRule("UDP", peer))
	}
}

// gossipRule says what firewalls must accept for gossip with a peer.
func (r *reporter) gossipRule(protocol, peer string) string {
	if n := r.peers.roster.nodes[peer]; n.Tunnelled {
		return fmt.Sprintf("accept %s between the tunnel addresses %s and %s in the firewalls of both hosts",
			protocol, r.peers.roster.nodes[r.self.Node].Gossip.Addr(), n.Gossip.Addr())
	}
	return fmt.Sprintf("accept %s port %d between the nodes", protocol, r.self.network.Address.Port())
}
