package cosign

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// Keys are trusted public keys.
type Keys []crypto.PublicKey

// ParseKeys reads one or more files like cosign.pub that were joined. Text between the keys is a comment.
func ParseKeys(content []byte) (Keys, error) {
	var keys Keys
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "PUBLIC KEY" {
			return nil, fmt.Errorf("it has a block %q; name a file with only public keys, such as cosign.pub", block.Type)
		}

		key, err := x509.ParsePKIXPublicKey(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("key %d: %w", len(keys)+1, err)
		}
		keys = append(keys, key)
	}

	switch {
	case bytes.Count(content, []byte("-----BEGIN")) > len(keys): // pem.Decode skips a damaged block
		return nil, errors.New("a key is damaged; each must start on a line of its own, as in cosign.pub")
	case len(keys) == 0:
		return nil, errors.New("it has no public key; `cosign generate-key-pair` writes one to cosign.pub")
	}
	return keys, nil
}

// haveSigned reports whether one of the keys has made a signature of a message.
func (keys Keys) haveSigned(message, signature []byte) bool {
	sum256 := sha256.Sum256(message)
	sum384 := sha512.Sum384(message)
	sum512 := sha512.Sum512(message)

	// For the larger curves and for Ed25519, the hash depends on the version of cosign.
	return slices.ContainsFunc(keys, func(key crypto.PublicKey) bool {
		switch key := key.(type) {
		case *ecdsa.PublicKey:
			isValid := func(sum []byte) bool { return ecdsa.VerifyASN1(key, sum, signature) }
			return isValid(sum256[:]) || isValid(sum384[:]) || isValid(sum512[:])
		case *rsa.PublicKey:
			return rsa.VerifyPKCS1v15(key, crypto.SHA256, sum256[:], signature) == nil
		case ed25519.PublicKey:
			prehashed := &ed25519.Options{Hash: crypto.SHA512}
			return ed25519.Verify(key, message, signature) || ed25519.VerifyWithOptions(key, sum512[:], signature, prehashed) == nil
		}
		return false
	})
}
