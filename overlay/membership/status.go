package membership

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// reporter describes the state of the other parts as a snapshot with problems. It changes none of them.
type reporter struct {
	opts      *Options
	settings  *Settings
	self      *self
	peers     *peerTable
	store     *store
	namesakes *namesakes
	claims    *claims
	acks      *acks
	claimant  *claimant
	firstHand *firstHand
}

// snapshot returns what this node knows now. The digest of the ledger must be fresh.
func (r *reporter) snapshot() peerlist.Snapshot {
	now := r.opts.Now()
	s := peerlist.Snapshot{
		Joined: r.peers.joining.done, Waiting: r.waiting(now), NodeID: r.self.ID,
		Claims: slices.Clone(r.self.claimer.Claims), LedgerDigest: r.claims.digest,
		KeyDigests: r.self.network.Keys, Suspected: r.peers.members.suspected,
		Owners: r.claims.ledger.Owners(r.settings.Policy),
	}

	names := slices.Sorted(maps.Keys(r.peers.names()))
	s.Peers = slices.Grow(s.Peers, len(names))
	for _, name := range names {
		s.Peers = append(s.Peers, r.peer(name, now))
	}

	var p problems
	r.addOwnProblems(&p, now)
	r.addClaimProblems(&p)
	r.addKeyProblems(&p, now)
	r.addPeerProblems(&p, s.Peers)
	s.Problems = p
	slices.SortFunc(s.Problems, func(a, b record.Problem) int { return strings.Compare(a.What, b.What) })
	return s
}

func (r *reporter) peer(name string, now time.Time) peerlist.Peer {
	node, known := r.peers.roster.nodes[name], r.peers.recordOf(name)
	if node.External {
		known = record.Record{} // it runs no daemon, so another node published it
	}
	p := peerlist.Peer{
		Peer:     record.Peer{Name: name, Info: known.Info, Pods: known.Pods},
		External: node.External, ID: known.ID, KeyDigests: known.Keys, LedgerDigest: known.Ledger,
		Unverified: r.firstHand.isUnverified(name),
	}
	p.State, p.Stopping = r.peers.state(name, now)

	// Only a node whose gossip is tunnelled can leave the addresses of its document.
	if roams := node.Tunnelled && len(p.Underlay) > 0; !roams && len(node.Addresses) > 0 {
		p.Underlay = node.Addresses
	}

	senders := p.Underlay
	if node.Tunnelled {
		senders = node.gossipAddresses()
	}
	p.OtherKey = p.State == record.Failed &&
		slices.ContainsFunc(senders, func(a netip.Addr) bool { return r.peers.members.undecryptable.has(a, now) })
	if m := r.peers.members.byName[name]; m != nil {
		p.LastSeen, p.TCPOnly = m.lastSeen, m.tcpOnly && !m.indirect
		if m.tcpOnly {
			p.LastSeen = now // memberlist probes it over TCP and through other nodes, but does not report that
		}
	}
	return p
}

// waiting says what this node waits for; "" if for nothing.
func (r *reporter) waiting(now time.Time) string {
	missing := len(r.self.claimer.MissingFamilies(r.settings.Policy)) > 0
	if why := r.claimant.claimNeeds(now); why != "" && (missing || !r.peers.roster.known || r.self.network.Waiting != "") {
		return why
	}
	switch {
	case r.self.claimer.Has(ledger.Proposed) && !r.settings.NodeKeys:
		alive, _ := r.peers.alive()
		if len(alive) == 0 && !r.peers.mayStartAlone() {
			return "another node to acknowledge its claim"
		}
		if slow := slices.DeleteFunc(alive, r.acks.hasAcked); len(slow) > 0 {
			return "an acknowledgement of its claim by " + record.JoinNames(slow)
		}
		return "its claim to be confirmed"
	case missing && r.claimant.mayPropose:
		return "a free subnet"
	case missing:
		return "other nodes to finish their claims"
	case !r.peers.joining.done:
		return "another node to answer"
	}
	return ""
}

// problems is a list of problems.
type problems []record.Problem

func (p *problems) add(code record.ProblemCode, subject, what, remedy string) {
	*p = append(*p, record.Problem{Code: code, Subject: subject, What: what, Remedy: remedy}.WithSeverity())
}

