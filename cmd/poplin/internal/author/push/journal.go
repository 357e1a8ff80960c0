package push

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

// A host writes the new files, and two lists of renames, into a staging folder. One rename makes that folder source.PushReady.
// Before this rename, a failure leaves the old tree. After it, the daemon takes no tree, and Finish completes the new one.
const (
	stagingPrefix = source.PushDir + "/staging-"
	// recordFile has the manifest of the last push.
	recordFile = source.PushDir + "/files.json"
	// keptDir has a folder for each push that has moved something aside.
	keptDir = source.PushDir + "/kept"

	// The lists. Each is removed before the next one begins, because the second one puts new files at the paths of the first.
	outList = "out.json"
	inList  = "in.json"

	formatVersion = 1
)

// stored is the content of recordFile, or of a list.
type stored struct {
	Version int      `json:"version"`
	Files   Manifest `json:"files,omitempty"`
	Renames []rename `json:"renames,omitempty"`
	// Vacated has folders that have lost a file. They are removed after the renames if they are empty.
	Vacated []string `json:"vacated,omitempty"`
}

// rename has two paths below the directory.
type rename struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// load returns the zero value for a missing file.
func load(dir, name string) (s stored, err error) {
	file := filepath.Join(dir, name)
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}

	if err := json.Unmarshal(content, &s); err != nil {
		return s, fmt.Errorf("%s is damaged (%w); delete its folder, and push again", file, err)
	}
	if s.Version != formatVersion {
		return s, fmt.Errorf("%s has version %d, which this release of Poplin does not know; upgrade it", file, s.Version)
	}
	return s, s.Files.check()
}

func readRecord(dir string) (Manifest, error) {
	record, err := load(dir, recordFile)
	return record.Files, err
}

// writer changes a directory. No link leads it out of that.
type writer struct {
	*os.Root
	// owner gets all that root creates, so that the directory's owner can still use rsync.
	owner *syscall.Stat_t
}

func openWriter(dir string) (writer, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return writer{}, err
	}

	root, err := os.OpenRoot(dir)
	return writer{root, info.Sys().(*syscall.Stat_t)}, err
}

// setOwnerAndMode is for a new entry. Its mode must not depend on the umask, because containers of any user read their mounts.
func (w writer) setOwnerAndMode(name string, mode fs.FileMode) error {
	if os.Geteuid() == 0 && w.owner.Uid != 0 {
		if err := w.Lchown(name, int(w.owner.Uid), int(w.owner.Gid)); err != nil {
			return err
		}
	}
	return w.Chmod(name, mode)
}

func (w writer) makeFolders(name string) error {
	if _, err := w.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := w.makeFolders(path.Dir(name)); err != nil {
		return err
	}

	if err := w.Mkdir(name, 0o700); err != nil {
		return err
	}
	return w.setOwnerAndMode(name, 0o755)
}

// lock waits until no other process completes a push. The end of the process unlocks, too.
func (w writer) lock() (unlock func() error, err error) {
	folder, err := w.Open(source.PushDir)
	if err != nil {
		return nil, err
	}

	if err := syscall.Flock(int(folder.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, folder.Close())
	}
	return folder.Close, nil
}

// ErrChanged means that the directory is no longer the one for which a change was found.
var ErrChanged = errors.New("the host's directory has changed since the plan, so it got nothing; push again")

