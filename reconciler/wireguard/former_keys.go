package wireguard

import (
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/poplin-net/poplin/overlay/durable"
)

// maxRetired is the number of replaced keys that a node keeps.
const maxRetired = 16

// formerKeysFile is the content of durable.FormerKeys.
type formerKeysFile struct {
	PrivateKeys []string `json:"privateKeys"` // in base64, the oldest first
}

// readRetired reads the replaced keys. The node works without them, so a damaged file is no error.
func (k *Keys) readRetired() {
	var f formerKeysFile
	_ = durable.Load(k.dir, durable.FormerKeys, &f)

	for _, text := range f.PrivateKeys {
		if key, err := wgtypes.ParseKey(text); err == nil {
			k.retire(&key)
		}
	}
}

// retire adds a key to the replaced ones, unless it is nil.
func (k *Keys) retire(key *wgtypes.Key) {
	if key != nil && !slices.Contains(k.retired[:], *key) {
		copy(k.retired[1:], k.retired[:])
		k.retired[0] = *key
	}
}

func (k *Keys) retiredKeys() []wgtypes.Key {
	return slices.DeleteFunc(slices.Clone(k.retired[:]), func(key wgtypes.Key) bool { return key == wgtypes.Key{} })
}

func (k *Keys) saveRetired() error {
	var f formerKeysFile
	for _, key := range slices.Backward(k.retiredKeys()) {
		f.PrivateKeys = append(f.PrivateKeys, key.String())
	}

	if len(f.PrivateKeys) == 0 {
		return nil
	}
	return durable.Save(k.dir, durable.FormerKeys, f)
}

// Revert is like Adopt for a key that this node has replaced earlier. It reports whether the key has changed.
func (k *Keys) Revert(public string, keepFormer time.Time) (changed bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	retired := k.retiredKeys()
	if len(retired) == 0 || public == "" || public == publicOf(k.current()) {
		return false, nil
	}

	i := slices.IndexFunc(retired, func(key wgtypes.Key) bool { return publicOf(&key) == public })
	if i < 0 {
		return false, nil
	}
	return true, k.change(retired[i], keepFormer)
}
