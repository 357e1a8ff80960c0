package revocation

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// roster returns documents with nodes that have neither keys nor pinned subnets.
func roster(t *testing.T, names ...string) *schema.Config {
	text := "{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, " +
		"spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}"
	for i, name := range names {
		text += fmt.Sprintf("\n--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: %s}, spec: {addresses: [192.0.2.%d]}}", name, i+1)
	}
	return goldentest.Config(t, text)
}

func TestMembersThatOnlyGossipDescribes(t *testing.T) {
	subnet := func(n int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", n)) }
	source := func(n int) reconciler.Object { return object.Element{Set: object.SetPeerSubnets, Prefix: subnet(n)} }
	session := func(key, from string) reconciler.Object {
		return object.WireGuardPeer{PublicKey: key, Subnet: subnet(9), Endpoint: netip.MustParseAddrPort(from + ":51820")}
	}

	heard := peerlist.Snapshot{Owners: []ledger.Owner{{Node: "b"}, {Node: "c"}}, Peers: make([]peerlist.Peer, 2)}
	for i, name := range []string{"b", "c"} {
		heard.Owners[i].Prefix = subnet(i + 2)
		heard.Peers[i].Name, heard.Peers[i].PublicKey = name, name
	}

	for _, c := range []struct {
		gossip peerlist.Snapshot
		object reconciler.Object
		want   bool
	}{
		{heard, session("b", "198.51.100.1"), true},
		{heard, session("c", "192.0.2.3"), false},
		{heard, source(2), true},
		{heard, source(3), false},
		{peerlist.Snapshot{}, session("b", "192.0.2.2"), true},
		{peerlist.Snapshot{}, session("c", "192.0.2.3"), false},
		{peerlist.Snapshot{}, source(2), true},
		{peerlist.Snapshot{Joined: true}, source(3), false},
	} {
		if newAccess(roster(t, "a", "b"), "a", c.gossip).allows(c.object) != c.want {
			t.Errorf("%s with %+v: want %t", c.object, c.gossip, c.want)
		}
		if !newAccess(roster(t), "a", c.gossip).allows(c.object) {
			t.Errorf("%s is refused without Node documents", c.object)
		}
	}
}

func TestConfirmations(t *testing.T) {
	config := roster(t, "a", "b")
	before, after, pending := membersOf(roster(t, "a", "b", "c")), membersOf(config), membersOf(roster(t, "a", "b", "d"))
	d := documents{confirmed: after, running: after, newest: pending, nodes: config.Nodes}

	for name, c := range map[string]struct {
		members, digest               string
		isDead, isConfirmed, hasAlert bool
		isStopping, isUnverified      bool
	}{
		"has the same members":          {members: after.digest(), isConfirmed: true},
		"has applied what a holds back": {members: pending.digest(), isConfirmed: true},
		"lacks the commit":              {members: before.digest(), hasAlert: true},
		"has the commit, and fails":     {members: unverified, digest: "new", hasAlert: true},
		"does not answer":               {members: after.digest(), isDead: true},
		"is stopping":                   {members: after.digest(), isStopping: true, hasAlert: true},
		"has an unverified record":      {members: after.digest(), isUnverified: true, hasAlert: true},
		"publishes no members":          {digest: "new", hasAlert: true},
	} {
		peer := peerlist.Peer{Peer: record.Peer{Name: "b", State: record.Alive}}
		peer.Members, peer.Digest = c.members, c.digest
		peer.Stopping = c.isStopping
		peer.Unverified = c.isUnverified
		if c.isDead {
			peer.State = record.Failed
		}

		r, now := register{self: "a", confirmed: before}, time.Now()
		r.follow(d, now)
		r.confirm(d, peerlist.Snapshot{Peers: []peerlist.Peer{peer}})

		alerts := fmt.Sprint(r.problems(now.Add(deliveryTime)))
		if (len(r.list()[0].Unconfirmed) == 0) != c.isConfirmed || strings.Contains(alerts, "b may still admit node c") != c.hasAlert ||
			len(r.problems(now)) > 0 {
			t.Errorf("b %s: %+v, %s", name, r.list(), alerts)
		}

		if r.follow(documents{confirmed: before}, now); len(r.list()) > 0 {
			t.Errorf("after a revert: %+v", r.list())
		}
	}
}

func TestAReturnWithdrawsConfirmations(t *testing.T) {
	config := roster(t, "a", "b")
	with, without := membersOf(roster(t, "a", "b", "c")), membersOf(config)
	r := register{self: "a", confirmed: with}

	for _, step := range []struct {
		name        string
		here, there members
		unconfirmed string
		alerts      int
	}{
		{"removed", without, without, "[]", 0},
		{"b has the revert", without, with, "[b]", 0},
		{"the revert is on probation", with, with, "[a b]", 0},
		{"a has a second removal", without, with, "[b]", 1},
		{"both have it", without, without, "[]", 0},
	} {
		peer := peerlist.Peer{Peer: record.Peer{Name: "b", State: record.Alive}}
		peer.Members = step.there.digest()

		d := documents{confirmed: without, running: step.here, newest: step.here, nodes: config.Nodes}
		r.follow(d, time.Now())
		r.confirm(d, peerlist.Snapshot{Peers: []peerlist.Peer{peer}})

		got, alerts := fmt.Sprint(r.list()[0].Unconfirmed), r.problems(time.Now().Add(deliveryTime))
		if got != step.unconfirmed || len(alerts) != step.alerts {
			t.Errorf("%s: unconfirmed %s, %v", step.name, got, alerts)
		}
	}
}

func TestWhoConfirmsAClient(t *testing.T) {
	of := func(names ...string) documents {
		c := roster(t, names...)
		return documents{confirmed: membersOf(c), running: membersOf(c), newest: membersOf(c), nodes: c.Nodes}
	}

	// All peers are behind. The client has moved from c to b, and c lacks that commit too.
	var gossip peerlist.Snapshot
	for _, name := range []string{"b", "c", "d"} {
		gossip.Peers = append(gossip.Peers, peerlist.Peer{Peer: record.Peer{Name: name, State: record.Alive}})
	}
	gossip.Peers[1].Pods = []record.Pod{{Namespace: "default", Name: "ada"}}

	r := register{self: "a", confirmed: of("a", "b", "c", "d").confirmed}
	r.confirmed["default/ada"] = member{Name: "default/ada", Key: "k", Gateway: "b"}

	for i, d := range []documents{of("a", "b", "c", "d"), of("a", "c", "d")} {
		r.follow(d, time.Now())
		r.confirm(d, gossip)
		if got, want := fmt.Sprint(r.entries[0].Unconfirmed), []string{"[b c]", "[c d]"}[i]; got != want {
			t.Errorf("commit %d: unconfirmed %s, want %s", i, got, want)
		}
	}
}

func TestCompatibleMembersDigest(t *testing.T) {
	if got := (members{"a": {}, "default/b": {Key: "k"}}).digest(); got != "eb72d01e4873" {
		t.Errorf("digest %s", got)
	}
}

func TestCompatibleStateVersion5(t *testing.T) {
	const dir = "../../../compat/testdata/state-5"
	s, err := Restore("a", revision.NewFollower(slog.New(slog.DiscardHandler), dir, subjects.Guards), durable.OpenSpool(dir, ""))

	const want = "[{{default/ada izS9kWupCF5JzirAykfmqQ3LvoGB8t1BwgQMUouVjhE= vps} " +
		"uB3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE= 2026-12-29 12:00:00 +0000 UTC [vps]}]"
	if got := fmt.Sprint(s.entries); err != nil || got != want {
		t.Errorf("read %s", got)
	}
}
