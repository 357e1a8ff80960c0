package gitsync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema/parser"
)

// mount is an open directory. Like a bind mount, it stays with the inode when names and links change.
type mount struct {
	t    *testing.T
	root *os.Root
}

func newMount(t *testing.T, path ...string) mount {
	t.Helper()
	root, err := os.OpenRoot(filepath.Join(path...))
	check(t, err)
	t.Cleanup(func() { root.Close() })
	return mount{t, root}
}

// shows checks the content of a file. "" stands for a missing file.
func (m mount) shows(file, want string) {
	m.t.Helper()
	content, _ := m.root.ReadFile(file)
	if got := strings.TrimSpace(string(content)); got != want {
		m.t.Fatalf("%s in the mount of %s has %q, want %q", file, m.root.Name(), got, want)
	}
}

// settle returns when the agent has tidied up after its last fetch.
func (r *running) settle() { r.now(Request{}) }

func TestMountsFollow(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit("mkdir -p site/deep; echo 0 >site/deep/page")
	a := start(t, Options{Settings: o.settings()})

	var mounts []mount
	for n := 1; n <= 6; n++ {
		mounts = append(mounts, newMount(t, a.link(), "site/deep"))
		if n%3 == 0 {
			a.stop()
			a = start(t, Options{Settings: o.settings(), Dir: a.dir})
		}

		a.refuses(o.commit("echo refused >site/deep/page; echo '[' >bad.yaml"), "bad.yaml")
		for _, m := range mounts {
			m.shows("page", fmt.Sprint(n-1))
		}

		commit := o.commit(fmt.Sprintf("rm bad.yaml; echo %d >site/deep/page", n))
		a.accepts(commit)
		eventually(t, "the file "+deliveredFile, func() bool {
			content, _ := os.ReadFile(filepath.Join(a.dir, deliveredFile))
			return string(content) == commit+"\n"
		})
		for _, m := range mounts {
			m.shows("page", fmt.Sprint(n))
		}
	}
}

func TestMountsShowWholeFilesInOrder(t *testing.T) {
	t.Parallel()
	const lines = 20000
	o := newOrigin(t)
	version := func(n int) string {
		return o.commit(fmt.Sprintf("mkdir -p site; yes %d | head -n %d >site/page", n, lines))
	}
	version(0)
	a := start(t, Options{Settings: o.settings()})
	m := newMount(t, a.link(), "site")

	ctx, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	defer reader.Wait()
	defer cancel()
	reader.Go(func() {
		for newest := byte('0'); ctx.Err() == nil; {
			content, err := m.root.ReadFile("page")
			if err != nil || len(content) != 2*lines || content[0] < newest {
				t.Errorf("after version %c: %d bytes of %.1q, %v", newest, len(content), content, err)
				return
			}
			newest = content[0]
		}
	})

	for n := 1; n <= 6; n++ {
		a.accepts(version(n))
	}
}

func TestMountsOfChangingDirectories(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit("mkdir -p site/deep; echo 0 >site/deep/page")
	a := start(t, Options{Settings: o.settings()})
	first := newMount(t, a.link(), "site/deep")
	a.accepts(o.commit(":"))
	second := newMount(t, a.link(), "site/deep")

	for _, step := range []struct{ change, file, want string }{
		{"mv site/deep/page site/deep/index", "index", "0"},
		{"rm site/deep/index; mkdir site/deep/index; echo 1 >site/deep/index/page", "index/page", "1"},
		{"rm -r site/deep/index; echo 2 >site/deep/index", "index", "2"},
		{"rm -r site", "index", ""},
		{"mkdir -p site/deep; echo 3 >site/deep/index", "index", "3"},
		{"rm -r site; echo file >site", "index", ""},
		{"rm site; mkdir -p site/deep; echo 4 >site/deep/index", "index", "4"},
	} {
		a.accepts(o.commit(step.change))
		a.stop()
		a = start(t, Options{Settings: o.settings(), Dir: a.dir})
		a.settle()

		a.mirrors(o.dir)
		first.shows(step.file, step.want)
		second.shows(step.file, step.want)
	}
}

func TestMountsSurviveEdits(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit("mkdir site; echo 0 >site/page")
	a := start(t, Options{Settings: o.settings()})
	m := newMount(t, a.link(), "site")

	shell(t, a.link(), "echo edited >site/page")
	a.accepts(o.head())
	a.settle()
	m.shows("page", "0")

	a.accepts(o.commit("echo 1 >site/page"))
	a.settle()
	m.shows("page", "1")
}

// obeysPermissions reports whether the modes of files bind the test. For root, it runs the test again without
// the capabilities that override them, and adopts its result.
func obeysPermissions(t *testing.T) bool {
	const variable = "POPLIN_TEST_OBEYS_PERMISSIONS"
	if os.Getuid() != 0 || os.Getenv(variable) != "" {
		return true
	}

	runtime.LockOSThread() // the bounding set belongs to the thread, which ends with the test
	for _, capability := range []uintptr{unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH} {
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, capability, 0, 0, 0); err != nil {
			hosttest.Skip(t, fmt.Errorf("cannot drop capabilities: %w", err))
		}
	}

	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

