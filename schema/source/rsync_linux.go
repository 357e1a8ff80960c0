package source

import (
	"bytes"
	"errors"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// findReceivers returns the transfers of rsync that write to this host.
//
// The receiving side changes to the destination and forks, whether it runs locally, through ssh or as a daemon. Both
// processes stay until the last file is deleted. The sending side changes to its source, but is a single process there.
func findReceivers() []receiver {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()

	parents := make(map[string]string)
	names, _ := proc.Readdirnames(-1)
	for _, pid := range names {
		if parent, ok := parentOfRsync(pid); ok {
			parents[pid] = parent
		}
	}

	var found []receiver
	for pid, parent := range parents {
		if _, isRsync := parents[parent]; !isRsync {
			continue
		}

		folder := workingDirectory(pid)
		if folder == "" || folder != workingDirectory(parent) || !mayWrite(pid, folder) {
			continue
		}

		// The receiver of a lost connection stays for hours. A later push with --delete removes its file, and takes its place.
		file, isDeleted := incomingFile(pid)
		if isDeleted {
			continue
		}

		number, _ := strconv.Atoi(pid)
		parentNumber, _ := strconv.Atoi(parent)
		progress := ioCounters(pid) + ioCounters(parent)
		found = append(found, receiver{pid: number, parent: parentNumber, folder: folder, file: file, progress: progress})
	}
	return found
}

// parentOfRsync returns the parent of an entry of /proc, if that entry is a process of rsync.
func parentOfRsync(pid string) (string, bool) {
	if pid[0] < '1' || pid[0] > '9' {
		return "", false
	}

	// The name is much cheaper to read than the state.
	if name, _ := os.ReadFile(path.Join("/proc", pid, "comm")); string(name) != "rsync\n" {
		return "", false
	}

	stat, _ := os.ReadFile(path.Join("/proc", pid, "stat"))
	_, rest, _ := bytes.Cut(stat, []byte(" (rsync) "))
	fields := strings.Fields(string(rest)) // the state, the parent, …
	if len(fields) < 2 {
		return "", false
	}
	return fields[1], true
}

// workingDirectory returns "" for a process that has ended, or that this one may not inspect.
func workingDirectory(pid string) string {
	folder, _ := os.Readlink(path.Join("/proc", pid, "cwd"))
	return folder
}

// tempDirFlag matches a command line with --temp-dir. A temporary file then does not show where its final file belongs.
var tempDirFlag = regexp.MustCompile(`\x00(--temp-dir|-[A-Za-z]*T)`)

// incomingFile returns the real path of the temporary file that a receiver has open, or "".
func incomingFile(pid string) (file string, isDeleted bool) {
	if args, _ := os.ReadFile(path.Join("/proc", pid, "cmdline")); tempDirFlag.Match(args) {
		return "", false
	}

	descriptors, _ := os.ReadDir(path.Join("/proc", pid, "fd"))
	for _, fd := range descriptors {
		target, _ := os.Readlink(path.Join("/proc", pid, "fd", fd.Name()))
		name, isDeleted := strings.CutSuffix(target, " (deleted)")
		if !temporaryName.MatchString(path.Base(name)) {
			continue
		}

		// The link's permissions show the access mode. rsync opens a final file, such as .env.sample, only to read or to write.
		if info, err := fd.Info(); err == nil && info.Mode()&0o600 == 0o600 {
			return name, isDeleted
		}
	}
	return "", false
}

// mayWrite reports whether a process works in a folder of this one, and has a user who may write there. In a container, the
// same path may lead to another folder. Any user can start rsync in a readable one, and must not hold the documents back.
func mayWrite(pid, folder string) bool {
	var process, theirs, ours unix.Stat_t
	dir := path.Join("/proc", pid)

	err := errors.Join(unix.Stat(dir, &process), unix.Stat(path.Join(dir, "cwd"), &theirs), unix.Stat(folder, &ours))
	if err != nil || theirs.Dev != ours.Dev || theirs.Ino != ours.Ino {
		return false
	}

	if process.Uid == 0 || process.Uid == ours.Uid || ours.Mode&unix.S_IWOTH != 0 {
		return true
	}

	return ours.Mode&unix.S_IWGRP != 0 && (process.Gid == ours.Gid || hasSupplementaryGroup(pid, ours.Gid) || hasACL(folder))
}

func hasSupplementaryGroup(pid string, gid uint32) bool {
	status, _ := os.ReadFile(path.Join("/proc", pid, "status"))
	_, rest, _ := strings.Cut(string(status), "\nGroups:")
	groups, _, _ := strings.Cut(rest, "\n")

	return slices.Contains(strings.Fields(groups), strconv.FormatUint(uint64(gid), 10))
}

// hasACL reports whether a folder has an ACL. Its group permissions are then the mask for other users and groups (acl(5)).
func hasACL(folder string) bool {
	size, err := unix.Getxattr(folder, "system.posix_acl_access", nil)
	return err == nil && size > 0
}

// ioCounters returns the number of bytes that a process has read and written, as text.
func ioCounters(pid string) string {
	counters, _ := os.ReadFile(path.Join("/proc", pid, "io"))
	text, _, _ := strings.Cut(string(counters), "syscr")
	return text
}

// isOpenInOtherProgram reports whether a visible process other than rsync has a file open.
func isOpenInOtherProgram(file string) bool {
	descriptors, _ := filepath.Glob("/proc/[1-9]*/fd/*")

	return slices.ContainsFunc(descriptors, func(fd string) bool {
		if target, _ := os.Readlink(fd); target != file {
			return false
		}

		_, isRsync := parentOfRsync(strings.Split(fd, "/")[2])
		return !isRsync
	})
}

// openProcess returns a pidfd.
func openProcess(pid int) (*os.File, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "pidfd"), nil
}

// exitOfRsync returns what is known about a pidfd. Linux tells the exit status from 6.15.
// With the codes 23 to 25, rsync has reached its end. 23 also means that it could not set an owner or a time.
func exitOfRsync(process *os.File) (isRunning, isInterrupted bool) {
	info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_EXIT}
	if unix.IoctlPidfdInfo(int(process.Fd()), &info) != nil {
		return false, false
	}

	status, hasEnded := int(info.Exit_code), info.Mask&unix.PIDFD_INFO_EXIT != 0
	if !hasEnded {
		status, hasEnded = zombieStatus(int(info.Pid))
	}
	return !hasEnded, hasEnded && !slices.Contains([]int{0, 23, 24, 25}, unix.WaitStatus(status).ExitStatus())
}

// zombieStatus returns the wait status of an rsync that has ended, while its parent has not asked for it. Some inits take seconds.
func zombieStatus(pid int) (status int, isZombie bool) {
	const exitCodeField = 52 - 4 // proc_pid_stat(5), after the state

	stat, _ := os.ReadFile(path.Join("/proc", strconv.Itoa(pid), "stat"))
	_, rest, _ := strings.Cut(string(stat), " (rsync) Z ")
	fields := strings.Fields(rest)
	if len(fields) <= exitCodeField {
		return 0, false
	}

	status, err := strconv.Atoi(fields[exitCodeField])
	return status, err == nil
}
