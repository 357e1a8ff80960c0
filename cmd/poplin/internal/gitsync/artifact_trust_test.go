package gitsync

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

// cosignKey signs the artifacts of a registry as cosign does. Package cosign has the output of the real programs.
type cosignKey struct {
	r       *fakeRegistry
	private *ecdsa.PrivateKey
	public  string // in PEM
}

func newCosignKey(r *fakeRegistry) cosignKey {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(r.t, err)
	public, err := x509.MarshalPKIXPublicKey(private.Public())
	check(r.t, err)
	return cosignKey{r, private, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))}
}

// newSigningRegistry returns a registry, and the second of two keys that the options of that key trust.
func newSigningRegistry(t *testing.T) (*fakeRegistry, cosignKey) {
	r := newFakeRegistry(t)
	key := newCosignKey(r)
	write(t, r.dir+"/cosign.pub", newCosignKey(r).public+key.public)
	return r, key
}

func (k cosignKey) options(dir string) Options {
	o := k.r.options(dir)
	o.NoSignatures = false
	o.CosignKeys = k.r.dir + "/cosign.pub"
	return o
}

func (k cosignKey) sign(message string) string {
	sum := sha256.Sum256([]byte(message))
	signature, err := ecdsa.SignASN1(rand.Reader, k.private, sum[:])
	check(k.r.t, err)
	return base64.StdEncoding.EncodeToString(signature)
}

// simpleSigning stores a signature of cosign 2, and returns its manifest.
func (k cosignKey) simpleSigning(digest string) ociManifest {
	payload := `{"critical":{"image":{"docker-manifest-digest":"` + digest + `"},"type":"cosign container image signature"}}`
	layer := k.r.store("blobs", payload)
	layer.MediaType = "application/vnd.dev.cosign.simplesigning.v1+json"
	layer.Annotations = map[string]string{"dev.cosignproject.cosign/signature": k.sign(payload)}
	return ociManifest{Layers: []descriptor{layer}}
}

// bundle stores a signature of cosign 3, and returns an index of referrers with it.
func (k cosignKey) bundle(digest string) ociManifest {
	statement := `{"subject":[{"digest":{"sha256":"` + digest[len("sha256:"):] + `"}}],"predicateType":"https://sigstore.dev/cosign/sign/v1"}`
	signature := k.sign(fmt.Sprintf("DSSEv1 28 application/vnd.in-toto+json %d %s", len(statement), statement))
	layer := k.r.store("blobs", fmt.Sprintf(
		`{"dsseEnvelope":{"payload":%q,"payloadType":"application/vnd.in-toto+json","signatures":[{"sig":%q}]}}`,
		base64.StdEncoding.EncodeToString([]byte(statement)), signature))
	layer.MediaType = "application/vnd.dev.sigstore.bundle.v0.3+json"

	deleted := descriptor{Digest: digestOf("deleted")}
	return ociManifest{Manifests: []descriptor{deleted, k.r.store("manifests", toJSON(k.r.t, ociManifest{Layers: []descriptor{layer}}))}}
}

func tagFor(digest string) string { return strings.Replace(digest, ":", "-", 1) }

// signWithTag signs as cosign 2 does, and returns the digest.
func (k cosignKey) signWithTag(digest string) string {
	k.r.pushManifest(tagFor(digest)+".sig", k.simpleSigning(digest))
	return digest
}

// signatureForms store a signature of the digest signed in the place for the digest at.
var signatureForms = map[string]func(k cosignKey, signed, at string){
	"cosign 2":     func(k cosignKey, signed, at string) { k.r.pushManifest(tagFor(at)+".sig", k.simpleSigning(signed)) },
	"fallback tag": func(k cosignKey, signed, at string) { k.r.pushManifest(tagFor(at), k.bundle(signed)) },
	"referrers": func(k cosignKey, signed, at string) {
		k.r.content.Store("referrers/"+at, toJSON(k.r.t, k.bundle(signed)))
	},
}

