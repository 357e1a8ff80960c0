package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
)

// AnonymousLabel marks the volumes that `docker volume prune` removes without --all.
const AnonymousLabel = "com.docker.volume.anonymous"

var anonymousName = regexp.MustCompile(`^[0-9a-f]{64}$`)

// IsAnonymousName reports whether Docker has chosen the name of a volume.
func IsAnonymousName(name string) bool { return anonymousName.MatchString(name) }

// CreateVolume creates a local volume.
func (c *Client) CreateVolume(ctx context.Context, name string, labels map[string]string) (Resource, error) {
	body, _ := json.Marshal(map[string]any{"Name": name, "Driver": "local", "Labels": labels}) // it has only plain values
	return c.call[Resource](ctx, http.MethodPost, "/volumes/create", nil, bytes.NewReader(body))
}

// NoUserRange is the UserRange of a Docker without userns-remap.
const NoUserRange = "0.0"

// UserRange returns the user and the group of the host that are root in a container, such as 100000.100000.
func (c *Client) UserRange(ctx context.Context) (string, error) {
	info, err := c.get[struct {
		SecurityOptions []string
		DockerRootDir   string
	}](ctx, "/info", nil)

	if slices.Contains(info.SecurityOptions, "name=userns") {
		return filepath.Base(info.DockerRootDir), err // Docker names its directory after them
	}
	return NoUserRange, err
}
