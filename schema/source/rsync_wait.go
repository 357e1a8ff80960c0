package source

import (
	"cmp"
	"maps"
	"time"
)

// awaitRsync postpones the decision to use a scan while rsync writes the tree. The search is too costly for every scan.
func (w *Watcher) awaitRsync(s *scan, now time.Time, v decision) decision {
	if s.pushing { // the push replaces all documents
		w.transfers.dismiss(now)
		w.saveIncoming()
		return v
	}

	// A transfer may end within the quiet period.
	if v.kind == scanAgain && (w.dirtySince.IsZero() || len(s.temporary)+len(w.transfers.active) > 0) {
		w.transfers.observe(s, now)
		w.scanDuration += time.Since(now)
	}

	isFirstError := v.kind == reportError && w.Latest().Tree.Digest == ""
	if v.kind == scanAgain || isFirstError || s.resolved == "" {
		return v
	}

	defer w.saveIncoming()
	if v.kind == unchanged {
		if now.Sub(w.transfers.observed) >= abandonAfter { // a receiver may hang before its first write
			w.transfers.observe(s, now)
		}
		w.transfers.forget()
		return v
	}

	isComplete := w.debouncer.swap != nil || w.debouncer.isDeclaredComplete(s)
	found := w.transfers.running(s, now, isComplete)
	if found != nil && found.ended && (isComplete || !w.replacesDocuments(s)) {
		w.transfers.dismiss(now)
		found = w.transfers.running(s, now, isComplete)
	}

	if found == nil {
		return v
	}
	if found.ended {
		return decision{scanAgain, pollInterval(w.scanDuration), found.what}
	}

	// A slow transfer is no problem while it makes progress.
	if found.active.After(w.dirtySince) && !found.active.After(now) {
		w.dirtySince = found.active
	}
	return decision{scanAgain, max(w.debouncer.retryInterval(), 10*time.Since(now)), "a tool is writing: " + found.what}
}

// replacesDocuments reports whether a tree was accepted or restored, and a scan may have other documents.
func (w *Watcher) replacesDocuments(s *scan) bool {
	accepted := cmp.Or(w.Latest().Tree.Digest, w.restored)
	if accepted == "" {
		return false
	}
	if s.err != nil { // rsync may have deleted all documents, and the correction of an error may be the next file
		return true
	}

	tree, err := w.read(s)
	return err != nil || tree.Digest != accepted
}

// saveIncoming calls Options.Save after a change.
func (w *Watcher) saveIncoming() {
	if w.o.Save != nil && !maps.Equal(w.o.Incoming, w.transfers.incoming) {
		w.o.Incoming = maps.Clone(w.transfers.incoming)
		w.o.Save(w.o.Incoming)
	}
}
