package project

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// These checks refuse a project whose containers would get encrypted text or a default in place of a password.

// checkDelivery checks the committed files. For the version that the host has already deployed it only warns, because the host
// must be able to start the containers of that version again.
func (p *preparation) checkDelivery() error {
	faults := sops.Delivery{
		Path: p.spec.Path, Decrypt: p.spec.Decrypt, Secrets: p.target.Secrets,
		Files: slices.Sorted(maps.Keys(p.target.asCommitted().Files)),
		Read: func(name string) []byte {
			content, _ := sops.ReadFile(p.sourceDir(p.target), name) // a link may lead to no committed file
			return content
		},
		Inputs: p.inputs, DotEnv: filepath.Join(p.base(), ".env"), Defaults: p.inputs.Defaults(),
	}.Faults()

	switch last := p.state.Plan; {
	case len(faults) == 0:
	case last != nil && last.Target.Digest() == p.target.Digest():
		p.warn(faults[0].What, faults[0].Remedy)
	default:
		return faults[0]
	}
	return nil
}

// checkHostFiles refuses a project until the host has the files that were kept out of git. A failed copy leaves an empty file, and
// Docker makes an empty directory for a missing one.
func (p *preparation) checkHostFiles() error {
	missing := lists.Filter(p.target.Secrets.HostFiles, func(name string) bool {
		file := filepath.Join(p.dir().Path, name)
		info, err := os.Stat(file)
		if err == nil && info.IsDir() {
			entries, _ := os.ReadDir(file)
			return len(entries) == 0 && !p.isCommitted(name)
		}
		return (err != nil || info.Size() == 0) && !p.isCommitted(name) && filepath.IsLocal(name)
	})
	if len(missing) == 0 {
		return nil
	}

	file := filepath.Join(p.dir().Path, missing[0])
	write := text.Command("install -D -T -m 600 /dev/stdin %s", file)
	if info, err := os.Lstat(file); err == nil && info.IsDir() {
		write = text.Command("rmdir %s && ", file) + write
	}
	command := text.Command("ssh %s %s <%s", "root@"+cmp.Or(p.balancer.LastFeed().Node, "HOST"), write, missing[0])

	return deploy.Error{
		What: fmt.Sprintf("%s lacks %s, which %s lists", p.dir().Path, text.JoinFirst(missing, 5, ", "), schema.HostFilesAnnotation),
		Remedy: fmt.Sprintf("copy each from the directory that has it, as with `%s`, and run %s",
			command, deploy.Command(deploy.Apply, p.spec.Name)),
	}
}

// checkPlainFiles refuses an env file or a mounted file that was copied to the host in its encrypted form, or was encrypted twice.
func (p *preparation) checkPlainFiles() error {
	paths := lists.Map(p.inputs.EnvFiles, func(name string) string {
		if filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(p.dir().Path, name)
	})
	envFiles := len(paths)

	for _, s := range p.services() {
		if !p.target.Secrets.DecryptsNothing {
			paths = append(paths, p.mountedPaths(s)...)
		}
	}

	for i, path := range paths {
		name, isInside := below(p.dir().Path, path)
		if !isInside {
			name = path
		}

		var content []byte // other steps report the errors of reading
		switch {
		case slices.Contains(p.target.Secrets.KeepEncrypted, name):
		case p.target.Files[name].IsPrivate():
			content, _ = p.decrypted(name)
		case isInside && !p.isCommitted(name) && !slices.Contains(p.preview.Deleted, name):
			content, _ = p.dir().ReadFile(name)
		case !isInside && i < envFiles:
			content, _ = sops.ReadFile(filepath.Split(path))
		}

		if sops.IsEncrypted(content) || (i < envFiles && sops.HasCiphertext(content)) {
			return deploy.Error{
				What: path + " is still encrypted, so containers would not get its passwords",
				Remedy: fmt.Sprintf("replace it by its plain form, and run %s; if containers decrypt it, add %s to the Project's annotation %s",
					deploy.Command(deploy.Apply, p.spec.Name), name, schema.KeepEncryptedAnnotation),
			}
		}
	}
	return nil
}

// checkEncryptedMounts refuses the mount of an encrypted file, in whose place Docker would make a directory.
func (p *preparation) checkEncryptedMounts() error {
	for service, s := range p.services() {
		for _, mounted := range p.mountedPaths(s) {
			if name, _ := below(p.dir().Path, mounted); p.target.Encrypted[name].ID != "" {
				return deploy.Error{
					What:   fmt.Sprintf("service %s mounts %s, which hosts have only in its decrypted form", service, name),
					Remedy: "name " + sops.PlainName(name) + " in the compose file",
				}
			}
		}
	}
	return nil
}