// TestForeignFiles has a directory that the agent cannot remove, as a container can leave it in a writable mount.
func TestForeignFiles(t *testing.T) {
	if !obeysPermissions(t) {
		return
	}

	o := newOrigin(t)
	o.commit("mkdir site; echo 0 >site/page")
	a := start(t, Options{Settings: o.settings()})
	t.Cleanup(func() { a.stop(); shell(t, a.dir, "chmod -R u+rwx .") })
	m := newMount(t, a.link(), "site")
	shell(t, a.link(), "mkdir site/data; touch site/data/x; chmod 0 site/data")

	for n := 1; n <= 4; n++ {
		a.accepts(o.commit(fmt.Sprintf("echo %d >site/page", n)))
		a.settle()
		a.mirrors(o.dir)
		m.shows("page", fmt.Sprint(n))
	}
	if entries, _ := os.ReadDir(filepath.Join(a.dir, revisionsDir)); len(entries) != 3 {
		t.Errorf("checkouts: %v", entries)
	}
}

func TestExecutableFiles(t *testing.T) {
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})

	a.accepts(o.commit("echo true >run; chmod +x run"))
	shell(t, a.link(), "test -x run && test ! -x cluster.yaml")
	a.accepts(o.commit("chmod -x run"))
	shell(t, a.link(), "test ! -x run")
}

// leftByRelease020 returns a directory whose spare has a refused commit, and a mount of that spare.
func leftByRelease020(t *testing.T, o *origin) (string, mount) {
	dir := shortDir(t)
	commit := o.commit("mkdir site; echo good >site/page")
	shell(t, dir, fmt.Sprintf(`mkdir -p revisions/%[1]s; cp -r %[2]s/* revisions/%[1]s; ln -s revisions/%[1]s current
		cp -r revisions/%[1]s revisions/spare-X; cd revisions/spare-X; echo refused >site/page; echo '[' >bad.yaml`, commit, o.dir))
	return dir, newMount(t, dir, "revisions/spare-X/site")
}

func TestMountsOfRelease020(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	dir, spare := leftByRelease020(t, o)
	linked := newMount(t, dir, "current/site")

	a := start(t, Options{Settings: o.settings(), Dir: dir})
	a.settle()
	spare.shows("page", "good")

	a.accepts(o.commit("echo better >site/page"))
	a.settle()
	spare.shows("page", "better")
	linked.shows("page", "better")
}

func TestTidyWithoutAFetch(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ before, want string }{
		"good link":          {":", "good"},
		"damaged link":       {"truncate -s0 current/cluster.yaml current/site/page", "refused"},
		"interrupted switch": {"touch " + switchingFile, "refused"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, spare := leftByRelease020(t, newOrigin(t))
			shell(t, dir, test.before)

			s := &store{dir: dir, parser: parser.New()}
			check(t, s.tidy(t.Context(), nil))
			spare.shows("page", test.want)
		})
	}
}

func TestFailedReadChangesNoFile(t *testing.T) {
	c := &checkout{dir: filepath.Join(shortDir(t), "a", "b")}
	write(t, filepath.Join(c.dir, "first"), "old")
	write(t, filepath.Join(c.dir, "gone"), "old")

	r := &revision{files: map[string]blob{"first": {id: "1"}, "second": {id: "2"}}}
	r.read = func(_ context.Context, files []string, write writeFunc) error {
		return errors.Join(write(files[0], strings.NewReader("new")), io.ErrUnexpectedEOF)
	}

	s := &store{dir: filepath.Join(c.dir, "../..")}
	if err := s.update(t.Context(), c, r); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	m := newMount(t, c.dir)
	m.shows("first", "old")
	m.shows("gone", "old")
}

// TestRecurringForeignFiles has a directory that returns behind the link, as Docker creates it for ./data:/data.
func TestRecurringForeignFiles(t *testing.T) {
	t.Parallel()
	if !obeysPermissions(t) {
		return
	}

	for name, test := range map[string]struct {
		file, mode string
		reused     bool
	}{
		"readable":   {"data/db", "555", true},
		"ignored":    {"compose/data/db.json", "0", true},
		"a document": {"data/db.yaml", "555", false},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOrigin(t)
			o.commit("mkdir site compose; echo 0 >site/page; touch compose/x; echo /compose/ >.poplinignore")
			a := start(t, Options{Settings: o.settings()})
			t.Cleanup(func() { a.stop(); shell(t, a.dir, "chmod -R u+rwx .") })
			m := newMount(t, a.link(), "site")

			for range 10 {
				shell(t, a.link(), fmt.Sprintf("[ -e %[1]s ] || { mkdir %[1]s; echo '#' >%[2]s; chmod %[3]s %[1]s; }",
					filepath.Dir(test.file), test.file, test.mode))
				if a.now(Request{}).Switched == test.reused {
					t.Fatalf("switched: %t", test.reused)
				}
				a.accepts(o.commit(":"))
			}

			a.accepts(o.commit("echo 1 >site/page"))
			a.settle()
			m.shows("page", "1")
			if got := shell(t, a.dir, "cat "+deliveredFile); got != o.head() {
				t.Errorf("delivered %s, want %s", got, o.head())
			}
			if entries, _ := os.ReadDir(filepath.Join(a.dir, revisionsDir)); test.reused && len(entries) != 2 {
				t.Errorf("checkouts: %v", entries)
			} else if !test.reused {
				a.mirrors(o.dir)
			}
		})
	}
}
