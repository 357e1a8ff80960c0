package version

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// A turn writes over no file that the host has changed, except for the two kinds that this file finds.

// Edit is a committed file that a failed version has changed on the host, as when it has converted its settings.
type Edit struct {
	Name    string // in the project
	Content []byte
	// Copy is the path at which the content must be saved before a revert may replace the file.
	Copy string
}

// FailedEdits returns the edits that are in the way of a revert. failed has the files of the failed version, and own its containers.
func (f *Files) FailedEdits(failed files.List, own []docker.Container) (edits []Edit) {
	for _, name := range slices.Sorted(maps.Keys(f.Target.Files)) {
		wanted := f.Target.Files[name]
		if wanted.ID == failed[name].ID || !f.mayBeFromContainer(filepath.Join(f.Home, name), own) {
			continue
		}

		content, err := f.Dir().ReadFile(name)
		if err != nil || wanted.Has(content) || failed[name].Has(content) {
			continue // AddEnvFiles reports what is still in the way
		}

		saved := filepath.Join(f.Entry(state.ReplacedDir), fmt.Sprintf("%.8s", state.Digest(content)), name)
		edits = append(edits, Edit{Name: name, Content: content, Copy: saved})
	}
	return edits
}

// mayBeFromContainer reports whether a container can write a file, and it has changed since the last update of the files.
// An older change may be a password that has left git.
func (f *Files) mayBeFromContainer(path string, own []docker.Container) bool {
	file, errFile := os.Lstat(path)
	update, errUpdate := os.Stat(f.Entry(state.InventoryFile))
	return errFile == nil && errUpdate == nil && !file.ModTime().Before(update.ModTime()) && inventory.CanWrite(own, path)
}

// TakenOver returns the files of the host that decrypted ones may replace, with their content. Those are the files that an earlier turn
// has decrypted, and the env files that have the same variables: sops drops empty lines. decrypted is state.History.Decrypted.
func (f *Files) TakenOver(decrypted files.List) (map[string][]byte, error) {
	taken := map[string][]byte{}
	for encrypted := range f.Target.Encrypted {
		name := sops.PlainName(encrypted)
		wanted, err := f.Decrypted(name)
		if err != nil {
			return taken, err
		}

		own, err := f.Dir().ReadFile(name) // AddEnvFiles reports the error
		if err != nil || bytes.Equal(own, wanted) {
			continue
		}

		if decrypted[name].Has(own) || (sops.IsEnvFile(name) && compose.HaveSameVariables(own, wanted)) {
			taken[name] = own
		}
	}
	return taken, nil
}
