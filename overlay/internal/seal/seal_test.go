//gate:norace The package has no goroutines.

package seal

import (
	"bytes"
	"crypto/ecdh"
	"encoding/base64"
	"encoding/json"
	"testing"
)

func private(n byte) (key [32]byte) {
	key[1] = n
	return key
}

func public(n byte) string {
	raw := private(n)
	key, _ := ecdh.X25519().NewPrivateKey(raw[:])
	return base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
}

var roster = map[string]string{"a": public(1), "b": public(2), "c": public(3)}

func keyring(self string, keys ...byte) *Keyring {
	var own [][32]byte
	for _, n := range keys {
		own = append(own, private(n))
	}
	return NewKeyring("test", self, own, roster)
}

const message = "\x01w" + `{"f":"a","n":["b"]}`

func TestVerify(t *testing.T) {
	sealed := keyring("a", 1).Seal("b", []byte(message))

	for name, test := range map[string]struct {
		data     []byte
		receiver *Keyring
		want     bool
	}{
		"from its sender":             {sealed, keyring("b", 2), true},
		"sender between two keys":     {keyring("a", 7, 8, 1).Seal("b", []byte(message)), keyring("b", 2), true},
		"receiver between two keys":   {sealed, keyring("b", 7, 2), true},
		"passed on":                   {sealed, keyring("c", 3), false},
		"sent back":                   {bytes.Replace(sealed, []byte(`"a `), []byte(`"b `), 1), keyring("a", 1), false},
		"changed":                     {bytes.Replace(sealed, []byte(`["b"]`), []byte(`["c"]`), 1), keyring("b", 2), false},
		"other kind":                  {append([]byte("\x01q"), sealed[2:]...), keyring("b", 2), false},
		"other cluster":               {sealed, NewKeyring("other", "b", [][32]byte{private(2)}, roster), false},
		"a member in another's name":  {keyring("a", 3).Seal("b", []byte(message)), keyring("b", 2), false},
		"a host that is not a member": {keyring("d", 4).Seal("b", []byte(message)), keyring("b", 2), false},
		"no seal":                     {[]byte(message), keyring("b", 2), false},
	} {
		if got := test.receiver.Verify(Cut(test.data)); got != test.want {
			t.Errorf("%s: verified is %v", name, got)
		}
	}
}

// Nodes of different releases must compute the same seal, and those without node keys must read the message.
func TestCompatibleSeal(t *testing.T) {
	sealed := keyring("a", 1).Seal("b", []byte(message))
	if want := "\x01w" + `{"@":"a 6iSD6j/bQ3kCt7QBOCtQkg","f":"a","n":["b"]}`; string(sealed) != want {
		t.Errorf("sealed message is %q", sealed)
	}

	var read struct{ F string }
	if err := json.Unmarshal(sealed[2:], &read); err != nil || read.F != "a" {
		t.Errorf("read %+v, %v", read, err)
	}
	if got, s := Cut(sealed); string(got) != message || s.Sender != "a" {
		t.Errorf("cut into %q and %+v", got, s)
	}
}

func FuzzCut(f *testing.F) {
	f.Add(keyring("a", 1).Seal("b", []byte(message)))
	f.Add([]byte("\x01w" + `{"@":"`))

	receiver := keyring("b", 2)
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, s := Cut(data); receiver.Verify(got, s) && string(got) != message {
			t.Errorf("accepted %q", data)
		}
	})
}
