package linux

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/text"
)

// maxFile is how many bytes of a file are read. Managed files are smaller, so
// a longer file always differs.
const maxFile = 16 << 20

// errForeign says that a file is not managed.
var errForeign = errors.New("was not created by poplin")

// knownFile is a managed file as it was last read.
type knownFile struct {
	stamp fileStamp
	file  reconciler.Object
}

// fileStamp changes with the content or the mode of a file.
type fileStamp struct {
	device, inode uint64
	size, ctime   int64
}

// stampAge is the age from which a ctime is sure to change with the next write, on
// file systems that store whole seconds too.
const stampAge = 2 * time.Second

// readFile reads a managed file, unless its stamp is that of the last read. With 250
// pods, reading all files was a fifth of the work of an idle node. The result has no
// stamp if that cannot be trusted yet. The error is errForeign if the file is
// foreign, and os.ErrNotExist if there is none. An empty file with a record is
// a damaged managed file.
func (t *Target) readFile(path string) (knownFile, error) {
	var stamp fileStamp
	if st := new(unix.Stat_t); unix.Lstat(path, st) == nil && time.Since(time.Unix(st.Ctim.Unix())) > stampAge {
		stamp = fileStamp{st.Dev, st.Ino, st.Size, st.Ctim.Nano()}
		if known := t.files[path]; known.stamp == stamp {
			return known, nil
		}
	}

	f, err := t.readHead(path, maxFile)
	return knownFile{stamp, f}, err
}

// checkManaged checks that a file is managed. It returns the errors of
// readFile.
func (t *Target) checkManaged(path string) error {
	_, err := t.readHead(path, int64(len("# "+t.alias)))
	return err
}

// readHead is readFile for the first most bytes of a file.
func (t *Target) readHead(path string, limit int64) (object.File, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, unix.ENOTDIR):
		return object.File{}, os.ErrNotExist
	case err != nil:
		return object.File{}, err
	case !info.Mode().IsRegular():
		return object.File{}, errForeign
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return object.File{}, err
	}
	defer f.Close()
	var content strings.Builder // avoids copying files of several megabytes
	content.Grow(int(min(info.Size(), limit)))
	buffer := make([]byte, min(info.Size()+1, 32<<10))
	if _, err := io.CopyBuffer(&content, io.LimitReader(f, limit), buffer); err != nil {
		return object.File{}, err
	}
	damaged := content.Len() == 0 && t.records.files.Files[path]
	if !damaged && !strings.HasPrefix(content.String(), "# "+t.alias) {
		return object.File{}, errForeign
	}
	return object.File{Path: path, Mode: uint32(info.Mode().Perm()), Content: content.String()}, nil
}

// readFiles reads the files that have a record or were last desired. It watches
// their directories.
func (t *Target) readFiles() (objects []reconciler.Object, conflicts []reconciler.Conflict, err error) {
	paths := maps.Clone(t.records.files.Files)
	for _, o := range t.desired.Objects() {
		if f, ok := o.(object.File); ok {
			paths[f.Path] = true
		}
	}
	sorted := slices.Sorted(maps.Keys(paths))
	known := make(map[string]knownFile, len(sorted))
	defer func() { t.files = known }()
	if len(sorted) == 0 {
		return nil, nil, nil
	}
	err = t.mounts.inMountNamespace(func() error {
		for _, dir := range parents(sorted) {
			if t.watcher != nil {
				_ = t.watcher.Add(dir) // a missing directory is watched once it exists
			}
		}
		for _, path := range sorted {
			f, err := t.readFile(path)
			switch {
			case err == nil:
				objects = append(objects, f.file)
				known[path] = f
			case !errors.Is(err, os.ErrNotExist):
				conflicts = append(conflicts, fileConflict(path, err))
			}
		}
		return nil
	})
	return objects, conflicts, err
}

func fileConflict(path string, err error) reconciler.Conflict {
	what := fmt.Sprintf("file %s already exists and was not created by poplin", path)
	if !errors.Is(err, errForeign) {
		what = fmt.Sprintf("file %s cannot be read: %v", path, err)
	}
	return reconciler.Conflict{Key: object.File{Path: path}, What: what, Remedy: text.Command("mv -- %s %s.old", path, path)}
}

