package tracker

import "slices"

// maxReplaced limits the earlier alerts that a watch remembers.
const maxReplaced = 64

// successor returns an active alert of the same topic that has appeared later, or nil.
func (t *Tracker) successor(w *watch) *watch {
	isNext := func(o *watch) bool { return o.isActive && o.Alert.Topic == w.Alert.Topic && o.changed.After(w.Began) }
	if i := slices.IndexFunc(t.Watches, isNext); i >= 0 {
		return t.Watches[i]
	}
	return nil
}

// replace makes the end of an alert that of an earlier one, too. Notices have no end.
func (w *watch) replace(earlier *watch) {
	if earlier.Alert.Notice {
		return
	}

	all := append(slices.Concat(w.Replaced, earlier.Replaced), earlier.Alert.ID)
	w.Replaced = all[max(len(all)-maxReplaced, 0):]
	earlier.Replaced = nil
}
