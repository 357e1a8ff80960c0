package source

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// switchedFiles is the number of files in a version in the tests below.
const switchedFiles = 60

// version writes a tree in which every file contains the name of the version.
// One of the files exists only in this version.
func version(t *testing.T, dir, name string) {
	t.Helper()
	for i := range switchedFiles {
		write(t, strings.Repeat(name+"\n", 50), dir, fmt.Sprintf("d%d/f%02d.yaml", i%5, i))
	}
	write(t, name+"\n", dir, "only/only-"+name+".yaml")
}

// checkWhole checks that all files belong to one version and that none is missing.
func checkWhole(t *testing.T, tree Tree) string {
	t.Helper()
	all := contents(tree)
	name, _, _ := strings.Cut(all["d0/f00.yaml"], "\n")
	for path, content := range all {
		if strings.ReplaceAll(content, name+"\n", "") != "" || content == "" {
			t.Errorf("%s holds %.10q in a tree of version %q", path, content, name)
		}
	}
	if len(all) != switchedFiles+1 || all["only/only-"+name+".yaml"] == "" {
		t.Errorf("a tree of version %q with %d files", name, len(all))
	}
	return name
}

// switching prepares versions one and two and returns a function that delivers one.
type switching func(t *testing.T, dir, root string) func(name string)

// TestOnlyWholeVersions switches between two versions with each tool while a
// reader reads all the time. The last version of each batch must arrive.
func TestOnlyWholeVersions(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	needRsync(t)
	type following struct {
		accepted <-chan Tree
		change   func(name string)
	}
	all := make(map[string]following)
	for method, prepare := range map[string]switching{
		"git checkout in place": switchGit,
		"rsync":                 switchRsync(),
		"rsync --delay-updates": switchRsync("--delay-updates"),
		"cp -p":                 switchCopy,
		"symlink swap":          switchLink,
	} {
		dir := t.TempDir()
		root := filepath.Join(dir, "config")
		change := prepare(t, dir, root)
		all[method] = following{readBusily(t, root), change}
	}
	for burst := range 2 {
		name, other := [2]string{"one", "two"}[burst], [2]string{"two", "one"}[burst]
		end := time.After(2 * deadline)
		for range 3 {
			for _, f := range all {
				f.change(other)
				f.change(name)
			}
		}
		for method, f := range all {
			for got, count := "", 0; got != name; count++ {
				select {
				case tree := <-f.accepted:
					got = checkWhole(t, tree)
				case <-end:
					t.Fatalf("%s: version %s not accepted, after %d others", method, name, count)
				}
			}
		}
	}
}

// readBusily reads the root in a loop, without waiting for events as a Watcher
// does, and returns the accepted trees.
func readBusily(t *testing.T, root string) <-chan Tree {
	trees, stop, stopped := make(chan Tree, 1000), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		// Between two files, a copy by cp or rsync looks complete. The quiet
		// period is long enough for them to get processor time again.
		d, r := debouncer{quiet: 4 * time.Second}, newReader()
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
			}
			s := scanRoot(root)
			if d.decide(s, time.Now(), false).kind != readFiles {
				continue
			}
			if tree, err := r.read(root, s, func() *scan { return scanRoot(root) }); err == nil {
				d.accepted = s
				trees <- tree
			}
		}
	}()
	t.Cleanup(func() {
		close(stop)
		<-stopped
	})
	return trees
}

func switchGit(t *testing.T, _, root string) func(string) {
	git := func(args ...string) { command(t, root, "git", args...) }
	must(t, os.MkdirAll(root, 0o755))
	git("init", "-q", "-b", "main")
	for _, name := range []string{"one", "two"} {
		git("checkout", "-q", "--orphan", name)
		git("rm", "-qrf", "--ignore-unmatch", ".")
		version(t, root, name)
		git("add", "-A")
		git("commit", "-qm", name)
	}
	return func(name string) { git("checkout", "-qf", name) }
}

func switchRsync(flags ...string) switching {
	return func(t *testing.T, dir, root string) func(string) {
		version(t, filepath.Join(dir, "one"), "one")
		version(t, filepath.Join(dir, "two"), "two")
		return func(name string) {
			command(t, dir, "rsync", append([]string{"-aI", "--delete", name + "/", root + "/"}, flags...)...)
		}
	}
}

func switchCopy(t *testing.T, dir, root string) func(string) {
	version(t, filepath.Join(dir, "one"), "one")
	version(t, filepath.Join(dir, "two"), "two")
	must(t, os.Mkdir(root, 0o755))
	other := map[string]string{"one": "two", "two": "one"}
	return func(name string) {
		command(t, dir, "cp", "-pr", name+"/.", root)
		must(t, os.RemoveAll(filepath.Join(root, "only/only-"+other[name]+".yaml")))
	}
}

func switchLink(t *testing.T, dir, root string) func(string) {
	version(t, filepath.Join(dir, "one"), "one")
	version(t, filepath.Join(dir, "two"), "two")
	return func(name string) { swapLink(t, name, root) }
}

// TestReadWhileSwapped reads without a quiet period while a symbolic link is
// replaced all the time: the root, or one inside it. Trees must be complete.
func TestReadWhileSwapped(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Run("root", func(t *testing.T) {
		dir := t.TempDir()
		readWhileSwapped(t, filepath.Join(dir, "config"), filepath.Join(dir, "config"))
	})
	t.Run("ConfigMap volume", func(t *testing.T) {
		root := t.TempDir()
		for _, folder := range []string{"d0", "d1", "d2", "d3", "d4", "only"} {
			must(t, os.Symlink("..data/"+folder, filepath.Join(root, folder)))
		}
		readWhileSwapped(t, root, filepath.Join(root, "..data"))
	})
}

func readWhileSwapped(t *testing.T, root, link string) {
	version(t, filepath.Join(filepath.Dir(link), "..one"), "one")
	version(t, filepath.Join(filepath.Dir(link), "..two"), "two")
	swapLink(t, "..one", link)

	// A read succeeds only between two swaps, and takes several times as long on a busy machine or with the race detector.
	// So a refused read lengthens the pauses between swaps, and an accepted one shortens them again.
	const usualPause = 3 * time.Millisecond
	var slowness atomic.Int64
	pause := func() time.Duration { return rand.N(usualPause << slowness.Load()) }

	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(pause()):
				swapLink(t, [2]string{"..two", "..one"}[i%2], link)
			}
		}
	}()
	accepted, unstable := 0, 0
	for range 150 {
		tree, err := Read(root)
		switch {
		case errors.Is(err, ErrUnstable):
			unstable++
			slowness.Store(min(slowness.Load()+1, 10))
		case err != nil:
			t.Error(err)
		default:
			accepted++
			slowness.Store(max(slowness.Load()-1, 0))
			checkWhole(t, tree)
		}
	}
	close(stop)
	<-stopped
	if accepted == 0 {
		t.Error("no tree was accepted")
	}
	t.Logf("%d accepted, all complete; %d unstable", accepted, unstable)
}
