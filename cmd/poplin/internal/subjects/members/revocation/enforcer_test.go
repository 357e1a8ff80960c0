package revocation

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// host is a target in memory.
type host struct {
	reconciler.Target
	objects []reconciler.Object
	// ignoresPlans makes Apply succeed without an effect.
	ignoresPlans       bool
	isGossipRestricted bool
}

func (h *host) Observe(context.Context) (reconciler.Observation, error) {
	return reconciler.Observation{State: reconciler.NewState(&reconciler.Group{Name: "host", Objects: slices.Clone(h.objects)})}, nil
}

func (h *host) Apply(_ context.Context, plan reconciler.Plan, _ reconciler.State) error {
	for _, op := range plan {
		h.objects = slices.DeleteFunc(h.objects, func(o reconciler.Object) bool { return o == op.Before && !h.ignoresPlans })
	}
	return nil
}

func follow(t *testing.T, c *schema.Config) *revision.Follower {
	f := revision.NewFollower(slog.New(slog.DiscardHandler), t.TempDir(), subjects.Guards)
	f.SetCurrent(&revision.Revision{Config: c})
	return f
}

// enforce checks the host of node a once.
func (h *host) enforce(t *testing.T, c *schema.Config) *Enforcer {
	e := New(Options{
		Node: "a", Documents: follow(t, c), Targets: []reconciler.Target{h},
		Gossip:         func() peerlist.Snapshot { return peerlist.Snapshot{} },
		RestrictGossip: func() { h.isGossipRestricted = true },
		Spool:          durable.OpenSpool(t.TempDir(), ""), Log: slog.New(slog.DiscardHandler),
	})

	e.check(t.Context(), nil)
	return e
}

func peerAddress(address string) reconciler.Object {
	return object.Element{Set: object.SetPeers, Address: netip.MustParseAddr(address)}
}

func TestFormerMembersAreLockedOut(t *testing.T) {
	tunnelTo := func(node, subnet string) reconciler.Object {
		return object.TunnelPeer{Node: node, Subnet: netip.MustParsePrefix(subnet)}
	}
	client := object.WireGuardPeer{PublicKey: "revoked", Subnet: netip.MustParsePrefix("10.244.1.9/32")}

	ofB := []reconciler.Object{peerAddress("192.0.2.2"), tunnelTo("b", "10.244.2.0/24")}
	ofC := []reconciler.Object{peerAddress("192.0.2.3"), tunnelTo("c", "10.244.3.0/24")}

	h := &host{objects: slices.Concat(ofB, ofC, []reconciler.Object{client})}
	if e := h.enforce(t, roster(t, "a", "b")); !slices.Equal(h.objects, ofB) || e.Published() == unverified {
		t.Errorf("the host has %v, and publishes %q", h.objects, e.Published())
	}
	if !h.isGossipRestricted {
		t.Error("gossip still admits former members")
	}

	h = &host{objects: []reconciler.Object{client}}
	if h.enforce(t, roster(t)); len(h.objects) > 0 {
		t.Error("a client stays in a cluster without Node documents")
	}
}

func TestDeletionWithoutEffectConfirmsNothing(t *testing.T) {
	h := &host{objects: []reconciler.Object{peerAddress("192.0.2.3")}, ignoresPlans: true}
	e := h.enforce(t, roster(t, "a", "b"))

	var status api.Status
	e.Describe(&status)
	if e.Published() != unverified || len(status.Problems) != 1 || status.Problems[0].Code != "revocation-failed" {
		t.Errorf("the node publishes %q, with the problems %v", e.Published(), status.Problems)
	}
	if !h.isGossipRestricted {
		t.Error("the failure has left gossip open")
	}
}

// After a crash, the saved revision can be older than the saved revocations.
func TestRevocationOutlastsAnOlderRevision(t *testing.T) {
	spool := durable.OpenSpool(t.TempDir(), "")
	if err := spool.Save(durable.Revoked, []entry{{member: member{Name: "c"}}}); err != nil {
		t.Fatal(err)
	}

	documents := follow(t, roster(t, "a", "b", "c"))
	if _, err := Restore("a", documents, spool); err != nil {
		t.Fatal(err)
	}
	if c := documents.Current().Config; c.Node("c") != nil || c.Node("b") == nil {
		t.Errorf("the node admits %v", membersOf(c))
	}
}

func TestRevocationAfterASettledRound(t *testing.T) {
	h := &host{objects: []reconciler.Object{peerAddress("192.0.2.3")}}
	e := h.enforce(t, roster(t, "a", "b", "c"))
	e.AfterRound(reconciler.Round{})

	e.o.Documents.SetCurrent(&revision.Revision{Config: roster(t, "a", "b")})
	e.check(t.Context(), nil)
	if len(h.objects) > 0 {
		t.Errorf("the host still has %v", h.objects)
	}
}

// A round that began before a revocation can add the former member again.
func TestHostIsCheckedAgainAfterARunningRound(t *testing.T) {
	h := new(host)
	e := h.enforce(t, roster(t, "a", "b"))

	h.objects = []reconciler.Object{peerAddress("192.0.2.3")}
	e.AfterRound(reconciler.Round{})
	if len(h.objects) > 0 {
		t.Errorf("the host still has %v", h.objects)
	}
}

func TestFailingTargetLeavesNoOtherOpen(t *testing.T) {
	failing := &host{objects: []reconciler.Object{peerAddress("192.0.2.3")}, ignoresPlans: true}
	working := &host{objects: slices.Clone(failing.objects)}
	e := failing.enforce(t, roster(t, "a", "b"))

	e.o.Targets = append(e.o.Targets, working)
	e.check(t.Context(), nil)
	if len(working.objects) > 0 || e.Published() != unverified {
		t.Errorf("the second target has %v, and the node publishes %q", working.objects, e.Published())
	}
}

func TestGossipCannotKeepAReplacedKey(t *testing.T) {
	c := roster(t, "a", "b")
	c.Node("b").PublicKey = "new"

	var peer peerlist.Peer
	peer.Name = "b"
	peer.PublicKey = "old"
	a := newAccess(c, "a", peerlist.Snapshot{Peers: []peerlist.Peer{peer}})

	for key, want := range map[string]bool{"old": false, "new": true} {
		if got := a.allows(object.WireGuardPeer{PublicKey: key, Subnet: netip.MustParsePrefix("10.244.2.0/24")}); got != want {
			t.Errorf("the %s key is allowed: %t", key, got)
		}
	}
}
