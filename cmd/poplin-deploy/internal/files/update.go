package files

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// accessACL is the extended attribute that setfacl writes.
const accessACL = "system.posix_acl_access"

// Update gives the directory the files of want, which Copy has written to from. It refuses what Check refuses, and changes
// no file until all new content is on the disk. After a failure or a kill, it can be called with any List.
//
// A replaced file keeps its owner and permissions, but follows a change of the executable bit in git.
// Directories stay unless a file takes their place, because containers may have mounted them.
func (d Dir) Update(from string, want List) error {
	u, err := d.beginUpdate(from, want)
	if err != nil {
		return explainFullDisk(err, d.Path)
	}
	defer u.dir.Close()

	for _, step := range u.steps() {
		if err := step(); err != nil {
			_ = u.removeAll(u.temporaries()) // the inventory lists them for the next update
			return explainFullDisk(err, d.Path)
		}
	}
	return nil
}

// update carries out a plan.
type update struct {
	*plan
	target    Dir
	from      string
	former    inventory
	temporary map[string]string // where each file of writes waits for its rename
}

// beginUpdate makes the plan. The caller must close its directory.
func (d Dir) beginUpdate(from string, want List) (*update, error) {
	in, err := d.load()
	if err != nil {
		return nil, err
	}
	dir, err := makeRoot(d.Path)
	if err != nil {
		return nil, err
	}

	p, err := d.newPlan(dir, in, want)
	if err != nil {
		dir.Close()
		return nil, err
	}

	u := &update{plan: p, target: d, from: from, former: in, temporary: make(map[string]string)}
	for _, w := range p.writes {
		u.temporary[w.name] = path.Join(w.parent, ".poplin-"+rand.Text())
	}
	return u, nil
}

func (u *update) temporaries() []string { return slices.Collect(maps.Values(u.temporary)) }

// steps returns the actions in their order. There are none if nothing changes, so that this works on a full disk.
func (u *update) steps() []func() error {
	if len(u.writes) == 0 && len(u.former.Pending) == 0 && maps.Equal(u.former.Files, u.want) {
		return nil
	}

	steps := []func() error{func() error { return u.removeAll(u.former.Temporary) }}
	if len(u.writes) > 0 {
		steps = append(steps, u.announce, u.stageAll)
	}
	for _, name := range u.obsolete {
		steps = append(steps, func() error { return u.remove(name) })
	}
	for _, name := range u.emptied {
		steps = append(steps, func() error { return u.dir.unlink(name, unix.AT_REMOVEDIR) })
	}
	for _, w := range u.writes {
		steps = append(steps, func() error { return u.dir.mkdirAll(path.Dir(w.name)) })
	}
	for _, w := range u.writes {
		steps = append(steps, func() error { return u.place(w) })
	}
	return append(steps, u.finish)
}

func (u *update) removeAll(temporaries []string) error {
	for _, name := range temporaries {
		if info, err := u.dir.lstat(name); isAbsent(err) || (err == nil && info.IsDir()) {
			continue
		}
		if err := u.dir.unlink(name, 0); err != nil {
			return err
		}
	}
	return nil
}

// announce saves what the update is about to write.
func (u *update) announce() error {
	// The renames of a killed update must be on the disk before the inventory relies on them.
	if err := u.dir.flushParents(u.former.Pending.names()); err != nil {
		return err
	}

	pending := make(List)
	for _, w := range u.writes {
		pending[w.name] = u.want[w.name]
	}
	return u.target.save(inventory{Files: u.written, Pending: pending, Temporary: u.temporaries()})
}

func (u *update) stageAll() error {
	from, err := openRoot(u.from)
	if err != nil {
		return err
	}
	defer from.Close()

	return forEach(u.writes, func(w write) error { return u.stage(from, w) })
}

// stage writes a file or a link under its temporary name.
func (u *update) stage(from root, w write) error {
	want := u.want[w.name]
	if want.isLink() {
		target, err := from.readlink(w.name)
		if err != nil {
			return err
		}
		if !slices.Contains(textIDs(target), want.ID) {
			return fmt.Errorf("%s: %w", from.path(w.name), errDiffers)
		}
		return u.dir.symlink(target, u.temporary[w.name])
	}

	return u.dir.create(u.temporary[w.name], func(f *os.File) error {
		if err := u.copyContent(from, w.name, f); err != nil {
			return err
		}
		if w.replaces.info != nil && w.replaces.info.Mode().IsRegular() {
			return u.inherit(f, w.name)
		}
		return f.Chmod(want.Mode)
	})
}

func (u *update) copyContent(from root, name string, to *os.File) error {
	if want := u.want[name]; want.IsPrivate() {
		return u.target.copyPrivate(want, to)
	}
	return from.copyBlob(name, u.want[name].ID, to)
}

// inherit gives a new file the owner and the permissions of the one that it replaces, without the set-ID bits.
func (u *update) inherit(f *os.File, name string) error {
	former, info, err := u.dir.openRegular(name, maxFile)
	if err != nil {
		return err
	}
	defer former.Close()

	owner := info.Sys().(*syscall.Stat_t)
	if err := f.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
		return err
	}

	acl := make([]byte, 64<<10)
	if n, err := unix.Fgetxattr(int(former.Fd()), accessACL, acl); err == nil {
		if err := unix.Fsetxattr(int(f.Fd()), accessACL, acl[:n], 0); err != nil {
			return fmt.Errorf("copy the ACL of %s: %w", former.Name(), err)
		}
	}

	mode := info.Mode().Perm()
	switch want := u.want[name].Mode; {
	case want == u.written[name].Mode:
	case u.becomesPlain(name):
		mode = want
	case isExecutable(want):
		mode |= 0o100 | ((mode & 0o044) >> 2) // for all who can read it
	default:
		mode &^= 0o111
	}
	return f.Chmod(mode)
}

// remove deletes an obsolete file, unless a container has changed it since the plan was made.
func (u *update) remove(name string) error {
	now, err := u.dir.find(name)
	if err != nil || now.info == nil {
		return err
	}
	if !now.has(u.written[name]) {
		return u.refuseRace(name)
	}
	return u.dir.unlink(name, 0)
}

// place renames a staged file, unless a container has changed its place since the plan was made.
func (u *update) place(w write) error {
	switch now, err := u.dir.find(w.name); {
	case err != nil:
		return err
	case now.info == nil:
		return u.dir.rename(u.temporary[w.name], w.name, unix.RENAME_NOREPLACE)
	case w.replaces.info == nil || !slices.Equal(now.ids, w.replaces.ids):
		return u.refuseRace(w.name)
	}
	return u.dir.rename(u.temporary[w.name], w.name, 0)
}

func (u *update) refuseRace(name string) error {
	return refuse(u.dir.path(name)+" was changed on this host during the deployment", remedyForChange)
}

func (u *update) finish() error {
	if err := u.dir.flushParents(append(u.written.names(), u.want.names()...)); err != nil {
		return err
	}
	return u.target.save(inventory{Files: u.want})
}
