package cmdutil

import (
	"runtime"
	"runtime/debug"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/build"
	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// Build is the JSON form of the version.
type Build struct {
	APIVersion string    `json:"apiVersion"`
	Kind       string    `json:"kind"`
	Version    string    `json:"version"`
	Commit     string    `json:"commit,omitempty"`
	Time       time.Time `json:"time,omitzero"` // of the commit
	Modified   bool      `json:"modified"`      // built from a changed checkout
	Go         string    `json:"go"`
	Platform   string    `json:"platform"`
}

// ReadBuild collects what the linker and the go command wrote into the binary.
func ReadBuild(release string) Build {
	b := Build{APIVersion: api.APIVersion, Kind: "Version", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	settings := map[string]string{}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			settings[s.Key] = s.Value
		}
	}
	b.Commit, b.Modified = settings["vcs.revision"], settings["vcs.modified"] == "true"
	b.Time, _ = time.Parse(time.RFC3339, settings["vcs.time"]) // zero outside of a repository
	b.Version = build.Version(release)
	return b
}

// String formats the build in one line.
func (b Build) String() string {
	line := "poplin " + b.Version
	if b.Modified {
		line += " (modified)"
	}
	return line + " " + b.Go + " " + b.Platform
}
