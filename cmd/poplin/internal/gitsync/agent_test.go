package gitsync

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

func TestFollows(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"sha1", "sha256"} {
		t.Run(format, func(t *testing.T) {
			o := newOrigin(t, "--object-format="+format)
			a := start(t, Options{Settings: o.settings()})
			a.shows(o.head())

			for _, change := range []string{
				"mkdir -p a/b; echo '# one' >a/b/x.yaml; echo text >'a/sp ace.txt'",
				"ln -s a/b/x.yaml link.yaml",
				"rm -r a link.yaml; echo file >a",
				"rm a; mkdir c; ln -s c a; : >c/empty.yaml",
				"rm a; mkdir a; echo '# two' >a/y.yaml",
				"echo '* export-ignore text eol=crlf' >.gitattributes; echo other >.revision",
				":",
			} {
				a.accepts(o.commit(change))
				a.mirrors(o.dir)
			}

			if outcome := a.now(Request{}); outcome.Switched || outcome.Fetched.IsZero() || !outcome.StaleAfter.After(outcome.Fetched) {
				t.Errorf("without a change: %+v", outcome)
			}
			a.stop()
			if entries, _ := os.ReadDir(filepath.Join(a.dir, revisionsDir)); len(entries) != 2 {
				t.Errorf("checkouts: %v", entries)
			}
		})
	}
}

func TestSubjects(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})

	accepted := o.commit(":", `-m 'body'`)
	a.accepts(accepted)
	refused := o.commit("echo '[' >bad.yaml")
	for range 15 {
		refused = shell(t, o.dir, `git commit -q --allow-empty -m "$(printf '<b>\033[2J %0999d' 0)"; git rev-parse HEAD`)
		a.refuses(refused, "bad.yaml")
	}

	status := a.status()
	if got := status.Subject("main@" + accepted[:7]); got != "change" {
		t.Errorf("subject of the installed commit: %q", got)
	}
	if got := status.Subject(refused[:7]); !strings.HasPrefix(got, "<b>") || strings.Contains(got, "\033") || len(got) > 200 {
		t.Errorf("subject of the refused commit: %q", got)
	}
	if len(status.Commits) >= 15 {
		t.Errorf("the status keeps all of %d commits", len(status.Commits))
	}
}

// TestRandomChanges compares the recycled checkouts with git's, also after refused revisions.
func TestRandomChanges(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	random := rand.New(rand.NewPCG(1, 2))
	names := []string{"a", "b", "a/a", "a/b", "a/a/a", "b/a"}

	for n := range 30 {
		name := names[random.IntN(len(names))]
		change := "for d in a a/a b; do [ -d $d ] || rm -f $d; done; "
		change += fmt.Sprintf(`rm -rf %s bad.yaml; mkdir -p "$(dirname %[1]s)"; `, name)
		change += []string{":", fmt.Sprint("echo ", n%3, " >", name)}[min(random.IntN(4), 1)]
		change += "; find a b -depth -type d -empty -delete 2>/dev/null || true"

		if random.IntN(4) == 0 {
			a.refuses(o.commit(change+"; echo '[' >bad.yaml"), "bad.yaml")
			continue
		}
		a.accepts(o.commit(change))
		a.mirrors(o.dir)
	}
}

func TestWritesOnlyWhatChanged(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	stamp := func() string { return shell(t, a.dir, "stat -c '%i %z' current/cluster.yaml") }

	first := stamp()
	a.accepts(o.commit("echo '# 1' >x.yaml"))
	a.accepts(o.commit("echo '# 2' >x.yaml"))
	if again := stamp(); again != first {
		t.Errorf("an unchanged file was %s, and is %s", first, again)
	}
}

func TestBranchAndPath(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit("git switch -qc live/eu")
	o.commit("mkdir -p 'hosts/n*t' hosts/net; mv cluster.yaml 'hosts/n*t'; echo '[' | tee x.yaml >hosts/net/x.yaml")
	a := start(t, Options{Settings: Settings{URL: "file://" + o.dir, Branch: "live/eu", Path: "./hosts/n*t/", NoSignatures: true}})
	a.mirrors(filepath.Join(o.dir, "hosts/n*t"))

	a.accepts(o.commit("echo outside >README"))
	a.refuses(o.commit("ln -s ../../x.yaml 'hosts/n*t/out.yaml'"), "the documents are invalid: out.yaml:1")
	a.refuses(o.commit("ln -sf ../../../x.yaml 'hosts/n*t/out.yaml'"), "out.yaml: symbolic link")
	a.refuses(o.commit("rm -r 'hosts/n*t'"), "it has no directory hosts/n*t")
	a.refuses(o.commit("ln -s net 'hosts/n*t'"), "it has no directory hosts/n*t")
}

func TestRefusesDocuments(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	good := o.head()

	for change, reason := range map[string]string{
		"echo 'spce: {}' >>cluster.yaml":            `the documents are invalid: cluster.yaml:5:1: unknown field "spce"`,
		"rm cluster.yaml":                           "it has no *.yaml",
		"ln -s /etc/passwd x.yaml":                  "x.yaml: symbolic link out of the root",
		"ln -s .. up":                               "up: symbolic link out of the root",
		"ln -s ../../current/cluster.yaml old.yaml": "old.yaml: symbolic link out of the root",
		`echo '[' >"$(printf 'a\033\nb.yaml')"`:     "b.yaml:1",
	} {
		a.refuses(o.commit(change), reason)
		if got := a.status().Refused.Reason; strings.ContainsAny(got, "\n\033") {
			t.Errorf("the reason has control characters: %q", got)
		}
		shell(t, o.dir, "git reset -q --hard "+good)
	}

	a.accepts(good)
	a.accepts(o.commit("echo '[' >draft.yaml; echo draft.yaml >.poplinignore"))
}

