package report

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

func TestOldPeersAreOneAlert(t *testing.T) {
	got := tooOldPeers([]api.Peer{
		{Name: "beta", State: "alive", Digest: "sha256:1", Version: "0.3.0"},
		{Name: "gamma", State: "alive", Digest: "sha256:1"},
		{Name: "previous", State: "alive", Digest: "sha256:1", Version: record.PreviousRelease},
		{Name: "failed", State: "failed", Digest: "sha256:1", Version: "0.3.0"},
		{Name: "starting", State: "alive"},
		{Name: "router", State: "alive", External: true},
	})

	if len(got) != 1 || !got[0].IsAlert() || !strings.Contains(got[0].What, "too old on beta (0.3.0), gamma (0.1.0): ") {
		t.Errorf("got %+v", got)
	}
}

func TestStatusReportsTheReleaseThatAPeerPublishes(t *testing.T) {
	snap := roundtest.Snapshot(t, roundtest.Documents, record.Alive)
	snap.Result.Services = nil

	for release, want := range map[string]bool{"0.3.0": true, record.PreviousRelease: false} {
		info := record.Info{Digest: "sha256:1", Release: release, Backend: record.Backend{Kind: "vxlan"}}
		peer := peerlist.Peer{Peer: record.Peer{Name: "node-2", State: record.Alive, Info: info}}
		snap.Inputs.Members = peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{peer}}

		got := Status("node-1", revision.State{}, snap).Problems
		if isReported := len(got) == 1 && got[0].Code == "peer-too-old"; isReported != want {
			t.Errorf("%s: got %+v", release, got)
		}
	}
}
