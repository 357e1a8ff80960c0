package record

import (
	"crypto/sha256"
	"encoding/base64"
)

// MaxForwards limits a ForwardSet, so that it fits into the gossip of a node.
const MaxForwards = 1024

const forwardDigestLength = 5

// ForwardSet is a set of forwarded ports, as a row of digests.
type ForwardSet string

// ForwardSetOf returns the set of one forward, from a text that identifies it. Sets can be concatenated.
func ForwardSetOf(text string) ForwardSet {
	sum := sha256.Sum256([]byte(text))
	return ForwardSet(base64.RawURLEncoding.EncodeToString(sum[:])[:forwardDigestLength])
}

// Contains reports whether s includes a set of one forward.
func (s ForwardSet) Contains(one ForwardSet) bool {
	for ; len(s) >= forwardDigestLength; s = s[forwardDigestLength:] {
		if s[:forwardDigestLength] == one {
			return true
		}
	}
	return false
}
