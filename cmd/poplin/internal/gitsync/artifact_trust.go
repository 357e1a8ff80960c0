package gitsync

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync/cosign"
)

const (
	// maxSignatureReads limits the manifests and layers that are read in the search for one artifact's signature.
	maxSignatureReads = 100
	// maxSignature is the size above which a layer is skipped. A signature has about 1 KiB, and attestations may be large.
	maxSignature = 64 << 10
)

// signatureCheck is the result of the last check of an artifact's signatures, with its inputs.
type signatureCheck struct {
	keys      string   // the content of Settings.CosignKeys; "" before the first check
	manifests []string // the result of findSignatures
	missing   []string // see readSignatures
	refusal   error
}

// checkSignature refuses the offered artifact unless a trusted key has signed it. Each fetch looks for new signatures
// of a refused artifact, and reads the keys, so that a change of their file takes effect without a restart.
func (f *fluxSource) checkSignature(ctx context.Context, a *artifact) error {
	content, err := readText(f.settings.CosignKeys)
	if err != nil {
		return err
	}
	keys, err := cosign.ParseKeys(content)
	if err != nil {
		return fmt.Errorf("%s: %w", f.settings.CosignKeys, err)
	}

	last := &f.offer.signatures
	hasSameKeys := last.keys == string(content)
	if hasSameKeys && last.refusal == nil {
		return nil
	}

	manifests, err := f.registry.findSignatures(ctx, f.offer.digest)
	if err != nil {
		return err
	}
	if hasSameKeys && slices.Equal(manifests, last.manifests) && f.registry.lacksAll(ctx, last.missing) {
		return last.refusal
	}

	layers, missing, err := f.registry.readSignatures(ctx, manifests)
	if err != nil {
		return err
	}
	*last = signatureCheck{string(content), manifests, missing, f.explainSignature(a, keys.Verify(f.offer.digest, layers))}
	return last.refusal
}

// explainSignature turns an error of cosign.Keys.Verify into a refusal. It returns nil for nil.
func (f *fluxSource) explainSignature(a *artifact, err error) error {
	sign := "if you have pushed " + syncstate.Label(f.offer.digest) + ", sign it with `cosign sign --key`"
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cosign.ErrOtherKey):
		return refuse(a.id, "it is signed by a key that is not in "+f.settings.CosignKeys,
			sign+"; or, if you trust its key, add that on each host")
	}
	return refuse(a.id, err.Error(), sign+"; otherwise find out who can write to the registry")
}

// findSignatures returns the digests of the manifests and indexes that may have signatures of an artifact. cosign 2 stores
// them under a tag. cosign 3 stores them as referrers, which it lists under another tag if the registry has no API for that.
func (r *registry) findSignatures(ctx context.Context, digest string) ([]string, error) {
	var found []string
	tag := strings.Replace(digest, ":", "-", 1)
	for _, tag := range []string{tag + ".sig", tag} {
		if manifest, err := r.resolve(ctx, tag); err == nil {
			found = append(found, manifest)
		} else if statusOf(err) != http.StatusNotFound {
			return nil, err
		}
	}

	// Registries without the API answer with various errors, or with a web page.
	var content bytes.Buffer
	_, err := r.get(ctx, "referrers/"+digest, maxManifest, &content)
	if err != nil && len(found) == 0 && (statusOf(err) == 0 || causeOf(err) != "") {
		return nil, err
	}

	var index ociManifest
	if err == nil && json.Unmarshal(content.Bytes(), &index) == nil {
		for _, referrer := range index.Manifests {
			found = append(found, referrer.Digest)
		}
	}
	return found, nil
}

// readSignatures returns the layers of some manifests that may be signatures. It follows indexes. missing are the paths of
// the manifests and layers that the registry lists and lacks, because they were deleted or have not reached this replica yet.
func (r *registry) readSignatures(ctx context.Context, manifests []string) (layers []cosign.Layer, missing []string, err error) {
	queue := slices.Clone(manifests)
	for i, reads := 0, 0; i < len(queue) && reads < maxSignatureReads; i++ {
		reads++
		m, err := r.readManifest(ctx, queue[i])
		if statusOf(err) == http.StatusNotFound {
			missing = append(missing, "manifests/"+queue[i])
			continue
		} else if err != nil {
			return nil, nil, err
		}

		for _, child := range m.Manifests[:min(len(m.Manifests), maxSignatureReads)] {
			queue = append(queue, child.Digest)
		}

		// cosign 2 appends each signature, so the newest come last.
		for _, layer := range slices.Backward(m.Layers) {
			if !cosign.MayBeSignature(layer.MediaType) || layer.Size > maxSignature || reads >= maxSignatureReads {
				continue
			}

			reads++
			var content bytes.Buffer
			if err := r.download(ctx, "blobs", layer.Digest, maxSignature, &content); statusOf(err) == http.StatusNotFound {
				missing = append(missing, "blobs/"+layer.Digest)
				continue
			} else if err != nil {
				return nil, nil, err
			}
			layers = append(layers, cosign.Layer{MediaType: layer.MediaType, Annotations: layer.Annotations, Content: content.Bytes()})
		}
	}
	return layers, missing, nil
}

// lacksAll reports whether the registry says of each path that it does not exist.
func (r *registry) lacksAll(ctx context.Context, paths []string) bool {
	return !slices.ContainsFunc(paths, func(path string) bool {
		_, err := r.get(ctx, path, maxManifest, io.Discard)
		return statusOf(err) != http.StatusNotFound
	})
}

const (
	notNewer = "it is not newer than the installed artifact"
	// createdLayout is the form of the time in the name of a checkout.
	createdLayout = "20060102T150405Z"
)

// checkoutName returns the name of the directory for the artifact that has a digest. created is zero unless a signature covers it.
func checkoutName(digest string, created time.Time) string {
	name := strings.Replace(digest, ":", "-", 1)
	if created.IsZero() {
		return name
	}
	return name + "_" + created.Format(createdLayout)
}

// checkOrder refuses a signed artifact that is not newer than the installed one. The name of the directory behind the link
// is the only record of that one's time, so the record changes atomically with the documents, and needs no cache.
func checkOrder(a *artifact, from position) error {
	if a.created.IsZero() {
		return refuse(a.id, "it has no time of creation, so hosts could not tell it from an older artifact",
			"push it without --reproducible, or with the time of its commit in the annotation "+createdAnnotation)
	}

	_, suffix, _ := strings.Cut(from.name, "_")
	installed, err := time.Parse(createdLayout, suffix)
	isAccepted := from.rewrite != "" && (strings.HasPrefix(a.id, from.rewrite) || strings.HasPrefix(a.digest, from.rewrite))
	if err != nil || a.created.After(installed) || from.name == checkoutName(a.digest, a.created) || isAccepted {
		return nil
	}

	reason := fmt.Sprintf("%s: it is from %s, and that from %s", notNewer, a.created.Format(time.RFC3339), installed.Format(time.RFC3339))
	accept := "run `poplin sync now --accept-rewrite " + syncstate.Label(a.digest) + "` on each host"
	if installed.After(time.Now()) {
		return refuse(a.id, reason+", which is in the future", "check the clocks of this host and of the publisher; "+
			"if this artifact is the newest, "+accept)
	}
	return refuse(a.id, reason, "publish a newer commit, or "+accept)
}
