package gitsync

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema/text"
)

// The default paths of a host.
const (
	DefaultDir      = "/var/lib/poplin-sync"
	DefaultSettings = "/etc/poplin/sync/settings.json"
)

// Settings say what to fetch and whom to trust. URL may contain credentials.
type Settings struct {
	URL    string `json:"url"`
	Branch string `json:"branch,omitempty"` // default main
	Path   string `json:"path,omitempty"`   // directory of the documents in the source

	SSHSigners   string `json:"sshSigners,omitempty"` // file in the format ALLOWED SIGNERS of ssh-keygen(1)
	GPGKeys      string `json:"gpgKeys,omitempty"`    // file of public keys
	CosignKeys   string `json:"cosignKeys,omitempty"` // file of public keys, for an artifact
	NoSignatures bool   `json:"noSignatures,omitempty"`

	PlainHTTP bool `json:"plainHTTP,omitempty"` // a registry that is not on loopback may lack TLS

	SSHKey     string `json:"sshKey,omitempty"`     // file of the private deploy key
	KnownHosts string `json:"knownHosts,omitempty"` // file of host keys, in addition to those that ssh knows
}

// LoadSettings reads a file of settings. Relative names of files in it are relative to its directory.
func LoadSettings(file string) (Settings, error) {
	content, err := readText(file)
	if errors.Is(err, fs.ErrNotExist) {
		return Settings{}, fmt.Errorf("%w; `poplin sync setup` writes it", err)
	}
	if err != nil {
		return Settings{}, err
	}

	var s Settings
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&s); err != nil {
		return Settings{}, fmt.Errorf("%s: %w", file, err)
	}

	for _, name := range s.files() {
		if *name != "" && !filepath.IsAbs(*name) {
			*name = filepath.Join(filepath.Dir(file), *name)
		}
	}
	return s, nil
}

// readText reads a file that a person may have saved, see text.Decode. It returns keys of gpg that are no text as they are.
func readText(file string) ([]byte, error) {
	content, err := os.ReadFile(file)
	if err != nil || isOpenPGPPacket(content) {
		return content, err
	}
	return text.Decode(content), nil
}

// isOpenPGPPacket reports whether content is binary output of gpg. The first byte of a packet has its
// highest bit set (RFC 9580, 4.2). No key starts with the packets that look like byte order marks.
func isOpenPGPPacket(content []byte) bool {
	return len(content) > 0 && content[0] >= 0x80 && content[0] < 0xef
}

// The names under which Setup keeps copies of the files that Settings refer to.
const (
	sshSignersFile = "allowed_signers"
	gpgKeysFile    = "gpg_keys"
	cosignKeysFile = "cosign_keys"
	sshKeyFile     = "ssh_key"
	knownHostsFile = "known_hosts"
)

// files returns the fields that name files, by the name of their copy.
func (s *Settings) files() map[string]*string {
	return map[string]*string{
		sshSignersFile: &s.SSHSigners, gpgKeysFile: &s.GPGKeys, cosignKeysFile: &s.CosignKeys,
		sshKeyFile: &s.SSHKey, knownHostsFile: &s.KnownHosts,
	}
}

// badBranch matches what git-check-ref-format(1) forbids, and names that look like options.
var badBranch = text.Pattern(`^[-/.]|[/.]$|\.\.|//|/\.|@\{|\.lock(/|$)|[\x00-\x20\x7f~^:?*\[\\]`)

// Check returns an error if the settings are incomplete or contradict each other.
func (s Settings) Check() error {
	r, err := parseRemote(s.URL)
	if err != nil {
		return err
	}

	switch {
	case !utf8.ValidString(s.URL + " " + s.Branch + " " + s.Path): // JSON would save other names
		return errors.New("the URL, --branch and --path must be UTF-8; rename the branch or directory")
	case badBranch().MatchString(s.Branch):
		return fmt.Errorf("--branch: %q is not the name of a branch", s.Branch)
	case !filepath.IsLocal(s.subdirectory()) || strings.ContainsAny(s.Path, "\x00\n"):
		return fmt.Errorf("--path: %q is not a relative path inside the source", s.Path)
	case r.scheme != "ssh" && (s.SSHKey != "" || s.KnownHosts != ""):
		return errors.New("--ssh-key and --known-hosts need an SSH URL")
	case r.scheme == "oci":
		return s.checkForArtifact(r)
	}
	return s.checkForGit()
}

func (s Settings) checkForGit() error {
	signed := s.SSHSigners != "" || s.GPGKeys != ""
	switch {
	case s.CosignKeys != "" || s.PlainHTTP:
		return errors.New("--cosign-keys and --plain-http need an oci:// URL")
	case signed && s.NoSignatures:
		return errors.New("--no-signatures contradicts --ssh-signers and --gpg-keys")
	case !signed && !s.NoSignatures:
		return errors.New("choose whose commits to trust: --ssh-signers FILE, --gpg-keys FILE, or --no-signatures for all who can push")
	}
	return nil
}

func (s Settings) checkForArtifact(r remote) error {
	switch {
	case s.Branch != "":
		return errors.New("--branch: an OCI artifact has no branches; put its tag into the URL")
	case s.SSHSigners != "" || s.GPGKeys != "":
		return errors.New("an OCI artifact has no signed commits; use --cosign-keys instead of --ssh-signers and --gpg-keys")
	case s.CosignKeys != "" && s.NoSignatures:
		return errors.New("--no-signatures contradicts --cosign-keys")
	case s.CosignKeys == "" && !s.NoSignatures:
		return errors.New("choose whose artifacts to trust: --cosign-keys FILE, or --no-signatures for all who can push")
	}

	if _, err := parseReference(r, s.PlainHTTP); err != nil {
		return fmt.Errorf("the URL must have the form oci://HOST/REPOSITORY:TAG: %w", err)
	}
	return nil
}

// HasCredentials reports whether the URL contains a password or a token.
func (s Settings) HasCredentials() bool {
	r, err := parseRemote(s.URL)
	return err == nil && r.credentials != nil
}

func (s Settings) branch() string { return cmp.Or(s.Branch, "main") }

// subdirectory returns the clean Path, which is "." for the whole source.
func (s Settings) subdirectory() string { return path.Clean(s.Path) }

// describe returns the source for display, without credentials.
func (s Settings) describe(r remote) string {
	var details []string
	if r.scheme != "oci" {
		details = append(details, "branch "+s.branch())
	}
	if s.subdirectory() != "." {
		details = append(details, "path "+s.subdirectory())
	}

	if len(details) == 0 {
		return r.url
	}
	return r.url + " (" + strings.Join(details, ", ") + ")"
}
