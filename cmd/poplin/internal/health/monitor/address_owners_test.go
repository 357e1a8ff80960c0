package monitor

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

func TestReleasedAddresses(t *testing.T) {
	pod := func(name, app string, host byte) record.Pod {
		p := record.Pod{Namespace: "shop", Name: name, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, host})}}
		if app != "" {
			p.Digests = record.DigestLabels(map[string]string{"app": app})
		}
		return p
	}

	var missing record.Pod
	for name, test := range map[string]struct {
		rounds        []record.Pod
		atOnce, later bool
	}{
		"unchanged":         {rounds: []record.Pod{pod("a", "", 2), pod("a", "", 2)}},
		"renamed container": {rounds: []record.Pod{pod("a", "web", 2), pod("b", "web", 2)}},
		"upgraded node":     {rounds: []record.Pod{pod("a", "", 2), pod("a", "web", 2)}},
		"paused":            {rounds: []record.Pod{pod("a", "web", 2), missing, pod("a", "web", 2)}},
		"ended":             {rounds: []record.Pod{pod("a", "web", 2), missing}, later: true},
		"renumbered":        {rounds: []record.Pod{pod("a", "", 2), pod("a", "", 3)}, later: true},
		"replaced":          {rounds: []record.Pod{pod("a", "", 2), pod("b", "", 2)}, atOnce: true},
		"reused":            {rounds: []record.Pod{pod("a", "web", 2), missing, pod("a", "job", 2)}, atOnce: true},
	} {
		owners, start := NewAddressOwners(nil, nil), time.Now()
		for _, p := range test.rounds {
			owners.update(map[string][]record.Pod{"node-2": {p}}, start)
		}

		atOnce, later := owners.take(start), owners.take(start.Add(vacancyLimit))
		if a := netip.MustParseAddr("10.0.0.2"); atOnce[a] != test.atOnce || later[a] != test.later {
			t.Errorf("%s: released at once %v, and later %v", name, atOnce, later)
		}
	}
}

// TestAddressMovesToAnotherNode gives the subnet of a failed node to another one, and removes the failed node later.
func TestAddressMovesToAnotherNode(t *testing.T) {
	address, subnets := netip.MustParseAddr("10.0.0.2"), []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	peer := func(name string, subnets []netip.Prefix) record.Peer {
		pod := record.Pod{Namespace: "shop", Name: name, Addresses: []netip.Addr{address}}
		return record.Peer{Name: name, Subnets: subnets, Pods: []record.Pod{pod}}
	}
	before, after := peer("old", subnets), peer("new", subnets)
	failed := before
	failed.Subnets = nil

	config := &schema.Config{Cluster: &schema.Cluster{NetworkPolicy: schema.PolicyEnforce}, Policies: []*schema.NetworkPolicy{{}}}
	owners := NewAddressOwners(nil, nil)
	released := func(peers ...record.Peer) bool {
		var snap round.Snapshot
		snap.LastRound.Verified = true
		snap.Inputs.Revision = &revision.Revision{Config: config}
		snap.Result.View = view.View{Peers: peers}
		owners.Finish(snap)

		return owners.take(time.Now().Add(vacancyLimit))[address]
	}

	if got := []bool{released(before), released(failed, after), released(after)}; !slices.Equal(got, []bool{false, true, false}) {
		t.Errorf("released at the start, at the move and at the removal: %v", got)
	}
}

// TestVacancyWaitsForRounds pauses a container, which may return unnoticed while the rounds fail.
func TestVacancyWaitsForRounds(t *testing.T) {
	address := netip.MustParseAddr("10.0.0.2")
	owners, start := NewAddressOwners(nil, nil), time.Now()
	owners.update(map[string][]record.Pod{"node-2": {{Name: "a", Addresses: []netip.Addr{address}}}}, start)
	owners.update(map[string][]record.Pod{}, start)

	owners.Finish(round.Snapshot{}) // not verified
	if owners.take(start.Add(vacancyLimit))[address] {
		t.Error("the address is released although the pods are not known")
	}

	owners.update(map[string][]record.Pod{}, start)
	if !owners.take(start.Add(vacancyLimit))[address] {
		t.Error("the address is not released after the next round")
	}
}

// fakeDeleter fails with err, or else records the addresses.
type fakeDeleter struct {
	err     error
	deleted map[netip.Addr]bool
}

func (f *fakeDeleter) DeleteConnections(_ context.Context, addresses map[netip.Addr]bool) error {
	if f.err == nil {
		f.deleted = addresses
	}
	return f.err
}

func TestFailedDeletionIsAProblem(t *testing.T) {
	address := netip.MustParseAddr("10.0.0.2")
	kernel := &fakeDeleter{err: errors.New("not supported")}
	owners := NewAddressOwners(kernel, slog.New(slog.DiscardHandler))
	for _, name := range []string{"a", "b"} {
		owners.update(map[string][]record.Pod{"node-2": {{Name: name, Addresses: []netip.Addr{address}}}}, time.Now())
	}

	owners.deleteConnections(t.Context())
	if got := owners.Problems(round.Snapshot{}); len(got) != 1 || !strings.Contains(got[0].What, "not supported") {
		t.Errorf("problems: %v", got)
	}

	kernel.err = nil
	owners.deleteConnections(t.Context())
	if got := owners.Problems(round.Snapshot{}); len(got) > 0 || !kernel.deleted[address] {
		t.Errorf("the second attempt deleted %v, and left the problems %v", kernel.deleted, got)
	}
}

func TestFailedDeletionEndsWithEnforcement(t *testing.T) {
	address := netip.MustParseAddr("10.0.0.2")
	owners := NewAddressOwners(&fakeDeleter{err: errors.New("not supported")}, slog.New(slog.DiscardHandler))
	for _, name := range []string{"a", "b"} {
		owners.update(map[string][]record.Pod{"node-2": {{Name: name, Addresses: []netip.Addr{address}}}}, time.Now())
	}
	owners.deleteConnections(t.Context())

	owners.update(nil, time.Now())
	owners.deleteConnections(t.Context())
	if got := owners.Problems(round.Snapshot{}); len(got) > 0 {
		t.Errorf("problems while no policy is enforced: %v", got)
	}
}
