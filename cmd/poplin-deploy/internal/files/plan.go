package files

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
)

const remedyForChange = "move the file away, or commit the host's version if it has no passwords"

// found is what a host has at a path.
type found struct {
	info fs.FileInfo // nil if there is nothing
	ids  []string    // of a file or a link
}

// has reports whether the host has the content of an entry. Permissions belong to the host.
func (f found) has(e Entry) bool {
	return slices.Contains(f.ids, e.ID) && f.info.Mode().Type() == e.Mode.Type()
}

// equals is like has, but also compares the executable bit.
func (f found) equals(e Entry) bool {
	return f.has(e) && (e.isLink() || isExecutable(f.info.Mode()) == isExecutable(e.Mode))
}

func (r root) find(name string) (found, error) {
	info, err := r.lstat(name)
	switch {
	case isAbsent(err):
		return found{}, nil
	case err != nil:
		return found{}, err
	case info.Mode().Type() == fs.ModeSymlink:
		target, err := r.readlink(name)
		return found{info, textIDs(target)}, err
	case !info.Mode().IsRegular() || info.Size() > maxFile:
		return found{info: info}, nil
	}

	f, info, err := r.openRegular(name, maxFile)
	if err != nil {
		return found{}, err
	}
	defer f.Close()

	ids, err := blobIDs(f, info.Size())
	return found{info, ids}, err
}

// plan is the difference between a directory and a List.
type plan struct {
	dir       root
	want      List
	written   List            // the inventory, with what an unfinished update has written
	removable map[string]bool // the obsolete and the temporary files

	kept     []string
	missing  []string // see Preview
	released []string // see Preview
	obsolete []string // files to remove
	emptied  []string // directories whose place a file takes; children come first
	writes   []write
}

// write is a file or a link to write.
type write struct {
	name     string
	replaces found
	// parent is the nearest directory above name that exists. Unlike the root, it is sure to be on the same file system.
	parent string
}

// newPlan compares three versions of each file: the written one, the host's, and the wanted one.
func (d Dir) newPlan(dir root, in inventory, want List) (*plan, error) {
	d.adopt(in, want)

	p := &plan{dir: dir, want: want, written: make(List), removable: make(map[string]bool)}
	if err := p.recall(in); err != nil {
		return nil, err
	}

	for _, name := range p.written.names() {
		if _, isWanted := want[name]; isWanted || d.leaves(name, p.written[name]) {
			continue
		}
		if err := p.addObsolete(name); err != nil {
			return nil, err
		}
	}

	for _, name := range want.names() {
		if err := p.addWanted(name); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// recall finds out how far the last update has come.
func (p *plan) recall(in inventory) error {
	maps.Copy(p.written, in.Files)
	for _, name := range in.Temporary {
		p.removable[name] = true
	}

	for name, pending := range in.Pending {
		f, err := p.dir.find(name)
		if err != nil {
			return err
		}
		if f.equals(pending) || (f.has(pending) && pending.Mode == in.Files[name].Mode) {
			p.written[name] = pending
		}
	}
	return nil
}

func (p *plan) addObsolete(name string) error {
	f, err := p.dir.find(name)
	if err != nil || f.info == nil || f.info.IsDir() {
		return err
	}
	if !f.has(p.written[name]) {
		p.released = append(p.released, name)
		return nil
	}

	p.obsolete = append(p.obsolete, name)
	p.removable[name] = true
	return nil
}

func (p *plan) addWanted(name string) error {
	want := p.want[name]
	written, wasWritten := p.written[name]

	f, err := p.dir.find(name)
	if err != nil || (f.equals(want) && !p.becomesPlain(name)) || (f.has(want) && want.Mode == written.Mode) {
		return err
	}

	w := write{name: name, parent: path.Dir(name)}
	obstacle := ""
	switch {
	case f.info == nil:
		w.parent, obstacle, err = p.nearestParent(name)
	case f.info.IsDir():
		obstacle, err = p.vacate(name)
	case f.has(written) || f.has(want):
		w.replaces = f
	default:
		obstacle = name
	}

	switch {
	case err != nil:
		return err
	case obstacle == "":
		p.writes = append(p.writes, w)
		if f.info == nil && want == written {
			p.missing = append(p.missing, name)
		}
	case want == written:
		p.kept = append(p.kept, name)
	case want.IsPrivate() && obstacle == name:
		return refuse(p.dir.path(name)+" was written on this host, and differs from the encrypted file in git",
			"give the encrypted file the same content, or move this one away")
	case wasWritten && obstacle == name:
		return refuse(p.dir.path(name)+" was changed both on this host and in git", remedyForChange)
	default:
		return refuse(p.dir.path(obstacle)+" is not from git, and is in the way of the committed "+name,
			"move it away, or remove the file from git")
	}
	return nil
}

// becomesPlain reports whether a decrypted file is replaced by a committed one, which gets the mode of git again.
func (p *plan) becomesPlain(name string) bool {
	return p.written[name].IsPrivate() && !p.want[name].IsPrivate()
}

// nearestParent returns the nearest directory above a missing file, or else the entry that keeps one from being created.
func (p *plan) nearestParent(name string) (parent, obstacle string, err error) {
	for parent = path.Dir(name); parent != "."; parent = path.Dir(parent) {
		switch info, err := p.dir.lstat(parent); {
		case isAbsent(err) || p.removable[parent]:
		case err != nil || info.IsDir():
			return parent, "", err
		default:
			return "", parent, nil
		}
	}
	return parent, "", nil
}

// vacate plans the removal of a directory, or returns a file in it that must stay. Empty directories are no obstacle:
// earlier commits leave them, and Docker creates one when it mounts a file that somebody forgot to commit.
func (p *plan) vacate(name string) (obstacle string, err error) {
	dirs := []string{name}
	for i := 0; i < len(dirs); i++ {
		dir, err := p.dir.openDir(dirs[i])
		if err != nil {
			return "", err
		}
		entries, err := dir.ReadDir(-1)
		if err := errors.Join(err, dir.Close()); err != nil {
			return "", err
		}

		for _, entry := range entries {
			if child := path.Join(dirs[i], entry.Name()); entry.IsDir() {
				dirs = append(dirs, child)
			} else if !p.removable[child] {
				return child, nil
			}
		}
	}

	slices.Reverse(dirs)
	p.emptied = append(p.emptied, dirs...)
	return "", nil
}
