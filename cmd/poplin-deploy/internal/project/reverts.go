package project

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// isRevert reports whether the commit returns to files that have worked on this host.
func (p *preparation) isRevert() bool {
	isCurrent := p.state.Plan != nil && p.state.Broken == "" && maps.Equal(p.state.Plan.Target.Files, p.target.Files)
	return !isCurrent && slices.Contains(p.history.Worked, digest(p.target.Files))
}

// undoesFailure reports whether the commit returns from a failed version to the one before it.
func (p *preparation) undoesFailure() bool {
	if broken, _ := p.state.Failure(); broken == "" {
		return false
	}

	failed := digest(p.state.Plan.Target.Files)
	earlier := lists.Filter(p.history.Worked, func(files string) bool { return files != failed })
	return len(earlier) > 0 && earlier[len(earlier)-1] == digest(p.target.Files)
}

// undoFailedEdits lets a revert replace the files in its way that the failed version has written, as when it has converted
// its settings. It saves a copy of each.
func (p *preparation) undoFailedEdits() error {
	p.replaceable = map[string][]byte{}
	if !p.undoesFailure() {
		return nil
	}

	for _, name := range slices.Sorted(maps.Keys(p.target.Files)) {
		path := filepath.Join(p.dir().Path, name)
		wanted := p.target.Files[name]
		failed := p.state.Plan.Target.Files[name]
		if wanted.ID == failed.ID || !p.mayBeFromContainer(path) {
			continue
		}

		content, err := p.dir().ReadFile(name)
		if err != nil || wanted.Has(content) || failed.Has(content) {
			continue // the next step reports what is still in the way
		}

		saved := filepath.Join(p.path(replacedDir), fmt.Sprintf("%.8s", digest(content)), name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(saved), 0o700), durable.Replace(saved, content)); err != nil {
			return err
		}

		p.replaceable[name] = content
		p.log.Warn("the revert replaces a file that was changed on this host", "copy", saved)
		p.warn("the revert replaces "+path+", which was changed on this host after the failed commit",
			"take what you need from "+saved+", and "+p.applyAgain())
	}
	return nil
}

// mayBeFromContainer reports whether a container can write a file, and it has changed since the last update of the files.
// An older change may be a password that has left git.
func (p *preparation) mayBeFromContainer(path string) bool {
	file, errFile := os.Lstat(path)
	update, errUpdate := os.Stat(p.path(inventoryFile))
	return errFile == nil && errUpdate == nil && !file.ModTime().Before(update.ModTime()) && p.isWritable(path)
}
