package checks

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// These checks refuse a project whose containers would get encrypted text or a default in place of a password.

// checkPlainFiles refuses an env file or a mounted file that was copied to the host in its encrypted form, or was encrypted twice.
func checkPlainFiles(v *version.Version) error {
	paths := lists.Map(v.Inputs.EnvFiles, func(name string) string {
		if filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(v.Home, name)
	})
	envFiles := len(paths)

	for _, s := range v.Services() {
		if !v.Target.Secrets.DecryptsNothing {
			paths = append(paths, v.MountedPaths(s)...)
		}
	}

	for i, path := range paths {
		name, isInside := files.Below(v.Home, path)
		if !isInside {
			name = path
		}

		var content []byte // other steps report the errors of reading
		switch {
		case slices.Contains(v.Target.Secrets.KeepEncrypted, name):
		case v.Target.Files[name].IsPrivate():
			content, _ = v.Decrypted(name)
		case isInside && !v.IsCommitted(name) && !slices.Contains(v.Preview.Deleted, name):
			content, _ = v.Dir().ReadFile(name)
		case !isInside && i < envFiles:
			content, _ = sops.ReadFile(filepath.Split(path))
		}

		if sops.IsEncrypted(content) || (i < envFiles && sops.HasCiphertext(content)) {
			return deploy.Error{
				What: path + " is still encrypted, so containers would not get its passwords",
				Remedy: fmt.Sprintf("replace it by its plain form, and run %s; "+
					"if containers decrypt it, add %s to the Project's annotation %s",
					deploy.Command(deploy.Apply, v.Spec().Name), name, schema.KeepEncryptedAnnotation),
			}
		}
	}
	return nil
}

// checkEncryptedMounts refuses the mount of an encrypted file, in whose place Docker would make a directory.
func checkEncryptedMounts(v *version.Version) error {
	for service, s := range v.Services() {
		for _, mounted := range v.MountedPaths(s) {
			if name, _ := files.Below(v.Home, mounted); v.Target.Encrypted[name].ID != "" {
				return deploy.Error{
					What:   fmt.Sprintf("service %s mounts %s, which hosts have only in its decrypted form", service, name),
					Remedy: "name " + sops.PlainName(name) + " in the compose file",
				}
			}
		}
	}
	return nil
}
