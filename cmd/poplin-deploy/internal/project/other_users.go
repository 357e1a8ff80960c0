package project

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
)

// A new host closes Host.ProjectsDir to its other users, and with that all projects. If projects have run in an open directory,
// a program of the host may depend on their files. Each new project is then closed by itself, and the daemon reports the others.

const (
	closedMode fs.FileMode = 0o750
	openMode   fs.FileMode = 0o755
)

// CloseProjectsDir creates and closes ProjectsDir, unless a project has been there. Readable reports the consequence of a failure.
func (h *Host) CloseProjectsDir() {
	err := os.MkdirAll(h.ProjectsDir, openMode)
	switch {
	case err != nil || len(h.projectDirs()) > 0:
	case mayClose(h.ProjectsDir):
		err = closeToOthers(h.ProjectsDir)
	case hasDefaultOwner(h.ProjectsDir): // the lines of `poplin site add` have created it
		deploy.GiveToReaders(h.ProjectsDir)
	}

	if err != nil {
		h.Log.Warn("cannot close the directory of the projects", "error", err)
	}
}

// Readable returns deploy.Report.Readable.
func (h *Host) Readable() []string {
	if !isOpen(h.ProjectsDir) {
		return nil
	}
	return slices.DeleteFunc(h.projectDirs(), func(name string) bool { return !isOpen(filepath.Join(h.ProjectsDir, name)) })
}

// projectDirs returns the names of the directories in ProjectsDir that belong to projects, also to removed ones.
func (h *Host) projectDirs() (names []string) {
	entries, _ := os.ReadDir(h.ProjectsDir) // it may be missing
	for _, entry := range entries {
		if durable.Exists(deploy.ProjectStateDir(h.StateDir, entry.Name())) {
			names = append(names, entry.Name())
		}
	}
	return names
}

// isOpen reports whether all users may enter a directory.
func isOpen(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode()&0o001 != 0
}

// mayClose reports whether a directory is open, and nobody has chosen an owner or a group for it.
func mayClose(dir string) bool { return isOpen(dir) && hasDefaultOwner(dir) }

func hasDefaultOwner(dir string) bool {
	var stat syscall.Stat_t
	return syscall.Stat(dir, &stat) == nil && int(stat.Uid) == os.Geteuid() && int(stat.Gid) == os.Getegid()
}

func closeToOthers(dir string) error {
	if err := os.Chmod(dir, closedMode); err != nil {
		return err
	}

	deploy.GiveToReaders(dir) // without that group, only root reads
	return nil
}

// closeNewDir closes the project's directory before the first file is written to it, if ProjectsDir does not protect it.
func (p *Project) closeNewDir(plan *state.Plan) error {
	dir := p.dir().Path
	if durable.Exists(p.path(state.InventoryFile)) || p.state.Adopted || plan.MountsDir || !isOpen(p.host.ProjectsDir) {
		return nil
	}

	// A link to another disk is not new, even if its target is missing.
	if !durable.HasEntry(dir) {
		if err := cmp.Or(os.Mkdir(dir, openMode), os.Chmod(dir, openMode)); err != nil {
			return err
		}
	}
	if !mayClose(dir) {
		return nil
	}

	p.record.IsClosed = true
	if err := p.saveRecord(); err != nil {
		return err
	}
	return closeToOthers(dir)
}

// closeImportedDir is closeNewDir for a directory that has arrived with the mode of another host. The caller saves the record.
func (p *Project) closeImportedDir() error {
	dir := p.dir().Path
	if p.record.IsClosed {
		deploy.GiveToReaders(dir) // that group has another ID on each host
	}
	if !isOpen(p.host.ProjectsDir) || !mayClose(dir) {
		return nil
	}

	p.record.IsClosed = true
	return closeToOthers(dir)
}

// openMountedDir undoes closeNewDir once a service mounts the directory itself, because its user may be any.
// It leaves another mode as it is, such as the one that protects decrypted files.
func (p *Project) openMountedDir(plan *state.Plan) error {
	if !p.record.IsClosed || !plan.MountsDir {
		return nil
	}

	if info, err := os.Stat(p.dir().Path); err == nil && info.Mode().Perm() == closedMode {
		if err := os.Chmod(p.dir().Path, openMode); err != nil {
			return err
		}
	}

	p.record.IsClosed = false
	return p.saveRecord()
}
