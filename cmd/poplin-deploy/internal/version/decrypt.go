package version

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/secrets"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// A preparation replaces each encrypted file of its Target by the decrypted one. From then on, that is a committed file like any
// other: it is compared by its plain content, updated in the turn, and never written over a file of the host.

// Decrypt takes the encrypted files out of the work directory, and puts no plain ones there: builds must not see them.
func (w *Workspace) Decrypt(keyFile string) error {
	key, err := secrets.OpenKey(keyFile)
	if err != nil {
		return err
	}

	target := *w.Target
	target.Files = maps.Clone(target.Files)
	target.Encrypted = files.List{}

	names := slices.Sorted(maps.Keys(target.Files))
	for _, name := range lists.Filter(names, func(name string) bool { return sops.PlainName(name) != "" }) {
		entry, err := w.decryptFile(key, name, names)
		if failure, ok := errors.AsType[deploy.Error](err); ok {
			failure.What = fmt.Sprintf("cannot decrypt %s: %s", path.Join(w.Spec().Path, name), failure.What)
			return failure
		} else if err != nil {
			return err
		}

		target.Encrypted[name] = target.Files[name]
		target.Files[sops.PlainName(name)] = entry
		delete(target.Files, name)
	}

	w.Target = &target
	return nil
}

func (w *Workspace) decryptFile(key secrets.Key, name string, all []string) (files.Entry, error) {
	if err := sops.CheckName(name, all); err != nil {
		return files.Entry{}, err
	}

	encrypted, err := sops.ReadFile(w.SourceDir(w.Target), name)
	if err != nil {
		return files.Entry{}, err
	}

	content, err := key.Decrypt(name, encrypted)
	if err != nil {
		return files.Entry{}, err
	}
	if err := os.Remove(filepath.Join(w.WorkDir(), name)); err != nil {
		return files.Entry{}, err
	}
	return files.SavePrivate(w.Entry(state.DecryptedDir), content)
}