// recordFiles records the files that a plan writes, and the directories that
// must be created for them.
func (t *Target) recordFiles(plan reconciler.Plan) error {
	var files, missing []string
	for _, op := range plan {
		if f, ok := op.After.(object.File); ok {
			files = append(files, f.Path)
		}
	}
	if len(files) == 0 {
		return nil
	}
	err := t.mounts.inMountNamespace(func() error {
		for _, dir := range parents(files) {
			for ; ; dir = filepath.Dir(dir) {
				if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
					break
				}
				missing = append(missing, dir)
			}
		}
		return nil
	})
	return errors.Join(err, t.records.addFiles(files, missing))
}

// applyFile writes or removes a file. Writing to a foreign file is a conflict;
// removing one does nothing.
func (t *Target) applyFile(f object.File, remove bool) error {
	return t.mounts.inMountNamespace(func() error {
		err := t.checkManaged(f.Path)
		missing := errors.Is(err, os.ErrNotExist)
		switch {
		case remove && (missing || errors.Is(err, errForeign)):
			return nil
		case err != nil && !missing:
			return &reconciler.ConflictError{Conflict: fileConflict(f.Path, err)}
		case remove:
			return os.Remove(f.Path)
		}
		if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
			return err
		}
		if !missing && len(f.Content) < maxRewrite {
			return rewriteFile(f)
		}
		return durable.WriteFile(f.Path, []byte(f.Content), fs.FileMode(f.Mode))
	})
}

// maxRewrite is the size in bytes from which files are replaced instead of
// rewritten: a page, because readers may see a part of a longer write.
const maxRewrite = 4096

// rewriteFile changes the content of a file in place. Processes with a bind
// mount of the file, such as a pod's resolv.conf, would not see a replacement.
// The file is truncated last, so that readers never find it empty.
func rewriteFile(f object.File) error {
	file, err := os.OpenFile(f.Path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.WriteString(f.Content); err != nil {
		return err
	}
	return errors.Join(file.Truncate(int64(len(f.Content))), file.Chmod(fs.FileMode(f.Mode)))
}

// pruneFiles deletes records of undesired files that are gone or foreign by
// now. It removes directories that were created for files and are empty.
func (t *Target) pruneFiles(desired reconciler.State) error {
	if len(t.records.files.Files)+len(t.records.files.Directories) == 0 {
		return nil
	}
	files, directories := map[string]bool{}, map[string]bool{}
	for _, o := range desired.Objects() {
		if f, ok := o.(object.File); ok {
			files[f.Path] = true
		}
	}
	err := t.mounts.inMountNamespace(func() error {
		var errs []error
		for path := range t.records.files.Files {
			if files[path] {
				continue
			}
			err := t.checkManaged(path)
			files[path] = err == nil
			if errors.Is(err, os.ErrNotExist) {
				errs = append(errs, durable.Remove(path)) // a killed daemon may have left a temporary file
			}
		}
		// Remove subdirectories before their parents.
		needed := ancestors(files)
		for _, dir := range slices.Backward(slices.Sorted(maps.Keys(t.records.files.Directories))) {
			if needed[dir] {
				directories[dir] = true
			} else if err := os.Remove(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
				// It holds foreign files, so it is not managed any more.
				t.log.Debug("cannot remove a directory", "path", dir, "error", err)
			}
		}
		return errors.Join(errs...)
	})
	return errors.Join(err, t.records.keepFiles(files, directories))
}

// ancestors returns all directories above the files whose value is true.
func ancestors(files map[string]bool) map[string]bool {
	out := map[string]bool{}
	for path, ok := range files {
		for dir := filepath.Dir(path); ok && !out[dir]; dir = filepath.Dir(dir) {
			out[dir] = true
		}
	}
	return out
}

// parents returns the directories that contain files, sorted.
func parents(files []string) []string {
	out := make([]string, len(files))
	for i, path := range files {
		out[i] = filepath.Dir(path)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
