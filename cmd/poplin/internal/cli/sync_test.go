package cli

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/setup"
)

func TestSyncUsage(t *testing.T) {
	for args, want := range map[string]string{
		"run /srv/net": "choose whose commits to trust",
		"run https://ada:s3cret@127.0.0.1/net --no-signatures": "put a URL with credentials into the file",
		"run --branch main":                       "need a URL",
		"run --interval 0":                        "must be positive",
		"setup https://ada:s3cret@127.0.0.1/net":  "choose whose commits to trust",
		"setup https://ada:s3cret/@127.0.0.1/net": "percent-encoded",
		"setup -":                   "the URL must have",
		"now --accept-rewrite HEAD": "is not a commit",
	} {
		code, out, errs := command(t, strings.Fields("sync "+args)...)
		if code != exit.Usage || !strings.Contains(errs, want) || strings.Contains(out+errs, "s3cret") {
			t.Errorf("%s: code %d, want %q in:\n%s%s", args, code, want, out, errs)
		}
	}
}

func TestSyncNow(t *testing.T) {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	origin := documents(t, podDocument)
	commit := func(change string) {
		cmd := exec.Command("sh", "-ec", change+"; git add --all; git -c user.name=Ada -c user.email=ada@example.com commit -qm change")
		cmd.Dir = origin
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	commit("git init -q -b main")

	dir := t.TempDir()
	now := func(wantCode int, want string) {
		t.Helper()
		if code, out, errs := command(t, "sync", "now", "--sync-dir", dir); code != wantCode || !strings.Contains(out+errs, want) {
			t.Fatalf("code %d, want %d and %q in:\n%s%s", code, wantCode, want, out, errs)
		}
	}
	now(exit.Runtime, "is not running")

	runSyncAgent(t, origin, dir)
	now(exit.Done, "Already at")
	commit("echo '# more' >b.yaml")
	now(exit.Done, "Switched to")
	commit("ln -s nowhere gone")
	now(exit.Done, "Warning: this host lacks the target of 1 symbolic link: gone\n  Remedy: ")
	commit("echo '[' >b.yaml")
	now(exit.Invalid, "b.yaml:1")
	commit("git branch -m other; rm b.yaml")
	now(exit.Runtime, "cannot fetch")
}

// runSyncAgent runs `poplin sync run` in this process until the test ends, and waits for its first revision.
func runSyncAgent(t *testing.T, origin, dir string) {
	root := newRootCommand(cmdutil.Options{})
	root.SetArgs([]string{"sync", "run", origin, "--no-signatures", "--sync-dir", dir, "--interval", "1h"})
	root.SetErr(io.Discard)

	done := make(chan error, 1)
	go func() { done <- root.ExecuteContext(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for ticks := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-ticks {
		if _, err := os.Stat(filepath.Join(dir, "current")); err == nil {
			return
		}
	}
	t.Fatal("the agent has installed no revision")
}

func TestInstallGossipKey(t *testing.T) {
	t.Chdir(t.TempDir())
	key := provision.NewGossipKey()
	files := map[string][]byte{"first": key, "windows": asUTF16(string(key)), "second": provision.NewGossipKey(), "text": []byte("text\n")}
	for name, content := range files {
		if err := cmdutil.CreateFile(name, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	for _, step := range []struct{ from, want string }{
		{"", "pass the key of the cluster"},
		{"text", "is not a gossip key"},
		{"first", ""},
		{"second", "differs from"},
		{"first", ""},
		{"windows", ""},
		{"", ""},
	} {
		err := setup.InstallGossipKey(step.from, "installed")
		if (err == nil) != (step.want == "") || err != nil && !strings.Contains(err.Error(), step.want) {
			t.Errorf("from %q: %v, want %q", step.from, err, step.want)
		}
	}

	if info, err := os.Stat("installed"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}
