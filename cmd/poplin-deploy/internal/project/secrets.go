package project

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/secrets"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// A preparation replaces each encrypted file of its Target by the decrypted one. From then on, that is a committed file like any
// other: it is compared by its plain content, updated in the turn, and never written over a file of the host.

// asCommitted returns a target as it was before the decryption.
func (t *Target) asCommitted() *Target {
	if len(t.Encrypted) == 0 {
		return t
	}

	out := *t
	out.Files = maps.Clone(t.Files)
	out.Encrypted = nil
	for name, entry := range t.Encrypted {
		delete(out.Files, sops.PlainName(name))
		out.Files[name] = entry
	}
	return &out
}

// dirFor returns the directory of the project for an update to a target.
func (p *Project) dirFor(t *Target) files.Dir {
	dir := p.dir()
	dir.HostFiles = t.Secrets.HostFiles
	if t.Project.Decrypt {
		dir.Decrypted = p.path(decryptedDir)
	}
	return dir
}

// decrypt takes the encrypted files out of the work directory, and puts no plain ones there: builds must not see them.
func (p *preparation) decrypt() error {
	if !p.spec.Decrypt {
		return nil
	}
	p.state.Salt = cmp.Or(p.state.Salt, rand.Text())

	key, err := secrets.OpenKey(p.host.KeyFile)
	if err != nil {
		return err
	}

	target := *p.target
	target.Files = maps.Clone(target.Files)
	target.Encrypted = files.List{}

	names := slices.Sorted(maps.Keys(target.Files))
	for _, name := range lists.Filter(names, func(name string) bool { return sops.PlainName(name) != "" }) {
		entry, err := p.decryptFile(key, name, names)
		if failure, ok := errors.AsType[deploy.Error](err); ok {
			failure.What = fmt.Sprintf("cannot decrypt %s: %s", path.Join(p.spec.Path, name), failure.What)
			return failure
		} else if err != nil {
			return err
		}

		target.Encrypted[name] = target.Files[name]
		target.Files[sops.PlainName(name)] = entry
		delete(target.Files, name)
	}

	p.target = &target
	return nil
}

func (p *preparation) decryptFile(key secrets.Key, name string, all []string) (files.Entry, error) {
	if err := sops.CheckName(name, all); err != nil {
		return files.Entry{}, err
	}

	encrypted, err := sops.ReadFile(p.sourceDir(p.target), name)
	if err != nil {
		return files.Entry{}, err
	}

	content, err := key.Decrypt(name, encrypted)
	if err != nil {
		return files.Entry{}, err
	}
	if err := os.Remove(filepath.Join(p.workDir(), name)); err != nil {
		return files.Entry{}, err
	}
	return files.SavePrivate(p.path(decryptedDir), content)
}

// decrypted returns the content of a private file of the target.
func (p *preparation) decrypted(name string) ([]byte, error) {
	return os.ReadFile(filepath.Join(p.path(decryptedDir), p.target.Files[name].ID))
}

// takeOverFiles lets the turn replace a file of the host that an earlier turn has decrypted, or that has the variables of the
// encrypted one. sops drops empty lines.
func (p *preparation) takeOverFiles() error {
	for encrypted := range p.target.Encrypted {
		name := sops.PlainName(encrypted)
		wanted, err := p.decrypted(name)
		if err != nil {
			return err
		}

		own, err := p.dir().ReadFile(name) // the next step reports the error
		if err != nil || bytes.Equal(own, wanted) {
			continue
		}

		if p.history.Decrypted[name].Has(own) || (sops.IsEnvFile(name) && compose.HaveSameVariables(own, wanted)) {
			p.replaceable[name] = own
		}
	}
	return nil
}

// warnOfLeftFiles names the env files that stay although the commit deletes their encrypted form.
func (p *preparation) warnOfLeftFiles() error {
	for _, name := range slices.Sorted(maps.Keys(p.hostFiles)) {
		if p.spec.Decrypt && p.state.Plan != nil && p.state.Plan.Target.Files[name].IsPrivate() && !p.isCommitted(name) {
			p.warn("git no longer has "+filepath.Join(p.dir().Path, name)+", which stays in use as a file of this host",
				"delete it unless the project needs it, and "+p.applyAgain())
		}
	}
	return nil
}

// editCommand returns the command that changes the origin of a decrypted file, or "" for any other file.
func (p *preparation) editCommand(name string) string {
	for encrypted := range p.target.Encrypted {
		if sops.PlainName(encrypted) == name {
			return "`" + text.Command("sops edit %s", path.Join(p.spec.Path, encrypted)) + "`"
		}
	}
	return ""
}
