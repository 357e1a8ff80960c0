package docker

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
)

// Changes returns the paths that a container has added or changed outside of its mounts, with their parents.
func (c *Client) Changes(ctx context.Context, container Container) (paths []string, err error) {
	const deleted = 2

	changes, err := c.get[[]struct {
		Path string
		Kind int
	}](ctx, "/containers/"+container.ID+"/changes", nil)

	for _, change := range changes {
		if change.Kind != deleted {
			paths = append(paths, change.Path)
		}
	}
	return paths, err
}

// FileSize returns the size of a regular file in a container, and 0 for other files.
func (c *Client) FileSize(ctx context.Context, container Container, path string) (int64, error) {
	// Docker would mount the container's file system for each call.
	if container.Runs() {
		info, err := os.Lstat(fmt.Sprintf("/proc/%d/root%s", container.State.Pid, path))
		if err != nil || !info.Mode().IsRegular() {
			return 0, err
		}
		return info.Size(), nil
	}

	response, err := c.send(ctx, http.MethodHead, "/containers/"+container.ID+"/archive", url.Values{"path": {path}}, nil)
	if err != nil {
		return 0, fmt.Errorf("cannot read %s in the container %s: %w", path, container.Name, err)
	}
	defer response.Body.Close()

	var info struct {
		Size int64
		Mode fs.FileMode
	}
	content, _ := base64.StdEncoding.DecodeString(response.Header.Get("X-Docker-Container-Path-Stat")) // the next line fails then

	switch err := json.Unmarshal(content, &info); {
	case err != nil:
		return 0, fmt.Errorf("cannot read %s in the container %s: %w", path, container.Name, err)
	case !info.Mode.IsRegular():
		return 0, nil
	}
	return info.Size, nil
}
