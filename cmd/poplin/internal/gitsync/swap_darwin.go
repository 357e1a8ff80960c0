package gitsync

import "golang.org/x/sys/unix"

// swapPaths atomically exchanges two files or directories.
func swapPaths(a, b string) error {
	return unix.RenamexNp(a, b, unix.RENAME_SWAP)
}
