package push

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema/source"
)

// files has contents by path. A content that starts with "-> " is a link.
type files = map[string]string

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, dir string, all files) string {
	t.Helper()
	for name, content := range all {
		file := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))

		if target, isLink := strings.CutPrefix(content, "-> "); isLink {
			must(t, os.Symlink(target, file))
		} else {
			must(t, os.WriteFile(file, []byte(content), 0o644))
		}
	}
	return dir
}

// read returns the files of a directory, without those of the journal.
func read(t *testing.T, dir string) files {
	t.Helper()
	all := files{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case name == source.PushDir:
			return fs.SkipDir
		case err != nil || entry.IsDir():
		case entry.Type() == fs.ModeSymlink:
			all[name], err = os.Readlink(filepath.Join(dir, name))
			all[name] = "-> " + all[name]
		default:
			var content []byte
			content, err = os.ReadFile(filepath.Join(dir, name))
			all[name] = string(content)
		}
		return err
	}))
	return all
}

func expectFiles(t *testing.T, dir string, want files) {
	t.Helper()
	if diff := cmp.Diff(want, read(t, dir)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", dir, diff)
	}
}

// offer returns a host's directory with an offer of some files, its change, and what the host would receive.
func offer(t *testing.T, host string, all files) (Directory, Change, *bytes.Buffer) {
	t.Helper()
	c, err := NewCopy(t.Context(), write(t, t.TempDir(), all), t.TempDir())
	must(t, err)
	filter, err := source.ParseFilter(c.Patterns)
	must(t, err)

	d := Directory{Path: host, Files: c.Files, Filter: filter}
	change, err := d.Compare()
	must(t, err)

	var contents bytes.Buffer
	must(t, c.Send(&contents, change.Write))
	return d, change, &contents
}

func pushTo(t *testing.T, host string, all files) (change Change, kept string) {
	t.Helper()
	d, change, contents := offer(t, host, all)
	kept, err := d.Receive(change, contents)
	must(t, err)
	return change, kept
}

func TestHostHasExactlyTheDocuments(t *testing.T) {
	host := filepath.Join(t.TempDir(), "config")
	pushTo(t, host, files{"a.yaml": "1", "gone.yaml": "1", "edited.yaml": "1", "old/page.html": "1", "notes.txt": "1", "www/a.html": "1"})
	www, _ := os.Stat(filepath.Join(host, "www"))

	stay := files{"notes.txt": "edited", "data/db.json": "ignored", ".hidden.yaml": "1", "www/upload.png": "1", "log": "-> notes.txt"}
	aside := files{
		"edited.yaml": "edited", "nodes/removed.yaml": "1", "shared": "-> ../shared", ".revision": "former", "sub": "-> www", "file/x": "1",
	}
	write(t, write(t, host, stay), aside)

	next := files{"a.yaml": "2", "edited.yaml": "2", "sub/b.yaml": "2", "file": "2", "www/b.html": "2", ".poplinignore": "data/"}
	change, kept := pushTo(t, host, next)

	maps.Copy(stay, next)
	expectFiles(t, host, stay)
	expectFiles(t, kept, aside)

	if want := []string{".revision", "edited.yaml", "file", "nodes/removed.yaml", "shared", "sub"}; !slices.Equal(change.MoveAside, want) {
		t.Errorf("named %q, want %q", change.MoveAside, want)
	}
	if _, err := os.Stat(filepath.Join(host, "old")); err == nil {
		t.Error("the folder of a deleted file is left")
	}
	if now, _ := os.Stat(filepath.Join(host, "www")); !os.SameFile(www, now) {
		t.Error("a container that mounts www would have lost it")
	}
	if _, change, _ := offer(t, host, next); !change.IsEmpty() {
		t.Errorf("a repetition would change %+v", change)
	}
}

var (
	before = files{"a/policy.yaml": "1", "b.yaml": "1", "c": "1", "d/e.yaml": "1"}
	after  = files{"z/policy.yaml": "2", "b.yaml": "2", "c/f.yaml": "2", "d": "2", "stray.yaml": "2"}
)

func TestIncompleteFilesChangeNothing(t *testing.T) {
	host := t.TempDir()
	pushTo(t, host, before)

	d, change, contents := offer(t, host, after)
	for size := range contents.Len() {
		if _, err := d.Receive(change, bytes.NewReader(contents.Bytes()[:size])); err == nil {
			t.Fatalf("%d bytes were enough", size)
		}

		must(t, Finish(host))
		expectFiles(t, host, before)
	}
	if left, _ := filepath.Glob(filepath.Join(host, stagingPrefix+"*")); len(left) > 0 {
		t.Errorf("left %q", left)
	}
}

