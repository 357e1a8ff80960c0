package gitsync

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// fakeHost is a Host whose service manager runs the agent in this process. .ci/test-sync has real hosts.
type fakeHost struct {
	Host
	t               *testing.T
	etc             string
	agent           *running
	active, enabled map[string]bool
	out             strings.Builder
	patience        time.Duration // of the agent
}

func newFakeHost(t *testing.T) *fakeHost {
	h := &fakeHost{t: t, etc: shortDir(t), active: map[string]bool{}, enabled: map[string]bool{}}
	h.Host = Host{h.etc + "/config", h.etc + "/sync/settings.json", shortDir(t), os.Geteuid(), os.Getegid(), h.systemctl}
	return h
}

func (h *fakeHost) systemctl(_ context.Context, args ...string) error {
	verb, unit := args[0], args[len(args)-1]
	switch {
	case verb == "is-active" && !h.active[unit], verb == "is-enabled" && !h.enabled[unit]:
		return errors.New("exit status 1")
	case verb == "disable":
		delete(h.enabled, unit)
	case verb == "enable":
		for _, unit := range args[2:] {
			h.enabled[unit] = true
			h.active[unit] = true
		}
	case verb == "stop" || verb == "start" || verb == "restart":
		h.switchUnit(unit, verb != "stop")
	}
	return nil
}

// switchUnit starts or stops the agent or the timer, which conflict.
func (h *fakeHost) switchUnit(unit string, on bool) {
	if h.active[Unit] {
		h.agent.stop()
	}
	delete(h.active, Unit)
	delete(h.active, scriptTimer)

	if on {
		h.active[unit] = true
	}
	if h.active[Unit] {
		settings, err := LoadSettings(h.SettingsFile)
		check(h.t, err)
		h.agent = start(h.t, Options{Settings: settings, Dir: h.Dir, patience: h.patience})
	}
}

func (h *fakeHost) setUp(s Setup) (string, error) {
	s.Host = h.Host
	s.Out = &h.out
	return s.Run(h.t.Context())
}

// follows runs a Setup that must succeed.
func (h *fakeHost) follows(s Setup, commit string) {
	h.t.Helper()
	revision, err := h.setUp(s)
	check(h.t, err)
	h.agent.shows(commit)

	want := map[string]bool{Unit: true, daemonUnit: true}
	if revision != commit || syncstate.Find(h.Config) != h.Dir || !cmp.Equal(h.active, want) || !cmp.Equal(h.enabled, want) {
		h.t.Fatalf("revision %s, active %v, enabled %v\n%s", revision, h.active, h.enabled, &h.out)
	}
}

func TestSetupNewHost(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)
	h.follows(Setup{Settings: o.settings()}, o.head())
	h.follows(Setup{Settings: o.settings()}, o.commit(":"))

	if got := shell(t, h.etc, "stat -c '%n %a' * sync/*"); got != "config 777\nsync 750\nsync/settings.json 600" {
		t.Errorf("files:\n%s", got)
	}
}

func TestRepeatedSetupChangesNothing(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)
	s := Setup{Settings: o.settings()}

	for _, step := range []struct {
		what   string
		change func()
	}{
		{"a new host", func() {}},
		{"other settings", func() { s.Branch = "main" }},
		{"a new commit", func() { o.commit(":") }},
		{"a stopped daemon", func() { delete(h.active, daemonUnit) }},
		{"a disabled agent", func() { delete(h.enabled, Unit) }},
		{"a missing link", func() { check(t, os.Remove(h.Config)) }},
		{"a new gossip key", func() { s.Changed = true }},
	} {
		step.change()
		for _, isRepetition := range []bool{false, true} {
			h.out.Reset()
			h.follows(s, o.head())
			s.Changed = false

			out := h.out.String()
			if strings.HasPrefix(out, "Nothing changed") != isRepetition || isRepetition && strings.Count(out, "\n") != 1 {
				t.Errorf("%s, repeated %t:\n%s", step.what, isRepetition, out)
			}
		}
	}
}

func TestSetupKeepsTheDocuments(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)
	write(t, h.Config+"/a.yaml", "# now")
	write(t, h.Config+".before-sync/a.yaml", "# earlier")

	_, err := h.setUp(Setup{Settings: Settings{URL: o.dir, Path: "none", NoSignatures: true}})
	if _, ok := errors.AsType[*RefusedError](err); !ok || len(h.active)+len(h.enabled) > 0 || syncstate.Find(h.Config) != "" {
		t.Fatalf("%v; active %v, enabled %v", err, h.active, h.enabled)
	}

	h.follows(Setup{Settings: o.settings()}, o.head())
	if got := contents(t, h.etc); got["config.before-sync/a.yaml"] != "# earlier" || got["config.before-sync.2/a.yaml"] != "# now" {
		t.Errorf("files: %v", got)
	}
}

func TestSetupStartsNoDaemonForRefusedDocuments(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)

	refusal := errors.New("locked out")
	s := Setup{Settings: o.settings()}
	s.Admit = func(_ context.Context, dir string) error {
		if _, err := os.Stat(dir + "/allow.yaml"); err != nil {
			return refusal
		}
		return nil
	}

	if _, err := h.setUp(s); !errors.Is(err, refusal) || len(h.active)+len(h.enabled) > 0 || syncstate.Find(h.Config) != "" {
		t.Fatalf("%v; active %v, enabled %v", err, h.active, h.enabled)
	}
	h.follows(s, o.commit("echo '# allow' >allow.yaml"))
}

