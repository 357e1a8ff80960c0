package proxy

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
)

// section identifies the requests of a route that probably reach the same code: those with the same method, and the same
// first segment below the route's path. All segments with a digit are alike, since most are IDs.
//
// The value is three positions in a sectionSet. Such sets are saved, so the hash must not change.
type section [3]uint16

func (r *route) sectionOf(method, path string) section {
	pathInRoute := strings.TrimPrefix(path, r.root())
	segment, _, _ := strings.Cut(strings.TrimPrefix(pathInRoute, "/"), "/")
	if strings.ContainsAny(segment, "0123456789") {
		segment = "0"
	}

	var s section
	sum := sha256.Sum256([]byte(method + " " + segment))
	for i := range s {
		s[i] = binary.BigEndian.Uint16(sum[2*i:]) % sectionBits
	}
	return s
}

const sectionBits = 1024

// sectionSet is a Bloom filter. With 50 members, it mistakes one of 400 other sections for a member.
type sectionSet [sectionBits / 32]uint32

func (set *sectionSet) add(s section) {
	for _, bit := range s {
		set[bit/32] |= 1 << (bit % 32)
	}
}

func (set *sectionSet) has(s section) bool {
	for _, bit := range s {
		if set[bit/32]&(1<<(bit%32)) == 0 {
			return false
		}
	}
	return true
}
