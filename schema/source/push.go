package source

import (
	"os"
	"path"
)

// Folders of `poplin push`, below the root. It stages files in PushDir, and then renames them into place.
// PushReady exists during those renames, and after a failure until a push is completed. A Watcher accepts no tree meanwhile.
const (
	PushDir   = ".poplin-push"
	PushReady = PushDir + "/ready"
)

// pushProblem is the problem of a tree in which PushReady exists for longer than renames take.
const pushProblem = "a `poplin push` was interrupted; repeat it"

// notePush records whether PushReady exists, and requests events for it.
func (s *scan) notePush() {
	dir := path.Join(s.resolved, PushDir)
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() {
		return
	}

	s.watchName(dir, stampOf(info).id, path.Base(PushReady), false)
	if _, err := os.Lstat(path.Join(s.resolved, PushReady)); err == nil {
		s.pushing = true
	}
}
