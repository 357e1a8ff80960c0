package gitsync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema/source"
)

// startProject runs an agent for a repository with a project that is no document.
func startProject(t *testing.T) (*origin, *running) {
	o := newOrigin(t)
	o.commit("mkdir -p app/data; touch app/data/.gitkeep; echo 0 >app/conf; echo /app/ >.poplinignore")

	a := start(t, Options{Settings: o.settings()})
	t.Cleanup(func() { a.stop(); shell(t, a.dir, "chmod -R u+rwx .") })
	a.settle()
	return o, a
}

func (r *running) strayWarnings() []syncstate.Warning {
	return slices.DeleteFunc(r.now(Request{}).Warnings, func(w syncstate.Warning) bool { return w.Code != syncstate.StrayFiles })
}

// keeps checks that exactly one file has a line, and that the status names it. It returns its path in the agent's directory.
func (r *running) keeps(line string) string {
	r.t.Helper()
	warnings := r.strayWarnings()

	file := shell(r.t, r.dir, "grep -rlx "+line+" revisions kept removed || :")
	if len(strings.Fields(file)) != 1 {
		r.t.Fatalf("%q is in the files %q", line, file)
	}
	linked, _ := os.Readlink(r.link())
	file = strings.Replace(file, linked, syncstate.Link, 1)

	for _, w := range warnings {
		place, names, _ := strings.Cut(w.What, " ")
		if strings.HasPrefix(filepath.Join(r.dir, file), place) && strings.Contains(names, filepath.Base(file)) && w.Remedy != "" {
			return file
		}
	}
	r.t.Fatalf("no warning names %s: %v", file, warnings)
	return ""
}

func TestStraysAreKept(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ file, change, place string }{
		"new directory":       {"app/db/rows", ":", "current"},
		"tracked directory":   {"app/data/rows.json", ":", "current"},
		"hidden file":         {".env", ":", "current"},
		"removed directory":   {"app/data/rows", "rm -r app", "current"},
		"changed and removed": {"app/conf", "rm app/conf", "current"},
		"changed file":        {"app/conf", ":", "kept/1"},
		"file for file":       {"app/x", "echo 1 >app/x", "kept/1"},
		"directory for file":  {"app/x", "mkdir app/x; echo 1 >app/x/y", "kept/1"},
		"file for directory":  {"app/data/rows", "rm -r app/data; echo 1 >app/data", "kept/1"},
		"document":            {"more/x.yaml", ":", "kept/1"},
		"no longer ignored":   {"app/x.json", "rm .poplinignore", "kept/1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, a := startProject(t)
			write(t, filepath.Join(a.link(), test.file), "precious\n")

			for _, change := range []string{test.change, ":"} {
				a.accepts(o.commit(change))
				if got, want := a.keeps("precious"), test.place+"/"+test.file; got != want {
					t.Fatalf("the file is %s, want %s", got, want)
				}
				if test.place != "current" {
					a.mirrors(o.dir)
				}

				a.stop()
				a = start(t, Options{Settings: o.settings(), Dir: a.dir})
			}

			check(t, os.Remove(filepath.Join(a.dir, test.place, test.file)))
			if warnings := a.strayWarnings(); len(warnings) > 0 || len(entryNames(a.dir+"/revisions")) != 2 {
				t.Errorf("without strays: %v, checkouts %v", warnings, entryNames(a.dir+"/revisions"))
			}
		})
	}
}

func TestStraysOfRelease030(t *testing.T) {
	t.Parallel()
	o, a := startProject(t)
	a.stop()
	shell(t, a.dir, "rm written; echo one >current/app/data/rows; cd revisions/spare-*; echo two >app/data/rows")

	o.commit("rm app/conf")
	a = start(t, Options{Settings: o.settings(), Dir: a.dir})
	second := a.keeps("two")

	for range 2 {
		a.accepts(o.commit(":"))
		if a.keeps("one") != "current/app/data/rows" || a.keeps("two") != second {
			t.Fatal("the copies have moved")
		}
	}
	if left := shell(t, a.dir, "find revisions -name conf"); left != "" {
		t.Errorf("files of the former commit stay: %s", left)
	}
}

