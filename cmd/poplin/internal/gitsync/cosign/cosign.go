// Package cosign verifies the signatures that cosign 2 and 3 make with a key pair. It knows no certificates
// and no transparency log, and it connects to nothing.
package cosign

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

const (
	// simpleSigningType is the media type of a layer that cosign 2 has signed. Its signature is in signatureAnnotation.
	simpleSigningType   = "application/vnd.dev.cosign.simplesigning.v1+json"
	signatureAnnotation = "dev.cosignproject.cosign/signature"
	simpleSigningClaim  = "cosign container image signature"

	// bundleType starts the media types of the layers that cosign 3 writes. A version follows it.
	bundleType    = "application/vnd.dev.sigstore.bundle"
	statementType = "application/vnd.in-toto+json"
	signPredicate = "https://sigstore.dev/cosign/sign/v1"
)

// Layer is a layer of a manifest in which cosign stores signatures.
type Layer struct {
	MediaType   string
	Annotations map[string]string
	Content     []byte
}

// MayBeSignature reports whether Verify needs the layers of a media type.
func MayBeSignature(mediaType string) bool {
	return mediaType == simpleSigningType || strings.HasPrefix(mediaType, bundleType)
}

// The errors of Verify.
var (
	ErrUnsigned      = errors.New("it is not signed")
	ErrOtherKey      = errors.New("it is signed by another key")
	ErrOtherArtifact = errors.New("it has the signature of another artifact")
)

// Verify returns nil if one of the layers is a signature of a digest by one of the keys. Otherwise its error describes
// the layer that came closest. The name of the repository does not count, because cosign 3 does not sign it.
func (keys Keys) Verify(digest string, layers []Layer) error {
	closest := ErrUnsigned
	for _, layer := range layers {
		c, ok := parseClaim(layer)
		if !ok {
			continue
		}

		switch trusted := keys.haveSigned(c.message, c.signature); {
		case trusted && c.digest == digest:
			return nil
		case trusted:
			closest = fmt.Errorf("%w, %.19s", ErrOtherArtifact, c.digest)
		case closest == ErrUnsigned:
			closest = ErrOtherKey
		}
	}
	return closest
}

// claim is a signature that is not verified yet.
type claim struct {
	message   []byte // the bytes that are signed
	signature []byte
	digest    string // of the artifact, as message names it
}

// parseClaim reports false if a layer is malformed, or is no signature.
func parseClaim(layer Layer) (claim, bool) {
	if layer.MediaType == simpleSigningType {
		return parseSimpleSigning(layer)
	}
	return parseBundle(layer.Content)
}

func parseSimpleSigning(layer Layer) (claim, bool) {
	var payload struct {
		Critical struct {
			Type  string `json:"type"`
			Image struct {
				Digest string `json:"docker-manifest-digest"`
			} `json:"image"`
		} `json:"critical"`
	}

	signature, err := base64.StdEncoding.DecodeString(layer.Annotations[signatureAnnotation])
	if err != nil || json.Unmarshal(layer.Content, &payload) != nil || payload.Critical.Type != simpleSigningClaim {
		return claim{}, false
	}
	return claim{message: layer.Content, signature: signature, digest: payload.Critical.Image.Digest}, true
}

// parseBundle reads a Sigstore bundle, which has an in-toto statement in a DSSE envelope. Attestations have the same form
// with another predicate. They describe an artifact without approving it, so they are no signatures.
func parseBundle(content []byte) (claim, bool) {
	var bundle struct {
		Envelope struct {
			Payload     []byte `json:"payload"`
			PayloadType string `json:"payloadType"`
			Signatures  []struct {
				Sig []byte `json:"sig"`
			} `json:"signatures"`
		} `json:"dsseEnvelope"`
	}
	envelope := &bundle.Envelope
	if json.Unmarshal(content, &bundle) != nil || envelope.PayloadType != statementType || len(envelope.Signatures) != 1 {
		return claim{}, false
	}

	var statement struct {
		PredicateType string `json:"predicateType"`
		Subject       []struct {
			Digest map[string]string `json:"digest"`
		} `json:"subject"`
	}
	if json.Unmarshal(envelope.Payload, &statement) != nil || statement.PredicateType != signPredicate || len(statement.Subject) != 1 {
		return claim{}, false
	}

	return claim{
		message:   fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(statementType), statementType, len(envelope.Payload), envelope.Payload),
		signature: envelope.Signatures[0].Sig,
		digest:    "sha256:" + statement.Subject[0].Digest["sha256"],
	}, true
}
