package gitsync

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/schema/text"
)

// The annotations that `flux push artifact` writes.
const (
	createdAnnotation  = "org.opencontainers.image.created"
	revisionAnnotation = "org.opencontainers.image.revision"
)

// ociManifest is an image manifest, which has layers, or an index, which has manifests.
type ociManifest struct {
	Layers      []descriptor      `json:"layers"`
	Manifests   []descriptor      `json:"manifests"`
	Annotations map[string]string `json:"annotations"`
}

// descriptor refers to a layer or a manifest.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Annotations map[string]string `json:"annotations"`
	Platform    struct {
		OS           string `json:"os"`
		Architecture string `json:"architecture"`
	} `json:"platform"`
}

// readManifest returns the manifest that has a digest.
func (r *registry) readManifest(ctx context.Context, digest string) (ociManifest, error) {
	var m ociManifest
	content, err := r.read(ctx, "manifests", digest)
	if err != nil {
		return m, err
	}

	if err := json.Unmarshal(content, &m); err != nil {
		return m, fmt.Errorf("registry: the manifest %s: %w", digest, err)
	}
	return m, nil
}

// artifact is what the manifest of a Flux artifact says. A signature of the manifest's digest covers all of it.
type artifact struct {
	digest  string     // of the manifest
	id      string     // the commit from which it was built, or else the digest
	created time.Time  // zero if it is unknown
	layer   descriptor // has the files
}

// artifactCommit matches the end of a revisionAnnotation such as main@sha1:4f2c9e1….
var artifactCommit = text.Pattern(`(?:sha1:([0-9a-f]{40})|sha256:([0-9a-f]{64}))$`)

// readArtifact describes the artifact that has a digest. From an index it takes the same manifest as Flux, on every architecture.
func (r *registry) readArtifact(ctx context.Context, digest string) (*artifact, error) {
	m, err := r.readManifest(ctx, digest)
	if err != nil {
		return nil, err
	}

	if i := slices.IndexFunc(m.Manifests, isForDefaultPlatform); i >= 0 {
		digest = m.Manifests[i].Digest
		if m, err = r.readManifest(ctx, digest); err != nil {
			return nil, err
		}
	}
	if len(m.Layers) == 0 {
		return nil, refuse(digest, "it has no layers", pushAgain)
	}

	a := &artifact{digest: digest, id: digest, layer: m.Layers[0]}
	if match := artifactCommit().FindStringSubmatch(m.Annotations[revisionAnnotation]); match != nil {
		a.id = match[1] + match[2]
	}

	// `flux push artifact --reproducible` gives every artifact the start of 1970.
	if created, err := time.Parse(time.RFC3339, m.Annotations[createdAnnotation]); err == nil && created.Unix() > 0 {
		a.created = created.UTC().Truncate(time.Second)
	}
	return a, nil
}

const pushAgain = "push the output of `poplin export` with `flux push artifact`"

func isForDefaultPlatform(d descriptor) bool {
	return d.Platform.OS == "" || d.Platform.OS == "linux" && d.Platform.Architecture == "amd64"
}