func TestStraysWithOtherSources(t *testing.T) {
	t.Parallel()
	_, a := startProject(t)
	write(t, a.link()+"/app/data/rows", "precious\n")
	a.stop()

	other := newOrigin(t, "--object-format=sha256")
	a = start(t, Options{Settings: other.settings(), Dir: a.dir})
	check(t, a.now(Request{AcceptRewrite: other.head()}).Err())

	a.keeps("precious")
	if got := shell(t, a.dir, "cat "+strayListFile); got != a.link()+"/app/ (has data/rows)" {
		t.Errorf("strays: %s", got)
	}
}

func TestStraysInARetiredDirectory(t *testing.T) {
	t.Parallel()
	o, a := startProject(t)
	m := newMount(t, a.link(), "app/data")
	a.accepts(o.commit("rm -r app/data"))
	a.settle()

	check(t, m.root.WriteFile("rows", []byte("precious\n"), 0o644))
	shell(t, a.dir, fmt.Sprintf("cd removed; touch -d 2001-01-01 *; seq %d | xargs mkdir", maxRemoved))
	a.accepts(o.commit(":"))
	a.keeps("precious")

	a.accepts(o.commit("mkdir app/data; echo 1 >app/data/rows"))
	a.keeps("precious")
}

func TestKeptVersionsAreBounded(t *testing.T) {
	t.Parallel()
	o, a := startProject(t)
	m := newMount(t, a.link(), "app")

	for n := range maxKept + 2 {
		check(t, m.root.WriteFile("conf", fmt.Appendf(nil, "edit%d\n", n), 0o644))
		a.accepts(o.commit(":"))
		a.keeps(fmt.Sprint("edit", n))
		a.mirrors(o.dir)
	}
	if got := entryNames(a.dir + "/kept"); len(got) != maxKept {
		t.Errorf("versions: %v", got)
	}
}

func TestDataStaysBesideAFileThatIsStuck(t *testing.T) {
	t.Parallel()
	if !obeysPermissions(t) {
		return
	}

	for file, steps := range map[string][2]string{
		"app/data/settings": {"chmod 555 current/app/data", "chmod 755 current/app/data"},
		"app/conf": {"for n in $(seq 10); do mkdir -p kept/$n/app; touch kept/$n/app/conf; done; " +
			"echo x >current/app/conf", "rm -r kept"},
	} {
		o, a := startProject(t)
		shell(t, a.dir, "echo precious >current/app/db; "+steps[0])

		for n := range 2 {
			a.accepts(o.commit(fmt.Sprintf("echo new%d | tee app/other >%s", n, file)))
			a.settle()

			got := shell(t, a.dir, "cat current/app/db current/app/other; grep outdated "+strayListFile)
			if want := fmt.Sprintf("precious\nnew%d\n%s/%s (outdated)", n, a.link(), file); got != want {
				t.Fatalf("%q, want %q", got, want)
			}
			if warnings := fmt.Sprint(a.now(Request{}).Warnings); !strings.Contains(warnings, "cannot update "+file) {
				t.Errorf("warnings: %s", warnings)
			}
		}

		shell(t, a.dir, steps[1])
		a.accepts(o.head())
		a.settle()
		if got := shell(t, a.dir, "cat current/app/db current/"+file+"; grep -c outdated "+strayListFile+" || :"); got != "precious\nnew1\n0" {
			t.Errorf("after the remedy: %q", got)
		}
	}
}

func TestEmptyMountOutranksOtherLeftovers(t *testing.T) {
	t.Parallel()
	o, a := startProject(t)
	a.stop()
	shell(t, a.dir, "rm written; mkdir current/app/db; cd revisions/spare-*; echo x >app/log")
	m := newMount(t, a.link(), "app/db")

	a = start(t, Options{Settings: o.settings(), Dir: a.dir})
	a.accepts(o.commit(":"))
	a.settle()

	check(t, m.root.WriteFile("rows", []byte("precious\n"), 0o644))
	if got := a.keeps("precious"); got != "current/app/db/rows" {
		t.Errorf("the data is in %s", got)
	}
}

