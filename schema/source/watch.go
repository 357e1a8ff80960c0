package source

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

// Mode is how changes are detected.
type Mode string

// The modes.
const (
	// ModeAuto uses inotify, and polling where inotify does not work.
	ModeAuto Mode = "auto"
	// ModeInotify uses inotify without polling. Where inotify does not work,
	// changes are found only by the periodic rescan.
	ModeInotify Mode = "inotify"
	// ModePoll uses polling only.
	ModePoll Mode = "poll"
)

// ParseMode parses the value of the flag --source.
func ParseMode(text string) (Mode, error) {
	switch m := Mode(text); m {
	case ModeAuto, ModeInotify, ModePoll:
		return m, nil
	}
	return "", fmt.Errorf("source mode %q: want auto, inotify or poll", text)
}

// notifier is the interface of inotify. Add takes the real path of a folder.
type notifier interface {
	Add(dir string) error
	Close() error
	Channels() (<-chan fsnotify.Event, <-chan error)
}

// inotify is the notifier that uses the kernel's inotify.
type inotify struct{ *fsnotify.Watcher }

// descriptorReuse keeps a new watcher from getting the descriptor of one that is being closed.
// Until its Close returns, fsnotify 1.10 may remove the watch of a renamed folder by that number.
var descriptorReuse sync.Mutex

func newInotify() (notifier, error) {
	descriptorReuse.Lock()
	defer descriptorReuse.Unlock()

	w, err := fsnotify.NewWatcher()
	return inotify{w}, err
}

func (i inotify) Close() error {
	descriptorReuse.Lock()
	defer descriptorReuse.Unlock()

	return i.Watcher.Close()
}

func (i inotify) Channels() (<-chan fsnotify.Event, <-chan error) { return i.Events, i.Errors }

// watch makes inotify watch the folders of a scan. If any folder differs from the
// watched ones, it replaces all watches. It then reports that the caller must scan
// again, because changes may have preceded the new watches. If inotify fails, the
// directory is polled until the watches are renewed.
func (w *Watcher) watch(s *scan) (scanAgain bool) {
	if w.o.Mode == ModePoll {
		w.pollReason = "asked for"
		return false
	}
	if maps.Equal(s.folders, w.watched) {
		return false
	}
	w.stopWatching()
	w.watched, w.pollReason = s.folders, ""
	n, err := w.open()
	if err != nil {
		w.pollReason = watchProblem(err)
		return false
	}
	w.notifier = n
	for _, dir := range slices.Sorted(maps.Keys(s.folders)) {
		err := n.Add(dir)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			w.watched = nil // it disappeared in the meantime
		} else if err != nil && (s.folders[dir].required || !errors.Is(err, fs.ErrPermission)) {
			w.stopWatching()
			w.pollReason = watchProblem(err)
			return false
		}
		if name := remoteFS(dir); name != "" && w.pollReason == "" {
			w.pollReason = dir + " is on " + name + ", where inotify does not report changes by other hosts"
		}
	}

	if w.pollReason == "" {
		w.listings = listings{}
	}
	return true
}

// stopWatching closes inotify and thereby removes all watches.
func (w *Watcher) stopWatching() {
	if w.notifier != nil {
		_ = w.notifier.Close()
		w.notifier = nil
	}
	w.listings = nil
}

// pollInterval returns the interval between scans while polling. It is longer for
// large trees, so that scans take at most 2 % of the time.
func pollInterval(scanDuration time.Duration) time.Duration {
	return max(time.Second, 50*scanDuration)
}

// watchProblem describes why inotify failed, and names the sysctl that fixes it.
func watchProblem(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC):
		return "inotify: limit of watches reached, raise sysctl fs.inotify.max_user_watches"
	case errors.Is(err, syscall.EMFILE):
		return "inotify: limit of instances reached, raise sysctl fs.inotify.max_user_instances"
	}
	return "inotify: " + err.Error()
}
