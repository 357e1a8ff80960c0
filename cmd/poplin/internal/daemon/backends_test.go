package daemon

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

func TestFormerBackends(t *testing.T) {
	dir := t.TempDir()
	start := time.Now()
	at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
	udp, vxlan, routes := record.Backend{Kind: "udp", Port: 8285}, record.Backend{Kind: "vxlan", Port: 8472, VNI: 1}, record.Backend{Kind: "host-gw"}
	reopen := func() *backendHistory {
		t.Helper()
		b, err := openBackendHistory(durable.OpenSpool(dir, ""))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	b := reopen()
	ready := func(own record.Backend, seconds int) {
		t.Helper()
		if _, err := b.setAnnounced(own, at(seconds)); err != nil {
			t.Fatal(err)
		}
	}
	want := func(list ...record.Backend) {
		t.Helper()
		if diff := cmp.Diff(list, b.all()); diff != "" {
			t.Error(diff)
		}
	}
	expire := func(agreed bool, seconds, next int) {
		t.Helper()
		got, err := b.removeExpired(agreed, at(seconds))
		if err != nil {
			t.Fatal(err)
		}
		if next < 0 && !got.IsZero() || next >= 0 && !got.Equal(at(next)) {
			t.Errorf("next check after %v, want %d s", got.Sub(start), next)
		}
	}
	ready(udp, 0)
	want(udp)
	expire(true, 0, -1)
	ready(vxlan, 1)
	want(vxlan, udp)
	b = reopen()
	// The former backend expires once all nodes have agreed for 10 seconds.
	expire(false, 2, 601)
	expire(true, 60, 70)
	expire(false, 65, 601)
	expire(true, 66, 76)
	want(vxlan, udp)
	expire(true, 76, -1)
	want(vxlan)
	want(reopen().all()...)
	// A backend can become current again. Former direct routes stay valid for
	// as long, too: unencapsulated packets are accepted.
	ready(udp, 100)
	ready(routes, 101)
	want(routes, vxlan, udp)
	ready(vxlan, 102)
	want(vxlan, udp, routes)
	// The former backend expires even if the nodes never agree.
	expire(false, 700, 701)
	expire(false, 701, 702)
	expire(false, 702, -1)
	want(vxlan)
}

func TestAllNodesFollow(t *testing.T) {
	peers := func(list ...peerlist.Peer) peerlist.Snapshot {
		return peerlist.Snapshot{Joined: true, Peers: list}
	}
	late := peerlist.Peer{Peer: record.Peer{Name: "node-2", State: record.Alive, Info: record.Info{Digest: "old"}}}
	failed, router := late, late
	failed.State, router.External = record.Failed, true
	for name, c := range map[string]struct {
		members peerlist.Snapshot
		want    bool
	}{
		"alone":                  {peers(), true},
		"not joined":             {peerlist.Snapshot{}, false},
		"one is behind":          {peers(late), false},
		"one has failed":         {peers(failed), true},
		"one has no daemon":      {peers(router), true},
		"an alive one is behind": {peers(router, peerlist.Peer{Peer: record.Peer{State: record.Alive, Info: record.Info{Digest: "new"}}}, late), false},
	} {
		if got := round.AllNodesFollow(c.members, "new"); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestAllPeersSwitched(t *testing.T) {
	cluster := &schema.Cluster{Overlay: schema.Overlay{Backend: schema.BackendWireGuard, Port: 51820}}
	next, former := round.ConfiguredBackend(cluster, "node-2"), record.Backend{Kind: "vxlan", Port: 8472}

	for name, c := range map[string]struct {
		info record.Info
		want bool
	}{
		"applied":            {record.Info{Digest: "new", Backend: next}, true},
		"a pod has failed":   {record.Info{Digest: "new", Backend: next, Unapplied: "cannot add netns default_db"}, true},
		"the backend failed": {record.Info{Digest: "new", Backend: former, Unapplied: "cannot add wireguard"}, false},
		"behind":             {record.Info{Digest: "old", Backend: former}, false},
	} {
		peer := peerlist.Peer{Peer: record.Peer{Name: "node-2", State: record.Alive, Info: c.info}}
		in := round.Inputs{
			Revision: &revision.Revision{Digest: "new", Config: &schema.Config{Cluster: cluster}},
			Members:  peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{peer}},
		}
		if got := allPeersSwitched(in); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
