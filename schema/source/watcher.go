package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// Options configure a Watcher. Zero values mean defaults.
type Options struct {
	Root   string        // the directory, or a symbolic link to it
	Quiet  time.Duration // quiet period without writes before a tree is read; default 1 s
	Mode   Mode          // default ModeAuto
	Log    *slog.Logger  // default slog.Default()
	Wait   time.Duration // maximum wait for the quiet period before StateUnstable; default 10 s
	Rescan time.Duration // interval between scans without events; default 60 s

	// Save, if not nil, keeps the signs of an unfinished rsync for the Incoming of the next start. It is called when they change.
	Save     func(Incoming)
	Incoming Incoming
}

// Watcher watches the directory and publishes complete versions of it.
type Watcher struct {
	o         Options
	reader    *reader
	debouncer debouncer
	transfers transfers
	open      func() (notifier, error)

	// Used only by the goroutine of Run.
	notifier     notifier          // nil if inotify is not used
	watched      map[string]folder // nil if the watches have to be renewed
	listings     listings          // nil unless inotify reports the changes of all folders
	renewed      time.Time         // when they were last renewed
	last         *scan
	lastScan     time.Time // when it ended
	scanDuration time.Duration
	next         time.Time // time of the next scan
	dirtySince   time.Time // zero if the latest change was accepted or reported
	pollReason   string
	restored     string // the digest of the files of Share, or ""

	mu      sync.Mutex
	latest  Snapshot
	changes chan struct{}
	reload  chan struct{}
	readNow chan declaration
}

// declaration is a call of ReadNow.
type declaration struct {
	at      time.Time
	handled chan struct{}
}

// New returns a watcher. Run starts it.
func New(o Options) *Watcher {
	o.Quiet = cmp.Or(o.Quiet, time.Second)
	o.Mode = cmp.Or(o.Mode, ModeAuto)
	o.Log = cmp.Or(o.Log, slog.Default())
	o.Wait = cmp.Or(o.Wait, 10*time.Second)
	o.Rescan = cmp.Or(o.Rescan, time.Minute)

	r := newReader()
	r.awaitsWriters = true
	return &Watcher{
		o:         o,
		reader:    r,
		debouncer: debouncer{quiet: o.Quiet},
		transfers: transfers{quiet: o.Quiet, receivers: findReceivers, incoming: maps.Clone(o.Incoming)},
		open:      newInotify,
		latest:    Snapshot{State: StateWaiting, Problem: "not read yet", At: time.Now()},
		changes:   make(chan struct{}, 1),
		reload:    make(chan struct{}, 1),
		readNow:   make(chan declaration, 1),
	}
}

// Latest returns the latest snapshot. It may be called at any time.
func (w *Watcher) Latest() Snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest
}

// Changes returns a channel that receives a value after Latest has changed. The
// channel has a capacity of one, is never closed, and supports one reader.
func (w *Watcher) Changes() <-chan struct{} { return w.changes }

// Reload makes Run read every file again immediately. It never blocks. The quiet
// period still applies, because the tree may be incomplete.
func (w *Watcher) Reload() {
	wake.Signal(w.reload)
}

// ReadNow is like Reload, but the caller declares the tree complete. The quiet period
// applies only if something is written afterwards. Locks of other tools still count.
// It returns within a few milliseconds, when later writes are sure to have a later ctime.
// Run closes the result when Latest has the tree, or when the tree has to wait.
func (w *Watcher) ReadNow() (handled <-chan struct{}) {
	w.mu.Lock()
	d := declaration{time.Now(), make(chan struct{})}
	select {
	case earlier := <-w.readNow: // it covers fewer writes
		d.handled = earlier.handled
	default:
	}
	w.readNow <- d
	w.mu.Unlock()

	awaitFileClock(d.at)
	return d.handled
}

// awaitFileClock waits until the clock of ctimes has passed t. That clock advances only with the kernel's
// tick, so the file that `poplin reload; render >b.yaml` truncates could seem older than the reload.
func awaitFileClock(t time.Time) {
	for time.Since(t) < racyAge { // the clock may be set back
		var now unix.Timespec
		if unix.ClockGettime(fileClock, &now) == nil && now.Nano() > t.UnixNano() {
			return
		}

		time.Sleep(time.Millisecond)
	}
}

// Share makes the trees use the memory of files that the caller has already, where
// the contents are equal. An interrupted rsync does not replace these files. It must be called before Run.
func (w *Watcher) Share(files []schema.File) {
	w.restored = Digest(files)
	for _, f := range files {
		w.reader.cache[f.Path] = cached{file: f, racy: true}
	}
}

// Run watches the directory until ctx is done, and then returns nil. It must be
// called only once. Problems with the directory do not end it.
func (w *Watcher) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer w.stopWatching()
	defer w.transfers.forget()
	for {
		var events <-chan fsnotify.Event
		var failures <-chan error
		if w.notifier != nil {
			events, failures = w.notifier.Channels()
		}
		select {
		case <-ctx.Done():
			return nil
		case e := <-events:
			w.event(e)
		case err := <-failures:
			if !errors.Is(err, fsnotify.ErrEventOverflow) {
				w.o.Log.Debug("inotify failed", "error", err)
			}
			w.next, w.watched = time.Now(), nil
		case <-w.reload:
			w.scheduleReload()
		case d := <-w.readNow:
			w.readComplete(d.at)
			close(d.handled)
		case <-timer.C:
			w.scanAndPublish()
		}
		timer.Reset(time.Until(w.next))
	}
}

