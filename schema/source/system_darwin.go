package source

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// fileClock is the clock from which the kernel takes the times of files.
const fileClock = unix.CLOCK_REALTIME

// changeTime returns the ctime in nanoseconds since 1970.
func changeTime(st *syscall.Stat_t) int64 { return st.Ctimespec.Nano() }

// remoteFS returns the name of the file system of path if other hosts may change it; "" for others.
func remoteFS(path string) string {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil || st.Flags&unix.MNT_LOCAL != 0 {
		return ""
	}
	return unix.ByteSliceToString(st.Fstypename[:])
}

// findReceivers finds no transfers of rsync, because macOS has no /proc.
func findReceivers() []receiver { return nil }

// hasWriter cannot tell, because macOS has no leases.
func hasWriter(*os.File) bool { return false }

// The following functions are about transfers that findReceivers or hasWriter have found.

func isOpenInOtherProgram(string) bool { return false }

func openProcess(int) (*os.File, error) { return nil, errors.ErrUnsupported }

func exitOfRsync(*os.File) (isRunning, isInterrupted bool) { return false, false }
