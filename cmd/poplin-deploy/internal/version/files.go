package version

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/text"
)

// Files are those that a version reads: the committed ones, and the env files and secrets of the host. Its methods change nothing.
type Files struct {
	state.Paths
	// Name is the project's name in Docker.
	Name string
	// Target has the decrypted files in place of the encrypted ones.
	Target *state.Target

	ComposeFiles []string
	// Inputs are the files and variables that compose reads for them.
	Inputs *compose.Inputs
	// HostFiles has the env files and secrets that the host has, by their paths in the project.
	HostFiles map[string][]byte
	// Preview is what the turn would do with the files in Home.
	Preview files.Preview
}

// Spec returns the Project.
func (f *Files) Spec() deploy.Project { return f.Target.Project }

// IsCommitted reports whether the commit has a file.
func (f *Files) IsCommitted(name string) bool {
	_, ok := f.Target.Files[name]
	return ok
}

// Base returns the directory of the project to which compose's paths are relative.
func (f *Files) Base() string { return filepath.Dir(f.ComposeFiles[0]) }

// DotEnv returns the content of the project's .env, if it has one.
func (f *Files) DotEnv() []byte {
	content, _ := os.ReadFile(filepath.Join(f.WorkDir(), f.Base(), ".env"))
	return content
}

// FollowLink returns the target of a committed link, which may be absolute. For any other file, it returns the name.
func (f *Files) FollowLink(name string) string {
	target, err := os.Readlink(filepath.Join(f.WorkDir(), name))
	switch {
	case err != nil:
		return name
	case filepath.IsAbs(target):
		return target
	}
	return filepath.Join(filepath.Dir(name), target)
}

// Decrypted returns the content of a private file of the target.
func (f *Files) Decrypted(name string) ([]byte, error) {
	return os.ReadFile(filepath.Join(f.Entry(state.DecryptedDir), f.Target.Files[name].ID))
}

// EditCommand returns the command that changes the origin of a decrypted file, or "" for any other file.
func (f *Files) EditCommand(name string) string {
	for encrypted := range f.Target.Encrypted {
		if sops.PlainName(encrypted) == name {
			return "`" + text.Command("sops edit %s", path.Join(f.Spec().Path, encrypted)) + "`"
		}
	}
	return ""
}

// ApplyWith returns the remedy that runs the command apply with a flag.
func (f *Files) ApplyWith(flag string) string {
	return "run " + deploy.Command(deploy.Apply, f.Spec().Name, flag)
}

// IsDirectory reports whether a mounted path is a directory after the turn. Docker makes one of a path that is missing.
func (f *Files) IsDirectory(path string) bool {
	name, _ := files.Below(f.Home, path)
	info, err := os.Stat(path)
	return !f.IsCommitted(name) && (err != nil || info.IsDir())
}

// ResolveAfterTurn follows the links in a path of the host as they are when the turn has written the files.
func (f *Files) ResolveAfterTurn(path string) string {
	for name, isInside := files.Below(f.Home, path); isInside && name != "."; name = filepath.Dir(name) {
		link := filepath.Join(f.Home, name)
		rest := strings.TrimPrefix(path, link)

		switch target, err := os.Readlink(filepath.Join(f.WorkDir(), name)); {
		case err == nil && filepath.IsAbs(target):
			return inventory.Resolve(target + rest)
		case err == nil:
			return inventory.Resolve(filepath.Join(filepath.Dir(link), target) + rest)
		case slices.Contains(f.Preview.Deleted, name):
			return filepath.Join(inventory.Resolve(filepath.Dir(link)), filepath.Base(link), rest)
		}
	}
	return inventory.Resolve(path)
}

// ContentIn returns a digest of the files of a commit and the env files at a path of the host.
func (f *Files) ContentIn(commit files.List, path string) string {
	envFiles := maps.Clone(f.HostFiles)
	maps.DeleteFunc(envFiles, func(name string, _ []byte) bool {
		_, ok := files.Below(path, filepath.Join(f.Home, name))
		return !ok
	})

	return state.Digest(f.filesAt(commit, path)) + state.Digest(envFiles)
}

// CommittedBelow returns the committed files that are at a path of the project's directory, or to which it links.
func (f *Files) CommittedBelow(path string) files.List { return f.filesAt(f.Target.Files, path) }

func (f *Files) filesAt(commit files.List, path string) files.List {
	dir, ok := files.Below(f.Home, path)
	if !ok {
		return nil
	}

	root, _ := filepath.EvalSymlinks(f.WorkDir())
	if resolved, err := filepath.EvalSymlinks(filepath.Join(root, dir)); err == nil {
		if target, ok := files.Below(root, resolved); ok {
			dir = target
		}
	} else if target, _ := deploy.Resolve(linksIn(root), dir); commit[target].IsPrivate() { // the work directory lacks it
		dir = target
	}

	return commit.Below(dir)
}

// linksIn is a directory as deploy.Links.
type linksIn string

// Target implements deploy.Links.
func (dir linksIn) Target(name string) (string, error) {
	target, _ := os.Readlink(filepath.Join(string(dir), name)) // then it is no link
	return target, nil
}
