package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

func TestWaitSynced(t *testing.T) {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	origin, syncDir, runDir := documents(t, podDocument), t.TempDir(), t.TempDir()
	commit := func(change string) string {
		cmd := exec.Command("sh", "-ec", change+`
			git add --all; git -c user.name=Ada -c user.email=ada@example.com commit -qm change; git rev-parse --short=7 HEAD`)
		cmd.Dir = origin
		out, err := cmd.Output()
		must(t, err)
		return strings.TrimSpace(string(out))
	}

	// The daemon is in sync with one revision. While it is behind, it applies the next one after its first answer.
	var applied, next atomic.Pointer[string]
	listener, err := net.Listen("unix", filepath.Join(runDir, api.SocketName))
	must(t, err)
	answer := func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Status{InSync: true, Revision: *applied.Swap(next.Load())}) // the client may have given up
	}
	daemon := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(answer)}}
	daemon.Start()
	defer daemon.Close()

	wait := func(timeout string) (int, string) {
		code, _, errs := command(t, "wait", "synced", "--sync-dir", syncDir, "--run-dir", runDir, "--timeout", timeout)
		return code, errs
	}

	saved := commit("git init -q -b main")
	applied.Store(&saved)
	next.Store(&saved)
	if code, errs := wait("100ms"); code != exit.Runtime || !strings.Contains(errs, "timed out") {
		t.Errorf("without an agent: code %d: %s", code, errs)
	}

	runSyncAgent(t, origin, syncDir)
	newest := commit("echo '# more' >b.yaml")
	next.Store(&newest)
	if code, errs := wait("1m"); code != exit.Done || *applied.Load() != newest {
		t.Errorf("after a commit: code %d at revision %s, want %s: %s", code, *applied.Load(), newest, errs)
	}

	for _, change := range []string{"echo '# not applied' >b.yaml", "echo '[' >b.yaml"} {
		commit(change)
		if code, errs := wait("300ms"); code != exit.Runtime {
			t.Errorf("%s: code %d: %s", change, code, errs)
		}
	}
}

func TestWaitSyncedWithRsync(t *testing.T) {
	runDir := t.TempDir()
	status := api.Status{InSync: true, Revision: "new", Digest: "sha256:2", Source: api.Source{Path: t.TempDir(), Revision: "new"}}
	status.Peers = []api.Peer{{Name: "beta", State: "alive", Revision: "old", Digest: "sha256:1"}}

	listener, err := net.Listen("unix", filepath.Join(runDir, api.SocketName))
	must(t, err)
	answer := func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(status) }
	daemon := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(answer)}}
	daemon.Start()
	defer daemon.Close()

	code, _, errs := command(t, "wait", "synced", "--all", "--sync-dir", t.TempDir(), "--run-dir", runDir)
	if code != exit.Runtime || strings.Contains(errs, "sync setup") || strings.Contains(errs, "timed out") {
		t.Errorf("code %d: %s", code, errs)
	}
	if !strings.Contains(errs, "beta follows revision old") || !strings.Contains(errs, "poplin wait revision") {
		t.Errorf("no advice: %s", errs)
	}
}
