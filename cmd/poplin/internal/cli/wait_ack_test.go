package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/wait"
)

func TestWaitOutlastsOutdatedHold(t *testing.T) {
	runDir := t.TempDir()
	listener, err := net.Listen("unix", filepath.Join(runDir, api.SocketName))
	must(t, err)

	// The daemon learns late that a peer has accepted the revision.
	firstQuestion := sync.OnceValue(time.Now)
	answer := func(w http.ResponseWriter, _ *http.Request) {
		peer := api.Peer{Name: "b", State: "alive", Revision: "new", Digest: "new"}
		if time.Since(firstQuestion()) < wait.ObstacleGrace+time.Second {
			peer.Revision = "old"
			peer.Digest = "old"
			peer.Delivery.Offered = "new"
			peer.Delivery.Held = "it removes too much"
		}

		status := api.Status{InSync: true, Revision: "new", Digest: "new", Rollout: &api.Rollout{Confirmed: "net"}, Peers: []api.Peer{peer}}
		_ = json.NewEncoder(w).Encode(status) // the client may have given up
	}
	daemon := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(answer)}}
	daemon.Start()
	defer daemon.Close()

	if code, _, errs := command(t, "wait", "revision", "new", "--all", "--run-dir", runDir); code != exit.Done {
		t.Errorf("code %d: %s", code, errs)
	}
}
