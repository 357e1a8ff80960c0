package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"regexp"
)

// AnonymousLabel marks the volumes that `docker volume prune` removes without --all.
const AnonymousLabel = "com.docker.volume.anonymous"

var anonymousName = regexp.MustCompile(`^[0-9a-f]{64}$`)

// IsAnonymousName reports whether Docker has chosen the name of a volume.
func IsAnonymousName(name string) bool { return anonymousName.MatchString(name) }

// Volume has the fields of `docker volume inspect` that an export needs.
type Volume struct {
	Name, Driver, Mountpoint string
	Labels, Options          map[string]string
}

// VolumeDetails returns all volumes.
func (c *Client) VolumeDetails(ctx context.Context) ([]Volume, error) {
	answer, err := get[struct{ Volumes []Volume }](ctx, c, "/volumes", nil)
	return answer.Volumes, err
}

// CreateVolume creates a local volume.
func (c *Client) CreateVolume(ctx context.Context, name string, labels map[string]string) (Volume, error) {
	body, _ := json.Marshal(Volume{Name: name, Driver: "local", Labels: labels}) // it has only plain values
	return call[Volume](ctx, c, http.MethodPost, "/volumes/create", nil, bytes.NewReader(body))
}