func TestRefusesNames(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})

	for _, name := range []string{"..", ".git"} {
		commit := shell(t, o.dir, `tree=$({ git ls-tree HEAD; printf '040000 tree %s\t`+name+`\n' "$(git rev-parse HEAD:)"; } | git mktree)
			git update-ref HEAD "$(git commit-tree -p HEAD -m name "$tree")"; git rev-parse HEAD`)
		a.refuses(commit, "forbidden name")
		shell(t, o.dir, "git update-ref HEAD HEAD^")
	}
}

func TestMovesOnlyForwards(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	first := o.head()
	second := o.commit("echo '# 2' >x.yaml")
	a := start(t, Options{Settings: o.settings()})

	shell(t, o.dir, "git reset -q --hard HEAD^")
	a.refuses(first, "it does not descend from "+second[:7])
	rewritten := o.commit("echo '# 3' >x.yaml")
	a.refuses(rewritten, "it does not descend")

	// A new clone lacks the installed commit.
	a.stop()
	check(t, os.RemoveAll(filepath.Join(a.dir, cloneDir)))
	a = start(t, Options{Settings: o.settings(), Dir: a.dir})
	a.refuses(rewritten, "it does not descend")

	if a.now(Request{AcceptRewrite: first}).Refused == nil {
		t.Fatal("accepting one commit has accepted another")
	}
	check(t, a.now(Request{AcceptRewrite: rewritten[:7]}).Err())
	a.accepts(rewritten)
}

func TestRepairs(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]string{
		"empty objects":     "chmod -R u+w repository.git; find repository.git/objects -type f -exec truncate -s0 {} +",
		"missing objects":   "find repository.git/objects -type f -delete",
		"empty repository":  "chmod -R u+w repository.git; find repository.git -type f -exec truncate -s0 {} +",
		"empty reference":   ": >repository.git/" + tipRef,
		"locks":             "touch repository.git/config.lock repository.git/packed-refs.lock repository.git/" + tipRef + ".lock",
		"empty documents":   "truncate -s0 current/*",
		"missing documents": "rm -r revisions",
		"broken status":     `printf '{"sou\0\0' >status.json`,
		"left link":         "ln -s nowhere current.new",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrigin(t)
			a := start(t, Options{Settings: o.settings()})
			a.stop()

			shell(t, a.dir, damage)
			a = start(t, Options{Settings: o.settings(), Dir: a.dir})
			a.accepts(o.head())
			a.mirrors(o.dir)
			a.accepts(o.commit("echo '# new' >x.yaml"))
			a.mirrors(o.dir)
		})
	}
}

func TestRepairsOnRequest(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	a.refuses(o.commit("echo '[' >x.yaml"), "x.yaml")

	shell(t, a.dir, "touch repository.git/"+tipRef+".lock")
	a.accepts(o.commit("rm x.yaml"))
}

func TestUndoesEdits(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})

	const edit = "echo '# edited' >>current/cluster.yaml; mkdir current/more; mkfifo current/more/fifo"
	shell(t, a.dir, edit)
	a.accepts(o.head())
	a.mirrors(o.dir)

	// The edited checkout becomes the spare.
	shell(t, a.dir, edit)
	a.accepts(o.commit(":"))
	a.accepts(o.commit(":"))
	a.mirrors(o.dir)
}

func TestUnreachableSource(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	good := o.head()
	a.refuses(o.commit("echo '[' >x.yaml"), "x.yaml")
	fetched := a.status().Fetched

	shell(t, o.dir, "mv .git away")
	a.now(Request{})
	a.stop()
	if n := strings.Count(a.log.String(), "cannot fetch"); n != 1 || strings.Contains(a.log.String(), "repaired") {
		t.Errorf("log:\n%s", &a.log)
	}

	a = start(t, Options{Settings: o.settings(), Dir: a.dir})
	a.shows(good)
	if s := a.status(); !strings.Contains(s.Error, "git repository") || s.Refused == nil || !s.Fetched.Equal(fetched) {
		t.Errorf("status: %+v", s)
	}

	a.accepts(o.commit("mv away .git; rm x.yaml"))
}

func TestFetchesByItself(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings(), Interval: 10 * time.Millisecond})
	commit := o.commit(":")
	eventually(t, "the next fetch", func() bool { return a.status().Revision == commit })
}

func TestFetchesOnHints(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})

	if info, err := os.Stat(filepath.Join(a.dir, syncstate.HintSocket)); err != nil || info.Mode().Perm()&0o002 == 0 {
		t.Errorf("the daemon cannot write to the socket: %v, %v", info, err)
	}
	for range 2 * hintBurst {
		commit := o.commit(":")
		check(t, syncstate.Hint(a.dir, syncstate.Label(commit)))
		eventually(t, "the fetch for a hint", func() bool { return a.status().Revision == commit })
	}
}

func TestOneAgentInADirectory(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	if _, err := Open(Options{Settings: o.settings(), Dir: a.dir}); err == nil || !strings.Contains(err.Error(), "another") {
		t.Errorf("a second agent: %v", err)
	}
	a.accepts(o.head())

	a.stop()
	if _, err := Now(t.Context(), a.dir, Request{}); err == nil || !strings.Contains(err.Error(), "is not running") {
		t.Errorf("without an agent: %v", err)
	}
}

// TestUnlockWithSharedFile has a second descriptor, as a child process does before exec.
func TestUnlockWithSharedFile(t *testing.T) {
	dir := t.TempDir()
	lock, err := lockDir(dir)
	check(t, err)

	shared, err := unix.FcntlInt(lock.file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(shared)
	check(t, lock.Close())

	lock, err = lockDir(dir)
	check(t, err)
	check(t, lock.Close())
}
