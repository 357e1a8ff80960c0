package deploy

import (
	"os"
	"os/user"
	"strconv"
)

// ReadersGroup is the group whose members may read the documents and enter the directories of projects. Unlike the
// group poplin, it cannot use the daemon's socket.
//
// Other users are kept out only by a directory above these files. The files themselves stay readable for all, because
// a container may run as any user, and its mounts bypass the directories above them.
const ReadersGroup = "poplin-read"

// GiveToReaders makes ReadersGroup the group of a directory, and reports whether that has succeeded.
// It fails if the host has no such group, or if the process is neither root nor a member.
func GiveToReaders(dir string) bool {
	group, err := user.LookupGroup(ReadersGroup)
	if err != nil {
		return false
	}

	gid, err := strconv.Atoi(group.Gid)
	return err == nil && os.Chown(dir, -1, gid) == nil
}
