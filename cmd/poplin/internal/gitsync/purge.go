package gitsync

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/durable"
)

// Purge deletes what agents have written into their directory, and leaves all other files in their places.
// The link stays if there are files behind it, because containers may mount them by that path.
func Purge(ctx context.Context, dir string) error {
	lock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer lock.Close()

	s := &store{dir: dir}
	s.recall(ctx, &gitSource{dir: filepath.Join(dir, cloneDir)})
	s.findCurrent()
	err = errors.Join(s.findSpares(), removeScratch(dir))

	for _, c := range s.checkouts() {
		err = errors.Join(err, c.removeOwnFiles(ctx))
	}
	for _, name := range []string{revisionsDir, removedDir, keptDir} {
		removeIfNoFiles(filepath.Join(dir, name))
	}

	link := filepath.Join(dir, syncstate.Link)
	if _, statErr := os.Stat(link); errors.Is(statErr, fs.ErrNotExist) {
		err = errors.Join(err, durable.Remove(link))
	}

	for _, name := range []string{
		cloneDir, pulledDir, pullRecordFile, stagingDir, switchingFile, deliveredFile, inventoryFile, strayListFile,
		controlSocket, syncstate.HintSocket, syncstate.StatusFile,
	} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(err, durable.Remove(filepath.Join(dir, deploy.ManifestFile)))
}

// removeOwnFiles leaves only the strays in a checkout.
func (c *checkout) removeOwnFiles(ctx context.Context) error {
	changes, err := c.prepare(ctx, &revision{}, c.dir)
	if err != nil {
		return err
	}
	defer changes.close()

	return changes.apply()
}

// removeIfNoFiles removes each subdirectory of dir that has only directories, and then dir if it is empty.
// A database needs the empty directories beside its files.
func removeIfNoFiles(dir string) {
	for _, name := range entryNames(dir) {
		if len(describeStrays(dir, []string{name})) == 0 {
			removeIfNoFiles(filepath.Join(dir, name))
		}
	}
	_ = unix.Rmdir(dir)
}
