package gitsync

import "golang.org/x/sys/unix"

// swapPaths atomically exchanges two files or directories.
func swapPaths(a, b string) error {
	return unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
}