// readComplete accepts a tree that was declared complete at the given time. It reads only the files with new stamps,
// because that is much faster, and the others after the change has had the processors.
func (w *Watcher) readComplete(declared time.Time) {
	w.debouncer.completeAt = declared
	w.listings.forgetStamps()
	w.scanAndPublish()

	w.debouncer.completeAt = time.Time{}
	w.scheduleReload()
	w.next = w.next.Add(w.o.Quiet)
}

// scheduleReload schedules a scan that renews the watches and reads every file.
func (w *Watcher) scheduleReload() {
	w.reader.distrust()
	w.debouncer.accepted = nil
	w.next, w.watched = time.Now(), nil
}

// event schedules a scan after an event for a path. Events only trigger scans, which
// find out what changed. While a tool writes, scans take at most a tenth of the time.
func (w *Watcher) event(e fsnotify.Event) {
	w.listings.forget(w.watched[filepath.Dir(e.Name)].id, e.Name)
	if !w.last.concerns(e.Name) {
		return
	}

	if name, ok := relativeTo(w.last.resolved, e.Name); ok {
		w.transfers.noteEvent(name, e.Op)
	}
	if _, ok := w.watched[e.Name]; ok {
		w.watched = nil // the folder may be another one
	}
	if soon := w.lastScan.Add(10 * w.scanDuration); soon.Before(w.next) {
		w.next = soon
	}
}

// scanAndPublish scans the directory once and acts on the result.
func (w *Watcher) scanAndPublish() {
	s := w.scan()
	now := time.Now()
	first := w.Latest().Tree.Digest == ""
	v := w.debouncer.decide(s, now, first)
	v = w.awaitRsync(s, now, v)
	if v.kind == readFiles {
		v = w.readAndPublish(s)
	}
	switch v.kind {
	case unchanged:
		w.markHandled(now)
		w.publish(w.newSnapshot(w.debouncer.accepted.err))
	case reportError:
		w.debouncer.accepted = s
		w.markHandled(now)
		w.publish(w.newSnapshot(s.err))
	case scanAgain:
		w.postpone(now, v)
	}
}

// scan scans the directory and updates the watches. It repeats that until no
// change can have been missed between the scan and the new watches.
func (w *Watcher) scan() *scan {
	if time.Since(w.renewed) >= w.o.Rescan {
		w.renewed, w.watched = time.Now(), nil // in case a watch was lost
	}
	if w.watched == nil && w.last != nil {
		w.watch(w.last) // if the folders are still the same, that saves a scan
	}
	for range 5 {
		start := time.Now()
		w.last = scanWith(w.o.Root, nil, w.listings)
		again := w.watch(w.last)
		w.lastScan = time.Now()
		w.scanDuration = w.lastScan.Sub(start)
		if !again {
			return w.last
		}
	}
	w.last.err = fmt.Errorf("%w: directories in %s appear and disappear", ErrUnstable, w.o.Root)
	return w.last
}

// read reads the files of a scan, and confirms it by another one. That may use the stamps of a tree that was
// declared complete: they are new, and show that nothing was written between the declaration and the scan.
func (w *Watcher) read(s *scan) (Tree, error) {
	return w.reader.read(w.o.Root, s, func() *scan {
		if !w.debouncer.isDeclaredComplete(s) {
			w.listings.forgetStamps()
		}
		return scanWith(w.o.Root, nil, w.listings)
	})
}

// readAndPublish reads the files and publishes the tree.
func (w *Watcher) readAndPublish(s *scan) decision {
	start := time.Now()
	tree, err := w.read(s)
	if err != nil {
		w.listings.forgetStamps() // they may be the cause
	}
	if errors.Is(err, errOpen) { // closing the file causes no event
		return decision{scanAgain, pollInterval(w.scanDuration + time.Since(start)), "a tool is writing: " + err.Error()}
	}
	if errors.Is(err, ErrUnstable) {
		return decision{scanAgain, w.debouncer.retryInterval(), err.Error()}
	}
	if err != nil {
		s.err = err
		return decision{kind: reportError}
	}
	w.debouncer.accepted = s
	if w.reader.racy() {
		w.debouncer.accepted = nil // read racy files again at the next scan
	}
	w.markHandled(time.Now())
	snapshot := w.newSnapshot(nil)
	snapshot.Tree = tree
	w.publish(snapshot)
	return decision{kind: published}
}

// markHandled records that all changes were handled, and schedules the next scan.
func (w *Watcher) markHandled(now time.Time) {
	w.dirtySince = time.Time{}
	w.next = w.renewed.Add(w.o.Rescan)
	if w.pollReason != "" && w.o.Mode != ModeInotify {
		w.next = now.Add(min(pollInterval(w.scanDuration), w.o.Rescan))
	}
}

// postpone schedules another scan. After Options.Wait it reports StateUnstable.
func (w *Watcher) postpone(now time.Time, v decision) {
	if w.dirtySince.IsZero() {
		w.dirtySince = now
	}
	w.next = now.Add(v.wait)
	if now.Sub(w.dirtySince) < w.o.Wait {
		return
	}
	snapshot := w.newSnapshot(nil)
	snapshot.State, snapshot.Problem = StateUnstable, v.why
	w.publish(snapshot)
}
