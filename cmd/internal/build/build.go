// Package build tells the version of the programs that run beside the daemon.
package build

import (
	"cmp"
	"runtime/debug"
)

// Version returns the version as `poplin version` prints it. release is what the build of a package has set, or "".
func Version(release string) string {
	built := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		built = info.Main.Version
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && len(s.Value) >= 7 {
				built = "dev-" + s.Value[:7]
			}
		}
	}
	return cmp.Or(release, built, "unknown")
}