// Receive makes a change. contents has the files of c.Write, as Copy.Send writes them. It returns the folder with c.MoveAside.
// Whenever the process or the host dies, the directory has the old files, or Finish gives it the new ones.
func (d Directory) Receive(c Change, contents io.Reader) (kept string, err error) {
	if last, err := readRecord(d.Path); err == nil && c.IsEmpty() && maps.Equal(last, d.Files) {
		return "", nil
	}

	if err := os.Mkdir(d.Path, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	w, err := openWriter(d.Path)
	if err != nil {
		return "", err
	}
	defer w.Close()

	staging := stagingPrefix + rand.Text()
	defer w.RemoveAll(staging)

	kept = path.Join(keptDir, time.Now().UTC().Format("2006-01-02T150405.000Z"))
	stageErr := d.stage(w, staging, kept, c, contents)

	unlock, err := w.lock()
	if err != nil {
		return "", errors.Join(stageErr, err)
	}
	defer unlock()

	// Another push may have come first. It has then removed the staging folder.
	if now, err := d.Compare(); err == nil && (!now.equals(c) || IsInterrupted(d.Path) || errors.Is(stageErr, fs.ErrNotExist)) {
		return "", ErrChanged
	} else if err := errors.Join(stageErr, err); err != nil {
		return "", err
	}

	if err := w.Rename(staging, source.PushReady); errors.Is(err, fs.ErrNotExist) {
		return "", ErrChanged
	} else if err != nil {
		return "", err
	}
	return filepath.Join(d.Path, kept), w.finish()
}

// stage writes the staging folder to the disk.
func (d Directory) stage(w writer, staging, kept string, c Change, contents io.Reader) error {
	if err := w.makeFolders(staging); err != nil {
		return err
	}

	var out, in []rename
	for i, name := range c.Delete {
		out = append(out, rename{name, path.Join(source.PushReady, "deleted-"+strconv.Itoa(i))})
	}
	for _, name := range c.MoveAside {
		out = append(out, rename{name, path.Join(kept, name)})
	}

	vacated := lists.Map(out, func(r rename) string { return path.Dir(r.From) })

	written := []string{".", "..", "../..", "../../.."} // up to the parent of the directory, which may be new
	for i, name := range c.Write {
		staged := strconv.Itoa(i)
		if err := w.receiveFile(path.Join(staging, staged), d.Files[name], contents); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}

		written = append(written, staged)
		in = append(in, rename{path.Join(source.PushReady, staged), name})
	}

	record := path.Base(recordFile)
	in = append(in, rename{path.Join(source.PushReady, record), recordFile})

	all := map[string]stored{record: {Files: d.Files}, outList: {Renames: out}, inList: {Renames: in, Vacated: slices.Compact(vacated)}}
	for name, s := range all {
		s.Version = formatVersion
		content, _ := json.Marshal(s) // cannot fail

		file := path.Join(staging, name)
		if err := errors.Join(w.WriteFile(file, content, 0o600), w.setOwnerAndMode(file, 0o644)); err != nil {
			return err
		}
		written = append(written, name)
	}
	return durable.Flush(filepath.Join(d.Path, staging), written...)
}

func (w writer) receiveFile(name string, want File, contents io.Reader) error {
	file, err := w.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	got, err := describe(file, io.LimitReader(contents, want.Size))
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	if got.Sum != want.Sum {
		return errors.New("the file has not arrived whole")
	}
	return w.setOwnerAndMode(name, want.mode())
}

// IsInterrupted reports whether a directory needs Finish, or another process is at that work.
func IsInterrupted(dir string) bool { return durable.HasEntry(filepath.Join(dir, source.PushReady)) }

// Finish completes a push whose process has died after all files had arrived. It does nothing if there is none.
func Finish(dir string) error {
	if !IsInterrupted(dir) {
		return nil
	}

	w, err := openWriter(dir)
	if err != nil {
		return err
	}
	defer w.Close()

	unlock, err := w.lock()
	if err != nil {
		return err
	}
	defer unlock()

	if !IsInterrupted(dir) {
		return nil
	}
	return w.finish()
}

// finish carries out the lists of source.PushReady, and removes it. It may be repeated after a failure at any point.
func (w writer) finish() error {
	if err := durable.Flush(w.Name(), source.PushDir); err != nil {
		return err
	}

	for _, list := range []string{outList, inList} {
		if err := w.carryOut(path.Join(source.PushReady, list)); err != nil {
			return fmt.Errorf("the push cannot be completed, so the node keeps its revision: %w", err)
		}
	}

	// The staging folders are those of pushes that have died, or that would find the directory changed.
	err := errors.Join(w.RemoveAll(source.PushReady), durable.Flush(w.Name(), source.PushDir))
	abandoned, _ := fs.Glob(w.FS(), stagingPrefix+"*") // the pattern is valid
	for _, name := range abandoned {
		_ = w.RemoveAll(name) // the next push tries again
	}
	return err
}

// removeEmpty removes a folder and those above it, as far as they are empty. A new file may have taken one of these paths.
func (w writer) removeEmpty(dir string) {
	for ; dir != "."; dir = path.Dir(dir) {
		if info, err := w.Lstat(dir); err == nil && info.IsDir() {
			_ = w.Remove(dir) // it fails unless the folder is empty
		}
	}
}

// carryOut makes those renames of a list that are not made yet, writes them to the disk, and removes the list.
func (w writer) carryOut(list string) error {
	s, err := load(w.Name(), list)
	if err != nil || s.Version == 0 {
		return err
	}

	changed := map[string]bool{".": true}
	for _, r := range s.Renames {
		for _, name := range []string{r.From, r.To} {
			for dir := path.Dir(name); !changed[dir]; dir = path.Dir(dir) {
				changed[dir] = true
			}
		}

		if _, err := w.Lstat(r.From); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := w.makeFolders(path.Dir(r.To)); err != nil {
			return err
		}
		if err := w.Rename(r.From, r.To); err != nil {
			return err
		}
	}

	for _, dir := range s.Vacated {
		w.removeEmpty(dir)
	}

	isGone := func(dir string) bool { return !durable.Exists(filepath.Join(w.Name(), dir)) }
	if err := durable.Flush(w.Name(), slices.DeleteFunc(slices.Collect(maps.Keys(changed)), isGone)...); err != nil {
		return err
	}
	return errors.Join(w.Remove(list), durable.Flush(w.Name(), source.PushReady))
}
