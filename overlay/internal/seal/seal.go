// Package seal proves to the receiver of a gossip message which node sent it. It is pure.
//
// Two nodes share a secret without any exchange: X25519 of the private WireGuard key of one and the
// public key of the other. A seal is an HMAC with a key from that secret. Unlike a signature it convinces
// only its receiver, and needs no second key pair.
//
// The seal is the first field of the message's JSON, so that a node that does not check seals reads the
// message as it is. That includes releases that do not know seals:
//
//	\x01 d {"@":"SENDER TAG…","n":"node-1",…}
package seal

import (
	"bytes"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

const (
	// fieldOffset is the length of the version, the kind and the opening brace of a message.
	fieldOffset = 3
	fieldStart  = `"@":"`
	fieldEnd    = `",`

	tagLength = 16 // bytes
	// maxTags limits the tags of a seal. A node that changes its key adds one for its former, current and next key.
	maxTags = 3
)

// Seal is what a message says about its sender. It proves nothing until Keyring.Verify accepts it.
type Seal struct {
	Sender string // "": the message has no seal
	tags   []string
}

// Cut separates a message from its seal.
func Cut(data []byte) (message []byte, s Seal) {
	if len(data) < fieldOffset || !bytes.HasPrefix(data[fieldOffset:], []byte(fieldStart)) {
		return data, Seal{}
	}

	field, rest, found := bytes.Cut(data[fieldOffset+len(fieldStart):], []byte(fieldEnd))
	words := strings.SplitN(string(field), " ", 1+maxTags)
	if !found || len(words) < 2 {
		return data, Seal{}
	}
	return slices.Concat(data[:fieldOffset], rest), Seal{words[0], words[1:]}
}

// Keyring seals and verifies the messages of one node. It must not be used concurrently.
type Keyring struct {
	cluster, self string
	own           [][32]byte
	peers         map[string]string
	// shared has the HMAC keys for a peer, one for each own key. They are derived at their first use.
	shared map[string][][]byte
}

// NewKeyring returns the keyring of a node with some private keys. peers has the public keys in base64, by node.
func NewKeyring(cluster, self string, own [][32]byte, peers map[string]string) *Keyring {
	return &Keyring{cluster: cluster, self: self, own: own[:min(len(own), maxTags)], peers: peers, shared: map[string][][]byte{}}
}

// Seal returns an encoded message with a seal for one peer. Without keys for that peer, it returns the message as it is.
func (k *Keyring) Seal(receiver string, message []byte) []byte {
	words := []string{k.self}
	for _, key := range k.sharedWith(receiver) {
		words = append(words, k.tag(key, k.self, receiver, message))
	}

	if len(words) == 1 {
		return message
	}
	return slices.Concat(message[:fieldOffset], []byte(fieldStart+strings.Join(words, " ")+fieldEnd), message[fieldOffset:])
}

// Verify reports whether the sender of a seal has made it for this message and this node.
func (k *Keyring) Verify(message []byte, s Seal) bool {
	for _, key := range k.sharedWith(s.Sender) {
		want := []byte(k.tag(key, s.Sender, k.self, message))
		if slices.ContainsFunc(s.tags, func(tag string) bool { return hmac.Equal([]byte(tag), want) }) {
			return true
		}
	}
	return false
}

// tag covers both names in order, so that a message that is sent back to its sender does not count.
func (k *Keyring) tag(key []byte, sender, receiver string, message []byte) string {
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%q %q %q ", k.cluster, sender, receiver)
	mac.Write(message)

	return base64.RawStdEncoding.EncodeToString(mac.Sum(nil)[:tagLength])
}

func (k *Keyring) sharedWith(peer string) [][]byte {
	keys, isDerived := k.shared[peer]
	if isDerived || k.peers[peer] == "" || peer == k.self {
		return keys
	}

	for _, own := range k.own {
		if key, err := derive(own, k.peers[peer]); err == nil { // the parser refuses keys that fail
			keys = append(keys, key)
		}
	}
	k.shared[peer] = keys
	return keys
}

func derive(own [32]byte, peer string) ([]byte, error) {
	private, err := ecdh.X25519().NewPrivateKey(own[:])
	if err != nil {
		return nil, err
	}

	raw, err := base64.StdEncoding.DecodeString(peer)
	if err != nil {
		return nil, err
	}
	public, err := ecdh.X25519().NewPublicKey(raw)
	if err != nil {
		return nil, err
	}

	secret, err := private.ECDH(public)
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, secret, nil, "poplin gossip seal v1", sha256.Size)
}
