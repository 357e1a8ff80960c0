package source

import (
	"io/fs"
	"iter"
	"os"
	"path"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// stagingFolder is where `rsync --delay-updates` keeps the new files of a folder until all have arrived.
const stagingFolder = ".~tmp~"

// maxSearched limits the entries that are searched for temporary files outside of the folders of documents.
const maxSearched = 50_000

// temporaryName matches the name under which rsync writes a file until it is complete: .NAME.XXXXXX. rsync shortens a long NAME.
var temporaryName = regexp.MustCompile(`(?s)^\.(.*)\.([A-Za-z0-9]{6})$`)

// word matches the endings that people choose, such as sample, Backup and prod01. One of 30 random ones matches, too.
var word = regexp.MustCompile(`^(?:[A-Z]?[a-z]*|[A-Z]*)[0-9]*$`)

// noteSkipped records an entry that the walk leaves out, if rsync may work there. real is its path below the root.
func (s *scan) noteSkipped(real string, isDir bool) {
	base := path.Base(real)
	switch {
	case real == PushDir:
	case isDir && base == stagingFolder:
		s.staging = append(s.staging, real)
	case isDir:
		s.skipped = append(s.skipped, real)
	case base[0] == '.' && temporaryName.MatchString(base):
		s.temporary = append(s.temporary, real)
	}
}

// temporaryFiles returns the files in a tree that rsync writes or has left. With everywhere, it also searches the hidden
// and ignored folders.
func temporaryFiles(s *scan, everywhere bool) iter.Seq[sign] {
	return func(yield func(sign) bool) {
		root, _, err := s.openRoot()
		if err != nil {
			return
		}
		defer root.Close()

		search := fileSearch{root: root, budget: maxSearched, yield: yield}
		for _, name := range s.temporary {
			search.temporary(name, true)
		}
		for _, name := range s.staging {
			search.staged(name)
		}
		if everywhere {
			search.below(s.skipped)
		}
	}
}

// fileSearch looks for the files of rsync. It skips what it cannot read.
type fileSearch struct {
	root   *os.Root
	budget int // entries that may still be listed
	yield  func(sign) bool
	isDone bool
}

func (f *fileSearch) report(name string, info fs.FileInfo, isOpen bool) {
	if f.isDone {
		return
	}

	found := sign{what: escapeInvalid(name) + " exists", active: time.Unix(0, stampOf(info).ctime), alive: isOpen}
	if isOpen && temporaryName.MatchString(path.Base(name)) {
		found.open = name
	}
	found.isDoubtful = !isPrivate(info) && path.Base(path.Dir(name)) != stagingFolder
	f.isDone = !f.yield(found)
}

func isPrivate(info fs.FileInfo) bool { return info.Mode().Perm()&0o077 == 0 }

// list returns the entries of a folder, as far as the budget allows.
func (f *fileSearch) list(folder string) []fs.DirEntry {
	if f.isDone || f.budget <= 0 {
		return nil
	}

	// In a folder that os.Root has opened, ReadDir would call lstat for each entry. The names are used only with the root.
	dir, err := os.OpenFile(path.Join(f.root.Name(), folder), os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil
	}
	defer dir.Close()

	entries, _ := dir.ReadDir(f.budget)
	f.budget -= len(entries)
	return entries
}

// below searches folders breadth first, so that one large folder of data does not hide the others.
func (f *fileSearch) below(folders []string) {
	for queue := slices.Clone(folders); len(queue) > 0; queue = queue[1:] {
		for _, e := range f.list(queue[0]) {
			switch name := child(queue[0], e.Name()); {
			case e.IsDir() && e.Name() == stagingFolder:
				f.staged(name)
			case e.IsDir():
				queue = append(queue, name)
			case e.Name()[0] == '.':
				f.temporary(name, false)
			}
		}
	}
}

// staged reports the files in a staging folder. The folder's own time says nothing, because later transfers use it, too.
func (f *fileSearch) staged(folder string) {
	for _, e := range f.list(folder) {
		name := child(folder, e.Name())
		if info, err := f.root.Lstat(name); err == nil && info.Mode().IsRegular() {
			f.report(name, info, isOpenForWriting(f.root, name)) // rsync resumes an interrupted file there
		}
	}
}

// temporary reports a file if it is a temporary one of rsync, and not a dotfile such as .env.sample.
// Folders that are not read may have the data of other programs, so only an open file counts there.
func (f *fileSearch) temporary(name string, isInReadFolder bool) {
	parts := temporaryName.FindStringSubmatch(path.Base(name))
	if parts == nil {
		return
	}

	info, err := f.root.Lstat(name)
	if err != nil || !info.Mode().IsRegular() {
		return
	}

	// rsync gives a file its permissions and its mtime when it is complete.
	isUnfinished := info.ModTime().Sub(time.Unix(0, stampOf(info).ctime)).Abs() < time.Second
	isRandom := !word.MatchString(parts[2])

	switch {
	case isPrivate(info) && (isRandom || f.hasNewEntry(path.Dir(name))) && isOpenForWriting(f.root, name):
		f.report(name, info, true)
	case isInReadFolder && isRandom && isUnfinished && (isPrivate(info) || isDocument(parts[1])):
		f.report(name, info, false)
	}
}

// hasNewEntry reports whether a file may have been created in a folder lately. That tells a temporary file
// whose ending happens to be a word from a file that is always open, such as .app.sqlite.
func (f *fileSearch) hasNewEntry(folder string) bool {
	info, err := f.root.Lstat(folder)
	return err == nil && time.Since(time.Unix(0, stampOf(info).ctime)).Abs() < abandonAfter
}

// isOpenForWriting is hasWriter for a name below the root.
func isOpenForWriting(root *os.Root, name string) bool {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()

	return hasWriter(f)
}
