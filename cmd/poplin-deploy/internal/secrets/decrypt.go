package secrets

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
)

const (
	dataKeySize = 32
	ivSize      = 32
)

var errNoRecipient = deploy.Error{What: "it is not encrypted for this host", Remedy: "run `poplin secrets` in your clone, commit and push"}

// Decrypt returns what `sops decrypt` prints for a file. Its errors are like those of sops.Parse.
func (k Key) Decrypt(name string, content []byte) ([]byte, error) {
	f, err := sops.Parse(name, content)
	if err != nil {
		return nil, err
	}

	key, err := k.unlock(f)
	if err != nil {
		return nil, err
	}

	values, err := key.openAll(f)
	if err != nil {
		return nil, err
	}
	if !sops.IsEnvFile(name) {
		return []byte(values[0]), nil
	}

	var out []byte
	for i, e := range f.Entries {
		if e.IsComment {
			out = fmt.Appendf(out, "#%s\n", values[i])
		} else {
			out = fmt.Appendf(out, "%s=%s\n", e.Name, strings.ReplaceAll(values[i], "\n", `\n`))
		}
	}
	return out, nil
}

// dataKey encrypts the values of one file.
type dataKey struct{ cipher.AEAD }

func (k Key) unlock(f *sops.File) (dataKey, error) {
	encrypted, isRecipient := f.Keys[k.Recipient()]
	if !isRecipient {
		return dataKey{}, errNoRecipient
	}

	secret := make([]byte, dataKeySize)
	plain, err := age.Decrypt(armor.NewReader(strings.NewReader(encrypted)), k.identity)
	if err == nil {
		_, err = io.ReadFull(plain, secret)
	}
	if err != nil {
		return dataKey{}, sops.Damaged("the entry of this host cannot be decrypted")
	}

	block, err := aes.NewCipher(secret)
	if err != nil {
		return dataKey{}, err
	}

	aead, err := cipher.NewGCMWithNonceSize(block, ivSize)
	return dataKey{aead}, err
}

// open decrypts a value, which sops has tied to some context, such as its name.
func (k dataKey) open(s sops.Sealed, context string) (value string, ok bool) {
	if len(s.IV) != ivSize {
		return "", false
	}

	plain, err := k.Open(nil, s.IV, slices.Concat(s.Data, s.Tag), []byte(context))
	return string(plain), err == nil
}

// openAll returns the value of each entry. Only the MAC notices a line that was lost or moved.
func (k dataKey) openAll(f *sops.File) (values []string, err error) {
	mac := sha512.New()
	if f.MACOnlyEncrypted {
		start := sha256.Sum256([]byte("sops"))
		mac.Write(start[:])
	}

	for _, e := range f.Entries {
		value := e.Text
		ok := true
		if e.Sealed != nil {
			value, ok = k.open(*e.Sealed, e.Name+":")
		} else if !e.IsComment {
			value = strings.ReplaceAll(value, `\n`, "\n")
		}

		if !ok {
			return nil, sops.Damaged("line %d cannot be decrypted", e.Line)
		}
		if !e.IsComment && (e.Sealed != nil || !f.MACOnlyEncrypted) {
			mac.Write([]byte(value))
		}
		values = append(values, value)
	}

	if want, _ := k.open(f.MAC, f.LastModified); want != fmt.Sprintf("%X", mac.Sum(nil)) {
		return nil, sops.Damaged("its values do not match its MAC, as when a line was lost")
	}
	return values, nil
}
