// Package secrets decrypts the files of sops with the age key of this host. No other program of Poplin reads that key.
package secrets

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/durable"
)

// DefaultKeyFile is not in the state directory, because a backup of that is restored onto other hosts.
const DefaultKeyFile = "/etc/poplin/deploy/age.key"

// Key is the private key of a host.
type Key struct{ identity *age.X25519Identity }

// OpenKey reads a key in the format of age-keygen, and creates it if the host has none.
func OpenKey(path string) (Key, error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		content, err = createKey(path)
	}
	if err != nil {
		return Key{}, err
	}

	// The library's error may quote the key.
	identities, _ := age.ParseIdentities(strings.NewReader(string(content)))
	for _, identity := range identities {
		if own, ok := identity.(*age.X25519Identity); ok {
			return Key{own}, nil
		}
	}
	return Key{}, deploy.Error{What: path + " is damaged", Remedy: "restore it; or delete it, run `poplin secrets` in your clone, and push"}
}

// createKey locks the directory, because the service and a command may both find no key.
func createKey(path string) ([]byte, error) {
	parent := filepath.Dir(path)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(parent), 0o755), os.MkdirAll(parent, 0o700)); err != nil {
		return nil, err
	}

	dir, err := os.Open(parent)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", parent, err)
	}
	if content, err := os.ReadFile(path); !errors.Is(err, fs.ErrNotExist) {
		return content, err
	}

	//lint:ignore SA1019 A post-quantum key needs a newer sops, and protects nothing beside the SSH key of an author.
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}

	content := fmt.Appendf(nil, "# public key: %s\n%s\n", identity.Recipient(), identity)
	return content, durable.Replace(path, content)
}

// Recipient returns the public half.
func (k Key) Recipient() string { return k.identity.Recipient().String() }
