package compose

import (
	"path"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
)

// decryptedFiles returns the encrypted files of a Project that decrypts them, by the names that they have on hosts.
func (c *projectChecker) decryptedFiles() map[string]string {
	if !c.project.Decrypt {
		return nil
	}

	found := map[string]string{}
	origins, _ := deploy.Origins(c.work, c.project.Path) // check has reported the error
	for name := range origins {
		if plain := sops.PlainName(name); plain != "" {
			found[plain] = name
		}
	}
	return found
}

// checkEncryptedNames finds the files that a container would get encrypted, or not at all. dotEnv is the path of the project's .env.
func (c *projectChecker) checkEncryptedNames(dotEnv string) {
	if !c.project.Decrypt {
		return
	}

	for _, name := range append(slices.Clone(c.named), dotEnv) {
		if plain := sops.PlainName(name); c.decrypted[plain] == name {
			c.refuse(c.field("spec.decrypt"), "hosts have %s only in its decrypted form; name %s in the compose file", name, plain)
			continue
		}
		if !envName.MatchString(name) {
			continue
		}

		if content, _ := c.content(name); sops.IsEncryptedEnv(content) {
			c.refuse(c.field("spec.decrypt"), "%s is encrypted, but hosts decrypt only files with .sops in their names; rename it to %s",
				path.Join(c.project.Path, name), path.Base(sops.EncryptedName(name)))
		}
	}
}
