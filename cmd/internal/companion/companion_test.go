package companion

import (
	"os"
	"os/user"
	"strconv"
	"testing"
)

func TestSocketIsClosedToOtherUsers(t *testing.T) {
	modes := map[string]os.FileMode{"no-such-group": 0o600}
	if own, err := user.LookupGroupId(strconv.Itoa(os.Getgid())); err == nil {
		modes[own.Name] = 0o660
	}
	t.Chdir(t.TempDir()) // the path of a socket must be short

	for group, want := range modes {
		listener, err := listen(group, group)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()

		info, err := os.Stat(group)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("group %s: mode %o, want %o", group, got, want)
		}
	}
}