// addOwnProblems adds the problems of this node and of its network.
func (r *reporter) addOwnProblems(p *problems, now time.Time) {
	if r.self.network.Problem != nil {
		*p = append(*p, *r.self.network.Problem)
	}
	if r.store.err != nil {
		p.add("state-unsaved", "host",
			"the state directory cannot be written: "+r.store.err.Error(), text.Command("df -- %s", r.store.dir))
	}
	damaged := durable.DamagedLedger.In(r.store.dir)
	if _, err := os.Stat(damaged); err == nil {
		p.add("state-damaged", "host",
			"the state file "+durable.Ledger.In(r.store.dir)+" was damaged; this node asked the others for its content",
			text.Command("check the disk, then rm -- %s", damaged))
	}
	if where := r.namesakes.findClone(now); where != "" {
		p.add("node-cloned", "host",
			"this node has the same ID as "+where+": one host is a copy of the other",
			"give the copy its own name (hostname or --node), and restart its daemon; first run there: "+removeIdentity(r.store.dir))
	}
	roster := r.peers.roster
	if a := r.self.network.Source; a.IsValid() && !roster.accepts(a, r.settings.AllowedCIDRs) && !roster.onlyHas(r.self.Node) {
		remedy := allowAddress
		if _, isListed := roster.nodes[r.self.Node]; isListed {
			remedy = fmt.Sprintf("correct spec.addresses of Node %s, or %s", r.self.Node, allowAddress)
		}

		p.add("gossip-source", "host",
			fmt.Sprintf("other nodes refuse gossip from this node: neither a Node document nor spec.gossip.allowedCIDRs has its address %s", a),
			remedy)
	}
	for name, e := range r.namesakes.conflicts {
		if r.namesakes.conflicts.has(name, now) {
			where := fmt.Sprintf("%s and %s", e.Address.Addr(), e.Other.Addr())
			if e.Address == e.Other {
				where = "both have the address " + e.Address.Addr().String()
			}
			p.add("node-name-conflict", "peer "+name, fmt.Sprintf("two nodes have the name %s: %s", name, where),
				"give the newer host its own name (hostname or --node), and restart its daemon; if it is a copy of the other, "+
					"first run there: "+removeIdentity(r.store.dir))
		}
	}
	r.addNoPeersProblem(p)
}

// allowAddress is the remedy for a refused address that needs no Node document.
const allowAddress = "add the address to spec.gossip.allowedCIDRs of the Cluster"

// addNoPeersProblem adds that this node has nobody to dial. The last node of a cluster needs nobody while it has a subnet.
func (r *reporter) addNoPeersProblem(p *problems) {
	if !r.peers.roster.known || r.peers.joining.exchanged() || len(r.opts.Join) > 0 || r.peers.mayStartAlone() ||
		len(r.settings.Roster) > 0 || len(r.peers.names()) > 0 {
		return
	}

	const join = "start it with --join ADDRESS of another node (POPLIN_JOIN), or add Node documents; "
	const bootstrap = "start the first node of a cluster with --bootstrap (POPLIN_BOOTSTRAP=true)"
	const noClaim = "this node cannot claim a subnet, because it knows no other node"

	switch needsClaim := len(r.self.claimer.MissingFamilies(r.settings.Policy)) > 0; {
	case needsClaim && r.peers.joining.hadPeers: // it ignores --bootstrap
		p.add("no-peers-known", "peers", noClaim, join+"or stop it, run `poplin cleanup`, and "+bootstrap)
	case needsClaim:
		p.add("no-peers-known", "peers", noClaim, join+bootstrap)
	case !r.peers.joining.hadPeers:
		p.add("no-peers-known", "peers", "this node knows no other node", join+bootstrap)
	}
}

// removeIdentity returns the commands after which the copy of a host is a node of its own.
// With the keys of the original, it would take that one's tunnels.
func removeIdentity(dir string) string {
	var paths []string
	for _, name := range []durable.Name{durable.Identity, durable.Claims, durable.WireGuardKey, durable.NextKey, durable.FormerKeys} {
		paths = append(paths, name.In(dir))
	}
	return text.Command("systemctl stop poplin; rm -f -- %s %s %s %s %s", paths...)
}

// maxListedPods is how many pods a problem names.
const maxListedPods = 10

// listPods joins the names of pods.
func listPods(pods []string) string {
	return strings.Join(text.Shorten(pods, maxListedPods), ", ")
}

// addClaimProblems adds the problems of this node's claims.
func (r *reporter) addClaimProblems(p *problems) {
	for _, own := range r.self.claimer.Claims {
		documented, containers := r.self.announcement.podsIn(own.Prefix)
		pods := slices.Concat(documented, containers)

		if own.Stage == ledger.Lost {
			remedy := removePods(documented, containers) + ", wait until this problem is gone, and add them again"
			if r.settings.CanClaim(own.Prefix, r.claims.ledger) {
				remedy = "systemctl restart poplin, which claims the subnet again"
			}
			p.add("subnet-lost", "subnet "+own.Prefix.String(),
				fmt.Sprintf("this node has lost subnet %s, so pods with its addresses are not endpoints", own.Prefix),
				remedy)
		} else if r.peers.roster.known && len(pods) > 0 && !r.settings.InPodRanges(own.Prefix) {
			p.add("subnet-former", "subnet "+own.Prefix.String(),
				fmt.Sprintf("subnet %s is outside the pod ranges, but pods still use it: %s", own.Prefix, listPods(pods)),
				removePods(documented, containers)+", and add them again, to give the pods new addresses; until then both ranges work")
		}
	}
}

// removePods says how to end pods, so that they give up their addresses.
func removePods(documented, containers []string) string {
	var steps []string
	if len(documented) > 0 {
		steps = append(steps, "delete the Pod documents of "+listPods(documented))
	}
	if len(containers) > 0 {
		steps = append(steps, "remove the containers of "+listPods(containers))
	}
	return cmp.Or(strings.Join(steps, " and "), "remove the pods with its addresses")
}
