package containers

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
)

func TestRootlessDocker(t *testing.T) {
	socket := &fstest.MapFile{Mode: fs.ModeSocket}
	ofPodman := &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("podman/podman.sock")}

	for name, c := range map[string]struct {
		run      fstest.MapFS
		reported bool
	}{
		"no Docker":             {fstest.MapFS{"user/1000/bus": socket}, false},
		"only rootless":         {fstest.MapFS{"user/1000/docker.sock": socket}, true},
		"beside the system's":   {fstest.MapFS{"user/1000/docker.sock": socket, "docker.sock": socket}, false},
		"podman under its name": {fstest.MapFS{"user/1000/docker.sock": ofPodman, "user/1000/podman/podman.sock": socket}, false},
	} {
		got := onlyRootlessDocker(c.run)
		if (len(got) > 0) != c.reported || c.reported && (got[0].WithSeverity().Critical ||
			!strings.Contains(got[0].What, "/run/user/1000/docker.sock")) {
			t.Errorf("%s: %v", name, got)
		}
	}
}
