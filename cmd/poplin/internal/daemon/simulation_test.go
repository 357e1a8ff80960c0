package daemon

import (
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// simulation is a cluster without kernels and gossip. Its nodes have all else that remembers
// earlier revisions: claims, the state directory and the compiler.
type simulation struct {
	t      *testing.T
	now    time.Time
	clock  ledger.Clock
	ledger *ledger.Ledger
	ranges []netip.Prefix // all that were pod ranges
	nodes  []*simulatedNode
	inodes uint64

	afterRound func(*simulatedNode) // optional
}

type simulatedNode struct {
	*node
	claimer    ledger.Claimer
	version    uint64
	namespaces map[string]uint64
	published  record.Peer
	result     round.Result
}

func newSimulation(t *testing.T, names ...string) *simulation {
	s := &simulation{t: t, now: time.Now(), ledger: ledger.New()}
	for _, name := range names {
		o := Options{Node: name, StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
		s.nodes = append(s.nodes, &simulatedNode{node: &node{process: &process{o: o}}, claimer: ledger.Claimer{Node: name, ID: name}})
	}

	s.restart()
	return s
}

// restart makes the nodes forget what is not in their state directories.
func (s *simulation) restart() {
	for _, n := range s.nodes {
		saved, err := loadState(n.o)
		if err != nil {
			s.t.Fatal(err)
		}
		n.saved, n.caches = saved, caches{}
	}
}

// follow runs the rounds of 40 seconds.
func (s *simulation) follow(r *revision.Revision) {
	for range 8 {
		s.now = s.now.Add(5 * time.Second)
		for _, n := range s.nodes {
			allowed := n.caches.deferral.Apply(r, n.o.Node)
			s.round(n, allowed, s.stepClaims(n, allowed))
		}
	}

	for _, n := range s.nodes {
		if err := n.result.State.Check(); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *simulation) stepClaims(n *simulatedNode, r runner.Allowed) peerlist.Snapshot {
	settings := membershipSettings(r, n.o.Node)
	s.ranges = schema.Outermost(slices.Concat(s.ranges, settings.PodCIDRs, settings.FormerCIDRs))
	settings.FormerCIDRs, settings.Nodes = s.ranges, map[string]bool{n.o.Node: true}
	for _, member := range settings.Roster {
		settings.Nodes[member.Name] = true
	}

	n.claimer, _ = n.claimer.Step(ledger.Inputs{
		Now: s.now, Policy: settings.Policy, Ledger: s.ledger, MayPropose: true, Alone: true, ConfirmAfter: time.Second,
		InUse: func(subnet netip.Prefix) bool {
			uses := func(p record.Pod) bool { return slices.ContainsFunc(p.Addresses, subnet.Contains) }
			return slices.ContainsFunc(n.published.Pods, uses)
		},
	}, &s.clock)
	n.version++
	s.ledger.Put(ledger.Entry{State: ledger.State{Node: n.o.Node, ID: n.o.Node, Version: n.version}, Claims: n.claimer.Published()})

	members := peerlist.Snapshot{Joined: true, Claims: n.claimer.Claims, Owners: s.ledger.Owners(settings.Policy)}
	for _, other := range s.nodes {
		if other != n && settings.Nodes[other.o.Node] && other.published.Name != "" {
			members.Peers = append(members.Peers, peerlist.Peer{Peer: other.published})
		}
	}
	return members
}

func (s *simulation) round(n *simulatedNode, r runner.Allowed, members peerlist.Snapshot) {
	in := inputs{namespaces: n.namespaces, Inputs: round.Inputs{
		Host: simulatedHost(r.Config, n.o.Node), Revision: r.Revision, Members: members, Gossip: true,
		Backends: n.saved.backends.all(), PodsUp: map[string]bool{},
	}}
	for name := range n.namespaces {
		in.PodsUp[name] = true
	}

	n.saved.addAddresses(&in, r)
	n.saveDNSHistory(in.dns)
	n.result = n.computeAndSaveAddresses(&in.Inputs)
	n.saveAddressHistory(n.result.AddressHistory)
	s.applyNamespaces(n)

	n.status.recordResult(in.Inputs, n.result)
	n.status.recordRound(reconciler.Round{Verified: true})
	if s.afterRound != nil {
		s.afterRound(n)
	}

	backend := round.ConfiguredBackend(r.Config.Cluster, n.o.Node)
	if _, err := n.saved.backends.setAnnounced(backend, s.now); err != nil {
		s.t.Fatal(err)
	}
	if _, err := n.saved.backends.removeExpired(true, s.now); err != nil {
		s.t.Fatal(err)
	}

	n.published = record.Peer{Name: n.o.Node, State: record.Alive, Pods: n.result.View.Self.Pods, Info: record.Info{
		Underlay: round.PublishedAddresses(r.Config, n.o.Node, in.Underlay.Addresses), Backend: backend, MTU: n.result.MTU,
		PublicKey: in.PublicKey, HasHostPods: true, Pools: n.result.View.Self.Pools,
	}}
}

// applyNamespaces creates and deletes network namespaces as the kernel would.
func (s *simulation) applyNamespaces(n *simulatedNode) {
	next := map[string]uint64{}
	if !n.result.Complete {
		maps.Copy(next, n.namespaces)
	}

	for _, o := range n.result.State.Objects() {
		if netns, ok := o.(object.Namespace); ok {
			if next[netns.Name] = n.namespaces[netns.Name]; next[netns.Name] == 0 {
				s.inodes++
				next[netns.Name] = s.inodes
			}
		}
	}
	n.namespaces = next
}

// simulatedHost returns a host that has whatever its Node document says.
func simulatedHost(c *schema.Config, name string) compile.Host {
	number := name[len(name)-1:]
	underlay := compile.Underlay{
		Link: "eth0", MTU: 1500, Addresses: goldentest.Addresses("192.0.2." + number),
		OnLink: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
	}
	if n := c.Node(name); n != nil {
		underlay.Addresses = round.PreferFamily(n.Addresses, c.Cluster.Overlay.UnderlayFamily)
		if n.MTU > 0 {
			underlay.MTU = n.MTU
		}
	}

	return compile.Host{
		Node: name, RunDir: "/run/poplin", Underlay: underlay, PublicKey: strings.Repeat(number, 42) + "A=",
		Resolver: schema.DNSConfig{Nameservers: goldentest.Addresses("127.0.0.53", "192.0.2.53")},
	}
}

// objects returns the desired objects of all nodes, and their claims. The order of a service's
// endpoints has no meaning, so it omits their slots.
func (s *simulation) objects() []string {
	var out []string
	for _, n := range s.nodes {
		for _, o := range n.result.State.Objects() {
			if e, ok := o.(object.Element); ok && e.Set == object.SetEndpoints {
				e.Slot = 0
				o = e
			}
			if f, ok := o.(object.File); ok {
				out = append(out, n.o.Node+": "+f.Path+": "+f.Content)
			}
			out = append(out, n.o.Node+": "+o.String())
		}

		for _, c := range n.claimer.Claims {
			out = append(out, n.o.Node+": claim "+c.Prefix.String()+" "+string(c.Stage))
		}
	}

	slices.Sort(out)
	return out
}
