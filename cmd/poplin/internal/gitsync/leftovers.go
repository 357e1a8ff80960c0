package gitsync

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/text"
)

// scratchPattern names the temporary directories of an agent. They are in its own directory, where
// the next agent finds them if this one is killed.
const scratchPattern = ".sync-tmp-*"

// removeScratch removes the temporary directories of an earlier agent.
func removeScratch(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), scratchPattern)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return err
}

var (
	// temporaryName matches the locks and temporary files of git. Nothing but a running fetch needs a .keep file in the clone.
	temporaryName = text.Pattern(`^(tmp_|\.tmp-|shallow_)|\.(lock|keep|temp|new|pid)$`)
	looseObject   = text.Pattern(`/objects/[0-9a-f]{2}/[0-9a-f]+$`)
)

// pruneLimit bounds the time for which a sweep delays the end of the agent.
const pruneLimit = 10 * time.Second

// sweep removes what a git that has failed or was killed has left in the clone. It reports whether it has removed a lock.
// No git is running, because the agent has locked the directory. Loose objects are suspect if they are newer than since.
func (g *gitSource) sweep(ctx context.Context, since time.Time) bool {
	var unlocked, unpacked bool
	since = since.Add(-time.Second) // the clock of a file system is coarse

	// What stays does no harm to this fetch, and the next failure sweeps again.
	_ = filepath.WalkDir(g.dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}

		pack, isPack := strings.CutSuffix(file, ".pack")
		if temporaryName().MatchString(entry.Name()) || isPack && !durable.HasEntry(pack+".idx") {
			unlocked = os.RemoveAll(file) == nil && strings.HasSuffix(file, ".lock") || unlocked
		} else if !unpacked && looseObject().MatchString(file) {
			info, err := entry.Info()
			unpacked = err == nil && info.ModTime().After(since)
		}
		return nil
	})

	// In a shallow clone, checkDescent needs commits to which no reference leads.
	if unpacked && !durable.HasEntry(filepath.Join(g.dir, shallowFile)) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pruneLimit)
		defer cancel()
		_, _ = g.git("prune", "--expire=now").run(ctx) // repair finds a damaged clone
	}
	return unlocked
}
