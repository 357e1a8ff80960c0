//go:build linux

package lab

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"os"
	"strings"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
)

// stateDir is the daemon's default.
const stateDir = "/var/lib/poplin"

// giveKeys gives each host a key of its own. The private keys of the Node documents stay on the real hosts,
// so the lab has to replace their public keys.
func (l *Lab) giveKeys(nodes []*schema.Node) error {
	for i, n := range nodes {
		if n.External || n.PublicKey == "" {
			continue
		}

		key, err := ecdh.X25519().GenerateKey(rand.Reader)
		if err != nil {
			return err
		}

		l.Hosts[i].PrivateKey = base64.StdEncoding.EncodeToString(key.Bytes())
		l.KeyChanges = append(l.KeyChanges, n.PublicKey, base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()))
	}
	return nil
}

// replaceKeys returns a file with the public keys of the lab's hosts.
func (l *Lab) replaceKeys(content []byte) []byte {
	return []byte(strings.NewReplacer(l.KeyChanges...).Replace(string(content)))
}

// installKey writes the host's key where its daemon finds it. It runs in the host.
func (h *Host) installKey() error {
	if h.PrivateKey == "" {
		return nil
	}
	if err := os.MkdirAll(stateDir, 0o700); err != nil {
		return err
	}
	return durable.Replace(durable.WireGuardKey.In(stateDir), []byte(h.PrivateKey+"\n"))
}
