package wireguard

import (
	"errors"
	"fmt"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/poplin-net/poplin/overlay/durable"
)

// nextKeyFile is the content of durable.NextKey.
type nextKeyFile struct {
	PrivateKey string `json:"privateKey"` // in base64
}

// readNext reads the next key if there is one. It is the current key if Adopt was interrupted.
func (k *Keys) readNext() error {
	var f nextKeyFile
	if err := durable.Load(k.dir, durable.NextKey, &f); err != nil || f.PrivateKey == "" {
		return err
	}

	key, err := wgtypes.ParseKey(f.PrivateKey)
	if err != nil {
		return &durable.DamagedError{Path: durable.NextKey.In(k.dir), Err: err}
	}
	if k.key == nil || *k.key != key {
		k.next = &key
	}
	return nil
}

// Next returns the public key that Prepare has made, or "".
func (k *Keys) Next() string {
	k.mu.Lock()
	defer k.mu.Unlock()

	return publicOf(k.next)
}

// Prepare generates the next key. It never repeats an earlier one, which may have been stolen since.
// That one is retired: it may be on its way through a review, and Revert then finds it.
func (k *Keys) Prepare() error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.next != nil {
		k.retire(k.next)
		if err := k.saveRetired(); err != nil {
			return fmt.Errorf("former WireGuard keys: %w", err)
		}
	}

	if k.unsaved {
		if err := k.write(*k.key); err != nil {
			return err
		}
		k.unsaved = false
	}

	key, err := wgtypes.GeneratePrivateKey()
	if err == nil {
		err = durable.Save(k.dir, durable.NextKey, nextKeyFile{key.String()})
	}
	if err != nil {
		return fmt.Errorf("next WireGuard key: %w", err)
	}

	k.next = &key
	return nil
}

// Adopt makes the next key the current one. Private has the former key until the given time.
// The key changes even if that cannot be saved: it is then the next key again after a restart.
func (k *Keys) Adopt(keepFormer time.Time) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.next == nil {
		return errors.New("there is no next WireGuard key")
	}

	next := *k.next
	k.next = nil
	if err := k.change(next, keepFormer); err != nil {
		return err
	}
	return durable.Remove(durable.NextKey.In(k.dir))
}

// change makes a key the current one, even if that cannot be saved.
func (k *Keys) change(key wgtypes.Key, keepFormer time.Time) error {
	k.retire(k.key)
	k.former = k.key
	k.formerUntil = keepFormer
	k.key = &key

	err := k.write(key)
	k.unsaved = err != nil
	return err
}

// Private returns the private keys that peers may expect of this node: the current, the next and the former one.
func (k *Keys) Private(now time.Time) [][32]byte {
	k.mu.Lock()
	defer k.mu.Unlock()

	if !now.Before(k.formerUntil) {
		k.former = nil
	}

	var out [][32]byte
	for _, key := range []*wgtypes.Key{k.current(), k.next, k.former} {
		if key != nil {
			out = append(out, *key)
		}
	}
	return out
}
