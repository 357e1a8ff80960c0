package source

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// fileClock is the clock from which the kernel takes the times of files.
const fileClock = unix.CLOCK_REALTIME_COARSE

// changeTime returns the ctime in nanoseconds since 1970.
func changeTime(st *syscall.Stat_t) int64 { return st.Ctim.Nano() }

// remoteFS returns the name of the file system of path if other hosts may change
// it, which inotify does not report; "" for others. The constants are from
// linux/magic.h and statfs(2).
func remoteFS(path string) string {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return ""
	}
	switch uint32(st.Type) {
	case unix.NFS_SUPER_MAGIC:
		return "NFS"
	case unix.FUSE_SUPER_MAGIC:
		return "FUSE"
	case unix.SMB_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC:
		return "SMB"
	case unix.V9FS_MAGIC:
		return "9P"
	case unix.CEPH_SUPER_MAGIC:
		return "Ceph"
	case unix.AFS_SUPER_MAGIC, unix.AFS_FS_MAGIC, unix.CODA_SUPER_MAGIC:
		return "AFS"
	}
	return ""
}

// hasWriter reports whether a process in any namespace is known to have a file open for writing. The kernel refuses a read
// lease for such a file (fcntl(2)). Asking needs the file's owner or CAP_LEASE, and network file systems refuse for other reasons.
func hasWriter(f *os.File) bool {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	if err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // after a fork, closing would not end it
	}
	return errors.Is(err, unix.EAGAIN) && remoteFS(f.Name()) == ""
}
