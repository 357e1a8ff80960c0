package files

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

const maxManifest = 256 << 20

// Source is the directory of `poplin sync`. It is safe for concurrent use.
type Source struct {
	Dir string

	mu       sync.Mutex
	manifest fs.FileInfo // from which commit and err are
	commit   *Commit
	err      error
}

// Commit is a signed commit. It is immutable.
type Commit struct {
	ID string
	// Documents is the digest of its documents.
	Documents string

	dir        string // of the Source
	files      map[string]deploy.File
	names      []string // of the files, sorted
	submodules []string
}

// Commit returns the commit that sync has installed. It returns the same pointer, and reads no file, until that changes.
func (s *Source) Commit() (*Commit, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	info, err := os.Lstat(filepath.Join(s.Dir, deploy.ManifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, refuse("`poplin sync` has delivered no commit to this host",
			"run `poplin sync setup` with --ssh-signers, --gpg-keys or --cosign-keys, or see `poplin status` if you have")
	} else if err != nil {
		return nil, err
	}
	if last := s.manifest; os.SameFile(last, info) && last.ModTime().Equal(info.ModTime()) && last.Size() == info.Size() {
		return s.commit, s.err
	}

	dir, err := openRoot(s.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	content, err := dir.readFile(deploy.ManifestFile, maxManifest)
	if err != nil {
		return nil, err
	}
	s.manifest = info
	s.commit, s.err = s.parse(content)
	return s.commit, s.err
}

func (s *Source) parse(content []byte) (*Commit, error) {
	var m deploy.Manifest
	err := json.Unmarshal(content, &m)
	path := filepath.Join(s.Dir, deploy.ManifestFile)

	switch {
	case m.Version > deploy.ManifestVersion:
		return nil, refuse("a newer release has written "+path, "run `systemctl restart poplin-sync-agent poplin-deploy`")
	case err != nil || m.Version < 1 || !areValid(m.Files):
		return nil, refuse(path+" is damaged", "run `systemctl restart poplin-sync-agent`")
	case !m.Signed:
		return nil, refuse(fmt.Sprintf("only signed commits and artifacts are deployed, and `poplin sync` has not checked %.12s", m.Commit),
			"run `poplin sync setup` with --ssh-signers, --gpg-keys or --cosign-keys")
	}

	names := slices.Sorted(maps.Keys(m.Files))
	return &Commit{ID: m.Commit, Documents: m.Documents, dir: s.Dir, files: m.Files, names: names, submodules: m.Submodules}, nil
}

func areValid(files map[string]deploy.File) bool {
	for name, file := range files {
		if !fs.ValidPath(name) || name == "." || !slices.Contains([]fs.FileMode{0o644, 0o755, fs.ModeSymlink}, file.Mode) {
			return false
		}
	}
	return true
}
