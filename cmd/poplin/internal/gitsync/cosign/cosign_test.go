//gate:norace The package has no goroutines.

package cosign

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// recording is a layer that cosign 2.6.0 or 3.0.4 has pushed for the artifact Digest, with the public key.
type recording struct {
	Digest, Key        string
	MediaType, Content string
	Annotations        map[string]string
}

func readRecording(t testing.TB, file string) (r recording) {
	content, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(content, &r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (r recording) layers() []Layer {
	return []Layer{{MediaType: r.MediaType, Annotations: r.Annotations, Content: []byte(r.Content)}}
}

func mustParseKeys(t testing.TB, text string) Keys {
	keys, err := ParseKeys([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// redirect changes the digest that a recording names, and keeps its signature.
func (r recording) redirect(t *testing.T, digest string) recording {
	from, to := strings.TrimPrefix(r.Digest, "sha256:"), strings.TrimPrefix(digest, "sha256:")
	var bundle struct{ DSSEEnvelope struct{ Payload []byte } }
	if err := json.Unmarshal([]byte(r.Content), &bundle); err != nil {
		t.Fatal(err)
	}

	if payload := bundle.DSSEEnvelope.Payload; payload != nil {
		changed := bytes.ReplaceAll(payload, []byte(from), []byte(to))
		from, to = base64.StdEncoding.EncodeToString(payload), base64.StdEncoding.EncodeToString(changed)
	}
	r.Content = strings.Replace(r.Content, from, to, 1)
	return r
}

func TestSignaturesOfCosign(t *testing.T) {
	files, _ := filepath.Glob("testdata/cosign*.json")
	if len(files) == 0 {
		t.Fatal("no recordings")
	}
	otherDigest := "sha256:" + strings.Repeat("0", 64)

	for _, file := range files {
		r := readRecording(t, file)
		otherKey := readRecording(t, "testdata/cosign2-p256.json").Key
		if otherKey == r.Key {
			otherKey = readRecording(t, "testdata/cosign2-rsa.json").Key
		}
		keys := mustParseKeys(t, "# Ada\n"+otherKey+"# CI\n"+r.Key)

		for i, test := range []struct{ got, want error }{
			{keys.Verify(r.Digest, r.layers()), nil},
			{keys.Verify(r.Digest, nil), ErrUnsigned},
			{keys.Verify(otherDigest, r.layers()), ErrOtherArtifact},
			{keys.Verify(otherDigest, r.redirect(t, otherDigest).layers()), ErrOtherKey},
			{mustParseKeys(t, otherKey).Verify(r.Digest, r.layers()), ErrOtherKey},
		} {
			if !errors.Is(test.got, test.want) || !MayBeSignature(r.MediaType) {
				t.Errorf("%s, case %d: %v, want %v", file, i, test.got, test.want)
			}
		}
	}
}

func TestAttestationIsNoSignature(t *testing.T) {
	r := readRecording(t, "testdata/attestation.json")
	if err := mustParseKeys(t, r.Key).Verify(r.Digest, r.layers()); err != ErrUnsigned {
		t.Errorf("got %v", err)
	}
}

func TestInvalidKeys(t *testing.T) {
	key := readRecording(t, "testdata/cosign2-p256.json").Key
	for want, text := range map[string]string{
		"no public key":    "ssh-ed25519 AAAA",
		"only public keys": strings.ReplaceAll(key, "PUBLIC", "ENCRYPTED SIGSTORE PRIVATE"),
		"damaged":          strings.TrimSpace(key) + key + key,
		"key 2":            key + "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n",
	} {
		if _, err := ParseKeys([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
