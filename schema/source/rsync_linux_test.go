package source

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func needRsync(t *testing.T) { hosttest.Need(t, "rsync") }

func TestOnlyWritersOfTheFolderCountAsReceivers(t *testing.T) {
	folder, other := t.TempDir(), t.TempDir()
	must(t, os.Chmod(folder, 0o755))

	start := func(t *testing.T, dir string, as *syscall.Credential) string {
		cmd := exec.Command("cat")
		cmd.Dir = dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: as}
		input, err := cmd.StdinPipe()
		must(t, err)

		if err := cmd.Start(); err != nil {
			hosttest.Skip(t, err)
		}
		t.Cleanup(func() {
			_ = input.Close()
			_ = cmd.Wait()
		})
		return strconv.Itoa(cmd.Process.Pid)
	}

	if !mayWrite(start(t, folder, nil), folder) {
		t.Error("the owner does not count")
	}
	if mayWrite(start(t, other, nil), folder) {
		t.Error("a process counts whose path leads to another folder, as in a container")
	}

	t.Run("another user", func(t *testing.T) {
		if mayWrite(start(t, "/", &syscall.Credential{Uid: 65534, Gid: 65534}), "/") {
			t.Error("a user counts who cannot write")
		}
	})

	t.Run("a group may write", func(t *testing.T) {
		const group = 4321
		if err := os.Chown(folder, -1, group); err != nil {
			hosttest.Skip(t, err)
		}
		must(t, os.Chmod(folder, 0o775))
		t.Chdir(folder) // other users may not pass its parents

		for as, want := range map[*syscall.Credential]bool{
			{Uid: 65534, Gid: group}:                             true,
			{Uid: 65534, Gid: 65534, Groups: []uint32{7, group}}: true,
			{Uid: 65534, Gid: 65534, Groups: []uint32{43210}}:    false,
		} {
			if got := mayWrite(start(t, "", as), folder); got != want {
				t.Errorf("%+v: got %v", as, got)
			}
		}
	})
}
