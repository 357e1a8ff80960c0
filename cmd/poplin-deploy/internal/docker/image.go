package docker

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"strings"
	"time"
)

// Image has the fields of `docker image inspect` that the deployer needs.
type Image struct {
	ID       string
	RepoTags []string
	// RepoDigests is empty if no registry has delivered the image. With the containerd store, each tag has one.
	RepoDigests []string
	// Identity is set by Docker 29 with the containerd store.
	Identity struct {
		Pull  []struct{ Repository string }
		Build []struct{}
	}
	Config struct {
		Volumes     map[string]struct{}
		Healthcheck Healthcheck
		Labels      map[string]string
	}

	content imageContent
}

// imageContent is what a container gets from its image, apart from the labels.
type imageContent struct {
	Architecture string
	RootFS       struct{ Layers []string }
	Config       map[string]json.RawMessage
}

// Healthcheck is the health check of an image.
type Healthcheck struct {
	Test                                 []string
	Retries                              int
	Interval, StartPeriod, StartInterval time.Duration
}

// UnmarshalJSON also keeps the settings that have no field, for HasContentOf.
func (i *Image) UnmarshalJSON(text []byte) error {
	type fields Image
	err := cmp.Or(json.Unmarshal(text, (*fields)(i)), json.Unmarshal(text, &i.content))

	delete(i.content.Config, "Labels")
	maps.DeleteFunc(i.Config.Labels, func(name, _ string) bool { return strings.HasPrefix(name, "com.docker.compose.") })
	return err
}

// HasContentOf reports whether two images have the same files and settings. Their IDs also cover attestations, and the labels
// in which compose writes its version.
func (i Image) HasContentOf(other Image) bool {
	isKnown := len(i.content.RootFS.Layers) > 0
	return isKnown && reflect.DeepEqual(i.content, other.content) && maps.Equal(i.Config.Labels, other.Config.Labels)
}

// ShortReference removes Docker's defaults from a reference.
func ShortReference(reference string) string {
	return strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(reference, "docker.io/"), "library/"), ":latest")
}

// RepositoryOf returns a reference without its tag and digest.
func RepositoryOf(reference string) string {
	reference, _, _ = strings.Cut(reference, "@")
	dir, name := path.Split(ShortReference(reference))
	name, _, _ = strings.Cut(name, ":")
	return dir + name
}
