package source

import "fmt"

// repeats has the folders that symbolic links make appear more than once. Twenty folders that each have two links to the next
// one stand for a million. So a walk first visits each folder once, and adds up the sizes. It visits the repeats only if they fit.
type repeats struct {
	sizes   map[id]int // of the folders whose first visit has ended, with everything below them
	others  int        // the names seen so far that are no entries of the scan, such as ignored files
	total   int        // the sum of the sizes of pending
	pending []repeat
}

// repeat is a visit of a folder that waits. Its fields are those of walker.folder and walker.open.
type repeat struct {
	name, real string
	open       []id
}

// size returns the number of names in the tree so far, as if the pending repeats were visited.
func (w *walker) size() int { return len(w.scan.entries) + w.repeats.others + w.repeats.total }

// postpone records the repeated visit of a folder with a size.
func (w *walker) postpone(r repeat, size int) error {
	w.repeats.pending = append(w.repeats.pending, r)
	if w.repeats.total += size; len(w.scan.entries)+w.repeats.total > maxEntries {
		return fmt.Errorf("%w: %s: more than %d files and folders, with those that symbolic links repeat; "+
			"link to fewer or smaller folders, or list the links in %s", ErrRefused, r.name, maxEntries, ignoreFile)
	}
	return nil
}

// visitRepeats records the pending folders, and postpones no more.
func (w *walker) visitRepeats() error {
	w.repeats.sizes = nil

	for _, r := range w.repeats.pending {
		w.open = r.open
		if err := w.folder(r.name, r.real); err != nil {
			return err
		}
	}
	return nil
}
