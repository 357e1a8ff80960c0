package cli

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// build is the JSON form of the version.
type build struct {
	APIVersion string    `json:"apiVersion"`
	Kind       string    `json:"kind"`
	Version    string    `json:"version"`
	Commit     string    `json:"commit,omitempty"`
	Time       time.Time `json:"time,omitzero"` // of the commit
	Modified   bool      `json:"modified"`      // built from a changed checkout
	Go         string    `json:"go"`
	Platform   string    `json:"platform"`
}

// readBuild collects what the linker and the go command wrote into the binary.
func readBuild(release string) build {
	b := build{APIVersion: api.APIVersion, Kind: "Version", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	settings := map[string]string{}
	if info, ok := debug.ReadBuildInfo(); ok {
		b.Version = info.Main.Version
		for _, s := range info.Settings {
			settings[s.Key] = s.Value
		}
	}
	b.Commit, b.Modified = settings["vcs.revision"], settings["vcs.modified"] == "true"
	b.Time, _ = time.Parse(time.RFC3339, settings["vcs.time"]) // zero outside of a repository
	if len(b.Commit) >= 7 {
		b.Version = "dev-" + b.Commit[:7]
	}
	b.Version = cmp.Or(release, b.Version, "unknown")
	return b
}

// String formats the build in one line.
func (b build) String() string {
	line := "poplin " + b.Version
	if b.Modified {
		line += " (modified)"
	}
	return line + " " + b.Go + " " + b.Platform
}

func newVersionCommand(program Options) *cobra.Command {
	var output string
	c := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  poplin version -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			b := readBuild(program.Release)
			if output == "json" {
				return withCode(exitRuntime, writeJSON(c.OutOrStdout(), b))
			}
			_, err := printf(c.OutOrStdout(), "%s\n", b)
			return withCode(exitRuntime, err)
		},
	}
	outputFlag(c, &output)
	return c
}
