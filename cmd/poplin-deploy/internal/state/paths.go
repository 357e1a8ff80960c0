package state

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/text"
)

// The entries of a project's state directory. Only PrivateDir has passwords. A preparation makes it again, so no archive needs it.
const (
	File          = "state.json"
	HistoryFile   = "history.json"
	RecordFile    = "data.json"
	InventoryFile = "written"

	PrivateDir   = "private"
	SourcesDir   = "private/source" // has the files of the commit, in a directory named by their digest
	DecryptedDir = "private/source/decrypted"
	ResolvedFile = "private/compose.yaml"
	VolumesFile  = "private/volumes.json"
	DotEnvFile   = "private/env"
	SecretsFile  = "private/secrets.json"
	BuildLogFile = "private/build.log"
	HookFile     = "private/hook"
	WorkTree     = "private/work"
)

// ReplacedDir is beside them, and has the files that reverts have replaced. They are data, and may have passwords too.
const ReplacedDir = "replaced"

// Paths are the two directories of a project.
type Paths struct {
	// Home is the directory from which the project runs.
	Home string
	// StateDir is its state directory.
	StateDir string
}

// Entry returns the path of an entry of the state directory.
func (p Paths) Entry(name string) string { return filepath.Join(p.StateDir, name) }

// Dir returns Home for package files.
func (p Paths) Dir() files.Dir { return files.Dir{Path: p.Home, Inventory: p.Entry(InventoryFile)} }

// WorkDir returns the directory in which compose reads the commit and the host's env files. It lies deep in WorkTree,
// so that a path with "../" stays in there, and can be told from an absolute one.
func (p Paths) WorkDir() string {
	return filepath.Join(p.Entry(WorkTree), "_/_/_/_/_/_/_/_/.project")
}

// SourceDir returns the directory that has the committed files of a target.
func (p Paths) SourceDir(t *Target) string {
	return filepath.Join(p.Entry(SourcesDir), Digest(t.AsCommitted().Files))
}

// WithoutPrivatePaths makes the paths in a text relative to the project.
func (p Paths) WithoutPrivatePaths(text string) string {
	dir := p.WorkDir()
	for relative := "."; dir != p.Entry(PrivateDir); relative = filepath.Join(relative, "..") {
		text = strings.ReplaceAll(text, dir, relative)
		dir = filepath.Dir(dir)
	}
	return text
}

// IsForeign reports whether somebody has started a container of the project from another directory.
func (p Paths) IsForeign(c docker.Container) bool {
	_, isHome := files.Below(p.Home, c.Config.Labels[docker.DirLabel])
	return !c.IsOurs() && !isHome
}

// SomeFiles names the first of some files of the project for a message, and counts the others.
func (p Paths) SomeFiles(names []string) string {
	first := filepath.Join(p.Home, names[0])
	return text.JoinFirst(append([]string{first}, names[1:]...), 1, "")
}

// DigestOnHost returns a digest of the content of a file in Home.
func (p Paths) DigestOnHost(name string) string {
	content, _ := p.Dir().ReadFile(name) // the next preparation reports the error
	return Digest(string(content))
}

// Resolved returns the configuration of the last preparation.
func (p Paths) Resolved() (*compose.Config, error) {
	text, err := os.ReadFile(p.Entry(ResolvedFile))
	if err != nil {
		return nil, err
	}
	return compose.Parse(string(text), "", "")
}
