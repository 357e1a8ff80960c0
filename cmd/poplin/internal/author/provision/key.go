package provision

import (
	"crypto/rand"
	"encoding/base64"
)

// GossipKeySize is the size of a gossip key in bytes: AES-256.
const GossipKeySize = 32

// NewGossipKey returns a line for the key file.
func NewGossipKey() []byte {
	var key [GossipKeySize]byte
	_, _ = rand.Read(key[:]) // never fails (crypto/rand, Go 1.24)
	return append(base64.StdEncoding.AppendEncode(nil, key[:]), '\n')
}
