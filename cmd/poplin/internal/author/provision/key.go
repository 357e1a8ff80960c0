package provision

import (
	"crypto/rand"
	"encoding/base64"
	"strings"
)

// GossipKeySize is the size of a gossip key in bytes: AES-256.
const GossipKeySize = 32

// GossipKeysIn returns the keys in the lines of a key file. The daemon checks the other lines.
func GossipKeysIn(content []byte) (keys [][]byte) {
	for line := range strings.Lines(string(content)) {
		if key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(line)); err == nil && len(key) == GossipKeySize {
			keys = append(keys, key)
		}
	}
	return keys
}

// NewGossipKey returns a line for the key file.
func NewGossipKey() []byte {
	var key [GossipKeySize]byte
	_, _ = rand.Read(key[:]) // never fails (crypto/rand, Go 1.24)
	return append(base64.StdEncoding.AppendEncode(nil, key[:]), '\n')
}
