//gate:norace The package has no goroutines.

package kernel

import (
	"errors"
	"strings"
	"syscall"
	"testing"
)

func TestExplain(t *testing.T) {
	for release, isOld := range map[Release]bool{
		"4.18.0-553.el8_10.x86_64": true,
		"5.4.0-216-generic":        true,
		"5.13":                     true,
		"5.14.0-503.el9.aarch64":   false,
		"6.1.0-40-amd64":           false,
		"10.0-rc1":                 false,
		"":                         false,
	} {
		err := release.Explain(syscall.ENOSYS)
		if !errors.Is(err, syscall.ENOSYS) || strings.Contains(err.Error(), string(release)+" is too old") != isOld {
			t.Errorf("%q: %v", release, err)
		}

		for _, other := range []error{nil, syscall.ENOSPC} {
			if got := release.Explain(other); got != other {
				t.Errorf("%q: %v became %v", release, other, got)
			}
		}
	}
}
