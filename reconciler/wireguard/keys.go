package wireguard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/poplin-net/poplin/overlay/durable"
)

// Keys holds the node's private key, which is stored in the state directory as
// one line of base64. It is safe for concurrent use. Another process may create
// the key, as `poplin enroll` does beside a daemon.
type Keys struct {
	dir string

	mu  sync.Mutex
	key *wgtypes.Key // nil: none yet
	// next and former are set during a change of a key that the documents pin.
	next, former *wgtypes.Key
	formerUntil  time.Time
	// unsaved says that Adopt could not write key, so that only the file of the next key has it.
	unsaved bool
	// retired are the keys that this node has replaced, the newest first, and then zeros. A slice would make Keys incomparable.
	retired [maxRetired]wgtypes.Key
}

// OpenKeys reads the key if there is one.
func OpenKeys(stateDir string) (*Keys, error) {
	k := &Keys{dir: stateDir}
	if err := k.read(); err != nil {
		return nil, err
	}
	if err := k.readNext(); err != nil {
		return nil, err
	}
	k.readRetired()
	return k, nil
}

func (k *Keys) read() error {
	path := durable.WireGuardKey.In(k.dir)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	key, err := wgtypes.ParseKey(strings.TrimSpace(string(text)))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	k.key = &key
	return nil
}

// current returns the key, or nil if there is none on disk either.
func (k *Keys) current() *wgtypes.Key {
	if k.key == nil {
		_ = k.read() // Ensure reports the error
	}
	return k.key
}

// Public returns the public key in base64, or "" if there is no key yet.
func (k *Keys) Public() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return publicOf(k.current())
}

func publicOf(key *wgtypes.Key) string {
	if key == nil {
		return ""
	}
	return key.PublicKey().String()
}

// Ensure generates a key if there is none.
func (k *Keys) Ensure() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.key != nil {
		return nil
	}

	// The lock on the directory keeps two processes from creating a key each.
	dir, err := os.Open(k.dir)
	if err != nil {
		return fmt.Errorf("WireGuard key: %w", err)
	}
	defer dir.Close()
	_ = unix.Flock(int(dir.Fd()), unix.LOCK_EX) // some network file systems have no such lock

	if err := k.read(); err != nil || k.key != nil {
		return err
	}
	return k.renew()
}

// Renew replaces the key. The new one is on disk when Renew returns.
func (k *Keys) Renew() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.renew()
}

func (k *Keys) renew() error {
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return fmt.Errorf("WireGuard key: %w", err)
	}
	k.retire(k.key)
	if err := k.write(key); err != nil {
		return err
	}
	k.key = &key
	return nil
}

// write replaces the key on disk, after it has saved the retired ones.
func (k *Keys) write(key wgtypes.Key) error {
	if err := k.saveRetired(); err != nil {
		return fmt.Errorf("former WireGuard keys: %w", err)
	}
	if err := durable.Replace(durable.WireGuardKey.In(k.dir), []byte(key.String()+"\n")); err != nil {
		return fmt.Errorf("WireGuard key: %w", err)
	}
	return nil
}

// private returns the private key for a public key.
func (k *Keys) private(public string) (wgtypes.Key, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.key == nil || k.key.PublicKey().String() != public {
		return wgtypes.Key{}, fmt.Errorf("the private key of %s is not this node's", public)
	}
	return *k.key, nil
}
