package gitsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// The agent's directory is open to all users, for its status, deliveredFile and the socket for hints.
// Each entry that has the content or the names of documents is closed.

// formerlyOpen are the entries that an earlier agent, or the script in examples/sync, may have left open.
var formerlyOpen = []string{strayListFile, keptDir, "listings", "mirror", "new"}

// closeToOthers keeps the other users of the host from reading what is in the agent's directory already.
func closeToOthers(dir string) error {
	var errs error
	if _, err := os.Stat(filepath.Join(dir, revisionsDir)); !errors.Is(err, fs.ErrNotExist) {
		errs = closeRevisions(dir)
	}

	for _, name := range formerlyOpen {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && info.Mode()&0o077 != 0 {
			errs = errors.Join(errs, os.Chmod(path, info.Mode()&^0o077))
		}
	}
	return errs
}

// closeRevisions creates revisionsDir if it is missing, and lets only the agent and deploy.ReadersGroup enter it.
func closeRevisions(dir string) error {
	path := filepath.Join(dir, revisionsDir)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}

	if deploy.GiveToReaders(path) {
		return os.Chmod(path, 0o750)
	}
	return os.Chmod(path, 0o700) // the agent's own group may have other members
}