func TestCheckoutsAreBounded(t *testing.T) {
	t.Parallel()
	if !obeysPermissions(t) {
		return
	}

	o, a := startProject(t)
	const rounds = maxCheckouts + 2
	for range rounds {
		shell(t, a.link(), "mkdir state; echo '[' >state/db.json; chmod 555 state")
		a.accepts(o.head())
		a.settle()

		if tree, err := source.Read(a.link()); err != nil || len(tree.Files) != 1 {
			t.Fatalf("%d documents: %v", len(tree.Files), err)
		}
	}

	got := shell(t, a.dir, "ls revisions | wc -l; find revisions -name db.json | wc -l; grep -c db.json "+strayListFile)
	if want := fmt.Sprintf("%d\n%d\n%[2]d", maxCheckouts, rounds); got != want {
		t.Errorf("checkouts, files and listed files: %q, want %q", got, want)
	}
}

// TestDatabaseTakesOverADirectory makes a committed directory unreadable, as PostgreSQL does with its data.
func TestDatabaseTakesOverADirectory(t *testing.T) {
	t.Parallel()
	if !obeysPermissions(t) {
		return
	}

	o, a := startProject(t)
	shell(t, a.link(), "touch app/data/rows; chmod 0 app/data")

	for n := range 3 {
		a.accepts(o.commit(fmt.Sprintf("echo %d >app/conf", n)))
		a.settle()

		got := shell(t, a.dir, "cat current/app/conf delivered "+strayListFile)
		if want := fmt.Sprintf("%d\n%s\n%s/app/data/ (unreadable)", n, o.head(), a.link()); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
}

func TestPurge(t *testing.T) {
	t.Parallel()
	for change, want := range map[string]string{
		":": "",
		"echo x >current/app/conf; cd revisions/spare-*; mkdir -p db/empty; touch db/rows": "conf current empty rows",
		"rm written; mkdir .ssh; touch .ssh/key current/.env":                              ".env current key",
	} {
		_, a := startProject(t)
		if Purge(t.Context(), a.dir) == nil {
			t.Fatal("purged the directory of a running agent")
		}
		a.stop()

		shell(t, a.dir, change)
		check(t, Purge(t.Context(), a.dir))
		if got := shell(t, a.dir, `find . -mindepth 1 \( ! -type d -o -empty \) -printf '%f\n' | LC_ALL=C sort | xargs`); got != want {
			t.Errorf("%s: left %q, want %q", change, got, want)
		}
	}
}

func TestCompatibleInventory(t *testing.T) {
	const version1 = "version 1\ne69de29bb2d1d6434b8b29ae775ad8c2e48c5391 \"a b/\\xfc\\n\"\n"
	dir := t.TempDir()
	write(t, dir+"/written", version1)
	write(t, dir+"/a b/\xfc\n", "")

	c := &checkout{dir: dir, written: new(inventory)}
	c.written.load(dir)
	check(t, c.rescan())
	if got := c.strays(); !slices.Equal(got, []string{"written"}) {
		t.Errorf("strays: %q", got)
	}
}

func TestSetupAgainKeepsKeysAndOtherFiles(t *testing.T) {
	bin := shortDir(t)
	check(t, os.WriteFile(bin+"/ssh", []byte(fakeSSH), 0o755))
	t.Setenv("GIT_SSH_COMMAND", bin+"/ssh")
	shell(t, bin, "touch access; echo first >1; echo second >2")

	o := newOrigin(t)
	h := newFakeHost(t)
	write(t, h.etc+"/sync/ca/root.pem", "mine\n")
	for _, key := range []string{"/1", "/2", "/2"} {
		h.follows(Setup{Settings: Settings{URL: "git@server:" + o.dir, NoSignatures: true, SSHKey: bin + key}}, o.head())
	}
	h.follows(Setup{Settings: o.settings()}, o.head())

	if got := shell(t, h.etc, "cat sync/ca/root.pem sync/ssh_key*"); got != "mine\nsecond\nfirst" {
		t.Errorf("files: %q", got)
	}
}
