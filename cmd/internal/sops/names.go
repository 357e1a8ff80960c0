package sops

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema/text"
)

// ConfigFile has the rules by which sops chooses the recipients of a file.
const ConfigFile = ".sops.yaml"

// encryptedName matches the name of an encrypted file. Its groups are the parts of the plain name.
var encryptedName = text.Pattern(`^(.*)\.sops(\..+)?$`)

// PlainName returns the path that an encrypted file has on hosts, or "" for any other file.
func PlainName(name string) string {
	dir, base := path.Split(name)
	match := encryptedName().FindStringSubmatch(base)
	if match == nil || base == ConfigFile || strings.Trim(match[1]+match[2], ".") == "" {
		return ""
	}
	return dir + match[1] + match[2]
}

// EncryptedName is the reverse of PlainName. It returns the name for which sops chooses a format that Parse reads.
func EncryptedName(plain string) string {
	if stem, isEnv := strings.CutSuffix(plain, ".env"); isEnv {
		return stem + ".sops.env"
	}
	return plain + ".sops"
}

// IsEnvFile reports whether sops encrypts each variable of a file by itself. It goes by the name.
func IsEnvFile(name string) bool { return path.Ext(name) == ".env" }

// composeOverride matches the files that compose adds to its default one.
var composeOverride = text.Pattern(`^(docker-)?compose\.override\.ya?ml$`)

// otherFormats are the endings for which sops uses a format that Parse does not read.
var otherFormats = []string{".yaml", ".yml", ".json", ".ini"}

// CheckName returns a deploy.Error if a host cannot use an encrypted file for its name. all has the files of its project.
func CheckName(name string, all []string) error {
	plain := PlainName(name)
	isInTheWay := func(other string) bool {
		return other != name && (other == plain || PlainName(other) == plain || strings.HasPrefix(other, plain+"/"))
	}

	switch i := slices.IndexFunc(all, isInTheWay); {
	case i >= 0:
		return deploy.Error{
			What:   fmt.Sprintf("it would become %s on hosts, but git also has %s", plain, all[i]),
			Remedy: "remove one of them; if git has had a password in plain text, change that",
		}
	case composeOverride().MatchString(plain):
		return deploy.Error{What: "compose files cannot be encrypted", Remedy: "put its passwords into .sops.env, and use them as ${NAME}"}
	case slices.Contains(otherFormats, path.Ext(name)):
		return deploy.Error{
			What:   "hosts do not read the format that sops uses for the ending " + path.Ext(name),
			Remedy: "encrypt it again under the name " + path.Base(EncryptedName(plain)),
		}
	}
	return nil
}