// isDeployable reports whether the agent has told the deployer that the installed revision is signed.
func (r *running) isDeployable() bool {
	r.settle()
	content, err := os.ReadFile(filepath.Join(r.dir, deploy.ManifestFile))
	check(r.t, err)

	var m deploy.Manifest
	check(r.t, json.Unmarshal(content, &m))
	return m.Signed && m.Commit == r.status().Revision
}

func TestSignedArtifact(t *testing.T) {
	t.Parallel()
	for form, sign := range signatureForms {
		r, key := newSigningRegistry(t)
		digest := r.push(":")
		sign(key, digest, digest)
		a := start(t, key.options(""))
		a.accepts(digest)

		gets := r.gets.Load()
		if !a.isDeployable() || r.gets.Load() != gets {
			t.Errorf("%s: the artifact is not deployable, or an idle fetch counts as a pull", form)
		}

		a.stop()
		if start(t, r.options(a.dir)).isDeployable() {
			t.Errorf("%s: the artifact is deployable with --no-signatures", form)
		}
	}
}

func TestUntrustedArtifacts(t *testing.T) {
	t.Parallel()
	for form, sign := range signatureForms {
		r, key := newSigningRegistry(t)
		good := key.signWithTag(r.push(":"))
		a := start(t, key.options(""))

		bad := r.push("touch net/x.yaml")
		a.refuses(bad, "it is not signed")
		sign(newCosignKey(r), bad, bad)
		a.refuses(bad, "it is signed by a key that is not in "+r.dir)
		sign(key, good, bad)
		a.refuses(bad, "it has the signature of another artifact, "+syncstate.Label(good))

		gets := r.gets.Load()
		a.refuses(bad, "another artifact")
		r.pulled(1, "after the refusals")
		if r.gets.Load() != gets {
			t.Errorf("%s: a repeated refusal counts as a pull", form)
		}
	}
}

func TestMissingSignatureIsLookedForAgain(t *testing.T) {
	t.Parallel()
	for form, sign := range signatureForms {
		r, key := newSigningRegistry(t)
		digest := r.push(":")
		o := key.options("")
		o.Interval = 10 * time.Millisecond
		a := start(t, o)
		a.refuses(digest, "it is not signed")

		sign(key, digest, digest)
		eventually(t, "the signature of "+form, func() bool { return a.status().Revision == digest })
		a.stop()
	}
}

func TestWithdrawnCosignKey(t *testing.T) {
	t.Parallel()
	r, key := newSigningRegistry(t)
	digest := key.signWithTag(r.push(":"))
	a := start(t, key.options(""))

	next := newCosignKey(r)
	write(t, r.dir+"/cosign.pub", next.public)
	a.refuses(digest, "a key that is not in")
	a.accepts(next.signWithTag(digest))

	write(t, r.dir+"/cosign.pub", "")
	if got := a.now(Request{}).Error; !strings.Contains(got, "no public key") {
		t.Errorf("error: %s", got)
	}
}

func TestContentMustHaveTheSignedDigest(t *testing.T) {
	t.Parallel()
	r, key := newSigningRegistry(t)
	other := r.push("echo '# other' >net/x.yaml")
	signed := key.signWithTag(r.push("echo '# valid' >net/x.yaml"))

	layer, _ := r.content.Load(r.layerOf(signed))
	changedLayer := []byte(layer.(string))
	changedLayer[4]++ // the time in the header of gzip, which no checksum of the archive covers

	for name, content := range map[string]string{"manifests/" + signed: r.load(other), r.layerOf(signed): string(changedLayer)} {
		original, _ := r.content.Swap(name, content)
		if got := start(t, key.options("")).status(); got.Revision != "" || !strings.Contains(got.Error, "has another digest") {
			t.Errorf("%s: revision %q, error %q", name, got.Revision, got.Error)
		}
		r.content.Store(name, original)
	}
}

