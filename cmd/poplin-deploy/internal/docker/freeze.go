package docker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// After `docker pause`, a container is unhealthy until its next health check, which may be minutes away. It would get no requests,
// and count as failed. So these functions use the freezer of its cgroup themselves. Only hosts with cgroup v1 need Docker for that.
// runc refuses health checks in a frozen cgroup. Package healthcheck keeps those from counting as failures.

const cgroupRoot = "/sys/fs/cgroup"

// cgroupOf returns the directory of a running container's cgroup, or "" without cgroup v2.
func cgroupOf(c Container) string {
	content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", c.State.Pid))

	for line := range strings.Lines(string(content)) {
		path, isUnified := strings.CutPrefix(strings.TrimSpace(line), "0::")
		before, after, hasID := strings.Cut(path, c.ID)
		suffix, _, _ := strings.Cut(after, "/") // the process may be in a cgroup below that of its container

		dir := filepath.Join(cgroupRoot, before+c.ID+suffix)
		if _, err := os.Stat(filepath.Join(dir, "cgroup.freeze")); isUnified && hasID && err == nil {
			return dir
		}
	}
	return ""
}

// IsFrozen reports whether all processes of a container are paused.
func (*Client) IsFrozen(c Container) bool {
	dir := cgroupOf(c)
	if c.State.Status == Paused || dir == "" {
		return c.State.Status == Paused
	}

	events, _ := os.ReadFile(filepath.Join(dir, "cgroup.events"))
	return bytes.Contains(events, []byte("frozen 1"))
}

// Freeze pauses a running container.
func (d *Client) Freeze(ctx context.Context, c Container) error {
	dir := cgroupOf(c)
	if dir == "" {
		_, err := d.Run(ctx, "/", "pause", c.ID)
		return err
	}

	if err := os.WriteFile(filepath.Join(dir, "cgroup.freeze"), []byte("1"), 0); err != nil {
		return err
	}
	for !d.IsFrozen(c) && cgroupOf(c) != "" {
		if !wake.Wait(ctx, time.After(5*time.Millisecond)) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// Thaw undoes Freeze. It does nothing to a container that is not paused.
func (d *Client) Thaw(ctx context.Context, c Container) error {
	if c.State.Status == Paused {
		_, err := d.Run(ctx, "/", "unpause", c.ID)
		return err
	}

	// On a host that is a container itself, a frozen cgroup can outlive a reboot. Docker then cannot start its container.
	left, _ := filepath.Glob(filepath.Join(cgroupRoot, "*", "*"+c.ID+"*")) // an ID has no special characters

	if dir := cmp.Or(cgroupOf(c), cmp.Or(left...)); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.freeze"), []byte("0"), 0); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
