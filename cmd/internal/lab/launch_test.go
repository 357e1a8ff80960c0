//go:build linux

package lab

import (
	"testing"
	"testing/fstest"
)

func TestDeniedRemedy(t *testing.T) {
	const (
		wholeMap = "         0          0 4294967295\n"
		ubuntu   = "run it as root, or allow user namespaces: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0"
		docker   = "in a container, start that with --privileged"
	)

	for _, c := range []struct {
		name                     string
		uid                      int
		uidMap, restricted, want string
	}{
		{"user", 1000, wholeMap, "0\n", "run it as root"},
		{"user on Ubuntu", 1000, wholeMap, "1\n", ubuntu},
		{"keeper of a user on Ubuntu", 0, "         0       1000          1\n", "1\n", ubuntu},
		{"root", 0, wholeMap, "0\n", docker},
		{"keeper of root", 0, "0 0 1\n", "0\n", docker},
		{"root of a rootless container", 0, "0 1000 1\n1 100000 65536\n", "0\n", docker},
	} {
		proc := fstest.MapFS{
			"self/uid_map": {Data: []byte(c.uidMap)},
			"sys/kernel/apparmor_restrict_unprivileged_userns": {Data: []byte(c.restricted)},
		}
		if got := deniedRemedy(proc, c.uid); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