func TestOlderArtifact(t *testing.T) {
	t.Parallel()
	r, key := newSigningRegistry(t)
	older := key.signWithTag(r.push(":"))
	newer := key.signWithTag(r.push("touch net/x.yaml"))
	a := start(t, key.options(""))
	a.accepts(newer)

	r.tag("main", older)
	a.refuses(older, notNewer)
	a.stop()
	shell(t, a.dir, "rm -r pulled; truncate -s0 pulled.json status.json manifest.json delivered written current/.revision")
	a = start(t, key.options(a.dir))
	a.refuses(older, "it is from 2030-01-01T00:00:01Z, and that from 2030-01-01T00:00:02Z")

	if a.now(Request{AcceptRewrite: newer}).Switched || !a.now(Request{AcceptRewrite: syncstate.Label(older)}).Switched {
		t.Error("--accept-rewrite must accept exactly the artifact that it names")
	}
	a.accepts(older)

	r.created = r.created.Add(-2 * time.Second)
	a.refuses(key.signWithTag(r.push("touch net/same-second.yaml")), notNewer)
	r.created = time.Unix(-1, 0)
	a.refuses(key.signWithTag(r.push("touch net/reproducible.yaml")), "it has no time of creation")
}

func TestSetupDeploysASignedArtifact(t *testing.T) {
	r, key := newSigningRegistry(t)
	older := key.signWithTag(r.push(":"))
	key.signWithTag(r.push("touch net/x.yaml"))
	h := newFakeHost(t)
	s := Setup{Settings: key.options("").Settings, Deploy: true}

	_, err := h.setUp(s)
	check(t, err)
	if !h.active[deployUnit] || !h.agent.isDeployable() {
		t.Errorf("active %v\n%s", h.active, &h.out)
	}

	r.tag("main", older)
	if _, err := h.setUp(s); err == nil || !strings.Contains(err.Error(), "add --accept-rewrite "+syncstate.Label(older)) {
		t.Errorf("with an older artifact: %v", err)
	}

	s.CosignKeys = h.SettingsFile
	if _, err := h.setUp(s); err == nil || !strings.Contains(err.Error(), "--cosign-keys: ") {
		t.Errorf("without a key: %v", err)
	}
}

// TestSignatureThatArrivesInParts has a replica of a registry that lists a signature before it has the signature's content.
func TestSignatureThatArrivesInParts(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"manifests", "blobs"} {
		r, key := newSigningRegistry(t)
		digest := r.push(":")
		index := key.bundle(digest)
		r.pushManifest(tagFor(digest), index)

		late := "manifests/" + index.Manifests[1].Digest
		if kind == "blobs" {
			late = r.layerOf(index.Manifests[1].Digest)
		}
		content, _ := r.content.LoadAndDelete(late)

		a := start(t, key.options(""))
		a.refuses(digest, "it is not signed")
		r.content.Store(late, content)
		a.accepts(digest)
	}
}

func TestLostSignatureHidesNoOther(t *testing.T) {
	t.Parallel()
	r, key := newSigningRegistry(t)
	digest := key.signWithTag(r.push(":"))
	r.content.Delete(r.layerOf(tagFor(digest) + ".sig"))
	r.pushManifest(tagFor(digest), key.bundle(digest))

	start(t, key.options("")).accepts(digest)
}

func TestInstalledArtifactFromTheFuture(t *testing.T) {
	t.Parallel()
	r, key := newSigningRegistry(t)
	r.created = time.Now().AddDate(10, 0, 0)
	key.signWithTag(r.push(":"))
	a := start(t, key.options(""))

	r.created = time.Now().Add(-time.Hour)
	next := key.signWithTag(r.push("touch net/x.yaml"))
	a.refuses(next, "which is in the future")
	if remedy := a.status().Refused.Remedy; strings.Contains(remedy, "newer commit") || !strings.Contains(remedy, syncstate.Label(next)) {
		t.Errorf("remedy: %s", remedy)
	}

	check(t, a.now(Request{AcceptRewrite: syncstate.Label(next)}).Err())
	a.accepts(key.signWithTag(r.push("touch net/y.yaml")))
}
