//gate:norace The tests take two minutes with the race detector.

package gitsync

import (
	"bytes"
	"context"
	"crypto/x509"
	"flag"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema/source"
)

const clusterDocument = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: test}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
`

// TestMain keeps the configuration of the user and of the machine away from git.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "GIT_") || strings.HasSuffix(strings.ToLower(name), "_proxy") {
			os.Unsetenv(name)
		}
	}

	os.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	os.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	_, _ = x509.SystemCertPool() // Go must not cache the SSL_CERT_FILE of a test

	_ = flag.Set("test.parallel", "8") // the tests mostly wait for the disk
	os.Exit(m.Run())
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shortDir returns a temporary directory whose path is short enough for sockets.
func shortDir(t testing.TB) string {
	dir, err := os.MkdirTemp("", "sync")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	return dir
}

func write(t testing.TB, file, content string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(file), 0o755))
	check(t, os.WriteFile(file, []byte(content), 0o644))
}

// shell runs commands in a directory, and returns their output.
func shell(t testing.TB, dir, commands string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command("sh", "-ec", commands)
	cmd.Dir = dir
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", commands, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for ticks := time.Tick(5 * time.Millisecond); !condition(); {
		select {
		case <-ticks:
		case <-deadline:
			t.Fatalf("timed out: %s", what)
		}
	}
}

// origin is a repository with a work tree.
type origin struct {
	t   testing.TB
	dir string
}

// newOrigin returns a repository with one commit of valid documents.
func newOrigin(t testing.TB, initFlags ...string) *origin {
	o := &origin{t, shortDir(t)}
	write(t, filepath.Join(o.dir, "cluster.yaml"), clusterDocument)
	o.commit("git init -q -b main " + strings.Join(initFlags, " ") + "; git config user.name Ada; git config user.email ada@example.com")
	return o
}

// commit commits what the commands change, and returns the commit.
func (o *origin) commit(commands string, flags ...string) string {
	o.t.Helper()
	commit := "git -c maintenance.auto=false commit -q --allow-empty -m change " + strings.Join(flags, " ")
	return shell(o.t, o.dir, commands+"\ngit add --all; "+commit+"; git rev-parse HEAD")
}

func (o *origin) head() string { return shell(o.t, o.dir, "git rev-parse HEAD") }

func (o *origin) settings() Settings { return Settings{URL: o.dir, NoSignatures: true} }

// running is an agent in this process.
type running struct {
	t    testing.TB
	dir  string
	log  bytes.Buffer // may be read after stop
	stop func()
}

// start runs an agent that by default fetches only at its start and on request.
func start(t testing.TB, o Options) *running {
	t.Helper()
	if o.Dir == "" {
		o.Dir = shortDir(t)
	}
	if o.Interval == 0 {
		o.Interval = time.Hour
	}
	if o.patience == 0 {
		o.patience = time.Minute
	}

	r := &running{t: t, dir: o.Dir}
	o.Log = slog.New(slog.NewTextHandler(&r.log, nil))
	agent, err := Open(o)
	check(t, err)

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- agent.Run(ctx) }()

	r.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(r.stop)

	// The first fetch must not race with the commits of the test.
	r.now(Request{})
	return r
}

func (r *running) now(request Request) Outcome {
	r.t.Helper()
	outcome, err := Now(r.t.Context(), r.dir, request)
	check(r.t, err)
	return outcome
}

func (r *running) link() string { return filepath.Join(r.dir, syncstate.Link) }

func (r *running) status() syncstate.Status {
	r.t.Helper()
	status, err := syncstate.Read(r.dir)
	check(r.t, err)
	return *status
}

// shows checks the revision in the status, and the one that the daemon would read.
func (r *running) shows(id string) {
	r.t.Helper()
	tree, err := source.Read(r.link())
	check(r.t, err)
	if status := r.status(); tree.Revision != id || status.Revision != id {
		r.t.Fatalf("the link has %s and the status %s, want %s", tree.Revision, status.Revision, id)
	}
}

// accepts fetches, and checks that the link then has a revision.
func (r *running) accepts(id string) {
	r.t.Helper()
	check(r.t, r.now(Request{}).Err())
	r.shows(id)
}

// refuses fetches, and checks that a revision is refused and the link stays.
func (r *running) refuses(id, reason string) {
	r.t.Helper()
	before, _ := os.Readlink(r.link())
	outcome := r.now(Request{})

	got := r.status().Refused
	if got == nil || got.Revision != id || !strings.Contains(got.Reason, reason) || got.Remedy == "" || outcome.Error != "" {
		r.t.Fatalf("refusal %+v and error %q, want a refusal of %s with %q", got, outcome.Error, id, reason)
	}
	if after, _ := os.Readlink(r.link()); after != before {
		r.t.Fatalf("the link has moved from %s to %s", before, after)
	}
}

// mirrors checks that the link has exactly the entries of a directory.
func (r *running) mirrors(dir string) {
	r.t.Helper()
	if diff := cmp.Diff(contents(r.t, dir), contents(r.t, r.link())); diff != "" {
		r.t.Fatalf("the documents differ (-want +got):\n%s", diff)
	}
}

// contents describes all entries below a directory, except for .git.
func contents(t testing.TB, dir string) map[string]string {
	found := make(map[string]string)
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
		case name == ".git":
			return fs.SkipDir
		case d.Type().IsRegular():
			var content []byte
			content, err = os.ReadFile(filepath.Join(dir, name))
			found[name] = string(content)
		default:
			target, _ := os.Readlink(filepath.Join(dir, name))
			found[name] = d.Type().String() + target
		}
		return err
	}))
	return found
}