// TestFinishAfterEachRename stops the journal after each of its steps, as a power failure would.
func TestFinishAfterEachRename(t *testing.T) {
	for steps, isDone := 0, false; !isDone; steps++ {
		host := t.TempDir()
		pushTo(t, host, before)
		write(t, host, files{"stray.yaml": "by hand"})

		d, change, contents := offer(t, host, after)
		w, err := openWriter(host)
		must(t, err)
		must(t, d.stage(w, stagingPrefix+"1", keptDir+"/1", change, contents))
		must(t, w.Rename(stagingPrefix+"1", source.PushReady))

		var all []func() error
		for _, list := range []string{source.PushReady + "/" + outList, source.PushReady + "/" + inList} {
			s, err := load(host, list)
			must(t, err)
			for _, r := range s.Renames {
				all = append(all, func() error { return errors.Join(w.makeFolders(filepath.Dir(r.To)), w.Rename(r.From, r.To)) })
			}
			all = append(all, func() error { return w.carryOut(list) })
		}
		for _, step := range all[:steps] {
			must(t, step())
		}
		isDone = steps == len(all)
		must(t, w.Close())

		must(t, Finish(host))
		expectFiles(t, host, after)
		expectFiles(t, filepath.Join(host, keptDir, "1"), files{"stray.yaml": "by hand"})
		if _, err := os.Stat(filepath.Join(host, "a")); err == nil || IsInterrupted(host) {
			t.Fatalf("an empty folder or the journal is left after %d steps", steps)
		}
	}
}

// TestFinishVersion1 has the files that the first release with push leaves after a power failure. They must never change.
func TestFinishVersion1(t *testing.T) {
	const sumOf2 = "d4735e3a265e16eee03f59718b9b5d03019c07d8b6c51f90da3a666eec13ab35"
	host := write(t, t.TempDir(), files{
		"old.yaml":                      "1",
		".poplin-push/ready/0":          "2",
		".poplin-push/ready/files.json": `{"version":1,"files":{"new.txt":{"sha256":"` + sumOf2 + `","size":1}}}`,
		".poplin-push/ready/out.json":   `{"version":1,"renames":[{"from":"old.yaml","to":".poplin-push/ready/deleted-0"}]}`,
		".poplin-push/ready/in.json": `{"version":1,"renames":[{"from":".poplin-push/ready/0","to":"new.txt"},` +
			`{"from":".poplin-push/ready/files.json","to":".poplin-push/files.json"}]}`,
	})

	must(t, Finish(host))
	expectFiles(t, host, files{"new.txt": "2"})

	pushTo(t, host, files{"a.yaml": "3"})
	expectFiles(t, host, files{"a.yaml": "3"})
}

func TestOvertakenPushChangesNothing(t *testing.T) {
	host := t.TempDir()
	pushTo(t, host, before)

	d, change, contents := offer(t, host, files{"a/policy.yaml": "1", "b.yaml": "3"})
	pushTo(t, host, after)

	if _, err := d.Receive(change, contents); !errors.Is(err, ErrChanged) {
		t.Errorf("got %v", err)
	}
	expectFiles(t, host, after)
}

func TestOvertakenEditOfTheSameFile(t *testing.T) {
	host := t.TempDir()
	pushTo(t, host, files{"a.yaml": "1"})

	d, change, contents := offer(t, host, files{"a.yaml": "planned without the policy"})
	pushTo(t, host, files{"a.yaml": "with a policy"})

	if _, err := d.Receive(change, contents); !errors.Is(err, ErrChanged) {
		t.Errorf("got %v", err)
	}
	expectFiles(t, host, files{"a.yaml": "with a policy"})
}

func TestModes(t *testing.T) {
	dir := write(t, t.TempDir(), files{"key": "", "script": "", "shared": ""})
	for name, mode := range map[string]fs.FileMode{"key": 0o600, "script": 0o775, "shared": 0o666} {
		must(t, os.Chmod(filepath.Join(dir, name), mode))
	}

	d := Directory{Path: t.TempDir(), Files: copyOf(t, dir).Files}
	change, err := d.Compare()
	must(t, err)
	_, err = d.Receive(change, strings.NewReader(""))
	must(t, err)

	for name, want := range map[string]fs.FileMode{"key": 0o600, "script": 0o755, "shared": 0o644} {
		if info, err := os.Stat(filepath.Join(d.Path, name)); err != nil || info.Mode() != want {
			t.Errorf("%s: %v, %v; want %v", name, info, err, want)
		}
	}
}

func TestFIFOFailsBeforeTheChange(t *testing.T) {
	d := Directory{Path: t.TempDir(), Files: Manifest{"a.yaml": {}}}
	must(t, syscall.Mkfifo(filepath.Join(d.Path, "queue"), 0o600))

	if _, err := d.Compare(); err == nil || !strings.Contains(err.Error(), "queue is no regular file") {
		t.Errorf("got %v", err)
	}
}

func TestHostRefusesNames(t *testing.T) {
	for _, names := range [][]string{{"../a"}, {"/a"}, {"."}, {".poplin-push/files.json"}, {"a", "a/b"}} {
		d := Directory{Path: t.TempDir(), Files: Manifest{}}
		for _, name := range names {
			d.Files[name] = File{}
		}

		if _, err := d.Compare(); err == nil {
			t.Errorf("%q was accepted", names)
		}
	}
}
