package record

import (
	"fmt"
	"strings"

	"golang.org/x/mod/semver"
)

// PreviousRelease is the oldest release that works with this build, as a peer or as the host that a laptop asks.
// When you raise it, delete the code that only the former one needs. The comments of such code name that release.
const PreviousRelease = "0.6.0"

// IsTooOld reports whether a version of Poplin is before PreviousRelease. A build from source has no number, or
// v0.0.0 with a suffix. Its age is unknown, so it passes.
func IsTooOld(version string) bool {
	release := semver.MajorMinor("v" + strings.TrimPrefix(version, "v"))
	isNumbered := release != "" && release != "v0.0"

	return isNumbered && semver.Compare(release, semver.MajorMinor("v"+PreviousRelease)) < 0
}

// CheckRelease returns an error with the remedy if the version on a host is too old.
func CheckRelease(host, version string) error {
	if IsTooOld(version) {
		return fmt.Errorf("%s has Poplin %s, but this program works only with %s and later; upgrade that host", host, version, PreviousRelease)
	}
	return nil
}