func TestSetupRestoresTheSettings(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)
	h.follows(Setup{Settings: o.settings()}, o.head())
	before := contents(t, h.etc)

	other := newOrigin(t)
	unrelated := other.commit("echo '# other' >x.yaml", "--amend")
	for want, s := range map[string]Settings{
		"has no line such as":                   {URL: o.dir, SSHSigners: h.SettingsFile},
		"or name another one with --branch":     {URL: o.dir, Branch: "none", NoSignatures: true},
		"no such file":                          {URL: o.dir, GPGKeys: h.etc + "/none"},
		"add --accept-rewrite " + unrelated[:7]: other.settings(),
	} {
		if _, err := h.setUp(Setup{Settings: s}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
		if diff := cmp.Diff(before, contents(t, h.etc)); diff != "" {
			t.Errorf("a failed setup has changed files:\n%s", diff)
		}
		h.agent.accepts(o.commit(":"))
	}

	h.follows(Setup{Settings: other.settings(), Request: Request{AcceptRewrite: unrelated}}, unrelated)
}

func TestFailedSetupKeepsTheTimeOfTheLastFetch(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)
	h.follows(Setup{Settings: o.settings()}, o.head())

	check(t, os.Rename(o.dir, o.dir+".away"))
	if _, err := h.setUp(Setup{Settings: Settings{URL: o.dir, Branch: "typo", NoSignatures: true}}); err == nil {
		t.Fatal("setup succeeds without a server")
	}
	if status, err := syncstate.Read(h.Dir); status == nil || status.Fetched.IsZero() {
		t.Errorf("status %+v: %v", status, err)
	}
}

func TestSetupTakesOverFromAScript(t *testing.T) {
	o := newOrigin(t)
	h := newFakeHost(t)
	h.active[scriptTimer] = true
	h.enabled[scriptTimer] = true

	last := o.commit(":")
	write(t, filepath.Join(h.Dir, revisionsDir, last, "cluster.yaml"), clusterDocument)
	shell(t, h.Dir, "ln -s revisions/"+last+" current; ln -s $PWD/current "+h.Config)

	shell(t, o.dir, "git reset -q --hard HEAD^")
	_, err := h.setUp(Setup{Settings: o.settings()})
	if status, _ := syncstate.Read(h.Dir); err == nil || status != nil || !h.active[scriptTimer] || !h.enabled[scriptTimer] {
		t.Fatalf("%v; status %v, active %v, enabled %v", err, status, h.active, h.enabled)
	}

	h.follows(Setup{Settings: o.settings()}, o.commit("git reset -q --hard "+last))
}

// fakeSSH is a server that knows the deploy key once the file access is beside it.
const fakeSSH = `#!/bin/sh
for last; do :; done
case " $* " in *" -G "*) printf 'hostname server\nport 22\n'; exit ;; esac
[ -e "$(dirname "$0")/access" ] || { echo 'git@server: Permission denied (publickey).' >&2; exit 255; }
exec sh -c "git ${last#git-}"
`

func TestSetupCreatesADeployKey(t *testing.T) {
	hosttest.Need(t, "ssh-keygen")
	bin := shortDir(t)
	check(t, os.WriteFile(bin+"/ssh", []byte(fakeSSH), 0o755))
	t.Setenv("GIT_SSH_COMMAND", bin+"/ssh")

	o := newOrigin(t)
	h := newFakeHost(t)
	s := Setup{Settings: Settings{URL: "git@server:" + o.dir, NoSignatures: true}, Confirm: func() bool { return false }}
	if _, err := h.setUp(s); err == nil || !strings.Contains(err.Error(), "Permission denied") {
		t.Fatalf("without access: %v", err)
	}

	s.Confirm = func() bool {
		write(t, bin+"/access", "")
		return true
	}
	h.follows(s, o.head())

	public := shell(t, h.etc, "ssh-keygen -y -f sync/ssh_key")
	if strings.Count(h.out.String(), public) != 2 {
		t.Errorf("both attempts must print the key %s:\n%s", public, &h.out)
	}
}

func TestSetupEnablesTheDeployerOnlyOnRequest(t *testing.T) {
	o, keys := newSignedOrigin(t)
	signed := Settings{URL: o.dir, SSHSigners: keys + "/signers"}
	h := newFakeHost(t)

	if _, err := h.setUp(Setup{Settings: o.settings(), Deploy: true}); err == nil || len(h.active) > 0 {
		t.Fatalf("without signatures: %v; active %v", err, h.active)
	}
	h.follows(Setup{Settings: signed}, o.commit(":", "-S"+keys+"/ada"))

	for _, s := range []Setup{{Settings: signed, Deploy: true}, {Settings: signed}, {Settings: o.settings()}} {
		_, err := h.setUp(s)
		check(t, err)

		warned := strings.Contains(h.out.String(), "deploys no more commits")
		if !h.enabled[deployUnit] || !h.active[deployUnit] || warned != s.NoSignatures {
			t.Fatalf("active %v, enabled %v\n%s", h.active, h.enabled, &h.out)
		}
	}
}
