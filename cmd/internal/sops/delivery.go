package sops

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

var (
	// anyMAC matches the MAC in the formats dotenv, JSON, YAML and INI.
	anyMAC = text.Pattern(`(?m)(^sops_mac=|"mac": ?"|^[ \t]+mac: "?|^mac *= *)ENC\[AES256_GCM,data:`)
	// anySealed matches an encrypted value outside of a comment.
	anySealed = text.Pattern(`(?m)^[^#\n]*ENC\[AES256_GCM,data:[^,\s]+,iv:`)
)

// IsEncrypted reports whether sops has written a file, in any format.
func IsEncrypted(content []byte) bool {
	return HasCiphertext(content) && anyMAC().Match(text.Decode(content))
}

// HasCiphertext reports whether a file has an encrypted value, which may have been copied from another file.
func HasCiphertext(content []byte) bool {
	decoded := string(text.Decode(content))
	return strings.Contains(decoded, "ENC[") && anySealed().MatchString(decoded) // the first search is much faster
}

// Delivery describes how the files of a Project get to its containers. Their names are relative to Path.
type Delivery struct {
	Path    string
	Decrypt bool
	Secrets schema.ProjectSecrets

	// Files are the committed files, sorted. Read returns nil for one that it cannot read.
	Files []string
	Read  func(name string) []byte

	Inputs *compose.Inputs
	// DotEnv is the name of the project's .env. Defaults are the variables that get their defaults, because it lacks them.
	DotEnv   string
	Defaults []string
}

// Faults returns the reasons why a container would get encrypted text or a default in place of a password. It needs no key.
func (d Delivery) Faults() (faults []deploy.Error) {
	for _, name := range d.Secrets.HostFiles {
		if !filepath.IsLocal(name) || name == "." {
			faults = append(faults, deploy.Error{
				What:   fmt.Sprintf("%s has %.80q, which is not below the project's directory", schema.HostFilesAnnotation, name),
				Remedy: "write a path relative to spec.path, such as .env",
			})
		}
	}

	for _, name := range lists.Without(d.Files, d.Secrets.KeepEncrypted) {
		check := d.checkCopied
		if d.isDecrypted(name) {
			check = d.checkDecrypted
		}

		if fault := check(name, d.Read(name)); fault.What != "" {
			faults = append(faults, fault)
		}
	}
	return faults
}

func (d Delivery) isDecrypted(name string) bool { return d.Decrypt && PlainName(name) != "" }

// checkDecrypted checks a file that hosts replace by its decrypted form.
func (d Delivery) checkDecrypted(name string, content []byte) deploy.Error {
	if slices.Contains(d.Inputs.EnvFiles, name) || slices.Contains(d.Inputs.Mounts, name) {
		return deploy.Error{
			What:   fmt.Sprintf("hosts have %s only in its decrypted form", name),
			Remedy: fmt.Sprintf("name %s in the compose file", PlainName(name)),
		}
	}

	for _, a := range compose.Assignments(content) {
		isMissed := slices.Contains(d.Defaults, a.Name) && !slices.Contains(d.Secrets.Public, a.Name)
		if isMissed && compose.IsPassword(a.Name, a.Value) {
			return deploy.Error{
				What: fmt.Sprintf("%s gets its default, because compose does not take ${%s} from %s", a.Name, a.Name, path.Join(d.Path, name)),
				Remedy: fmt.Sprintf("move it to %s; if the default is meant, add it to the Project's annotation %s",
					path.Join(d.Path, EncryptedName(d.DotEnv)), schema.PublicAnnotation),
			}
		}
	}
	return deploy.Error{}
}

// checkCopied checks a file that hosts get as git has it.
func (d Delivery) checkCopied(name string, content []byte) deploy.Error {
	file := path.Join(d.Path, name)
	keep := fmt.Sprintf("if containers decrypt it or do not need it, add %s to the Project's annotation %s",
		name, schema.KeepEncryptedAnnotation)
	isRead := slices.Contains(d.Inputs.EnvFiles, name) || slices.Contains(d.Inputs.Files, name)

	switch isForgotten := !d.Secrets.DecryptsNothing && IsEncrypted(content); {
	case isForgotten && PlainName(name) != "":
		return deploy.Error{
			What:   file + " is encrypted, but the Project does not decrypt it",
			Remedy: "add `decrypt: true` to its spec, and run `poplin secrets`; with `decrypt: false`, hosts get the file as it is",
		}
	case isForgotten && (isRead || slices.Contains(d.Inputs.Mounts, name) || !d.hasDecryptedCopy(content)):
		return deploy.Error{
			What:   file + " is encrypted, but hosts decrypt only files with .sops in their names",
			Remedy: d.renaming(name, content) + "; " + keep,
		}
	case isRead && HasCiphertext(content):
		return deploy.Error{
			What:   "containers would get the encrypted values of " + file,
			Remedy: "put them into .sops.env with `sops edit`, and set `decrypt: true`; " + keep,
		}
	}
	return deploy.Error{}
}

// hasDecryptedCopy reports whether hosts decrypt a file under another name, which is usually that of a link to it.
func (d Delivery) hasDecryptedCopy(content []byte) bool {
	return slices.ContainsFunc(d.Files, func(other string) bool { return d.isDecrypted(other) && slices.Equal(d.Read(other), content) })
}

// renaming returns the steps after which hosts decrypt a file that lacks .sops in its name.
func (d Delivery) renaming(name string, content []byte) string {
	steps := "rename it to " + path.Base(EncryptedName(name))
	switch isEnv := IsEncryptedEnv(text.Decode(content)); {
	case isEnv && !slices.Contains(d.Inputs.EnvFiles, name) && !slices.Contains(d.Inputs.Mounts, name):
		steps = "rename it to " + EncryptedName(d.DotEnv) + ", or to NAME.sops.env for an env_file NAME.env"
	case isEnv && !IsEnvFile(name):
		steps = "rename it to NAME.sops.env, and name NAME.env in the compose file"
	case slices.Contains(otherFormats, path.Ext(name)):
		steps = "encrypt it again under the name " + path.Base(EncryptedName(name))
	}

	if !d.Decrypt {
		steps += ", and add `decrypt: true` to the Project"
	}
	return steps
}
