package linux

import (
	"slices"
	"testing"

	"github.com/fsnotify/fsnotify"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

func TestLargeHostIsReadLessOften(t *testing.T) {
	target := &Target{records: &records{}, watcher: &fsnotify.Watcher{}, bridgeNF: bridgeNetfilter(), conntrack: readConntrack()}
	target.receivingEvents.Store(true)

	for _, c := range []struct {
		object        reconciler.Object
		count, audits int // audits in a minute
	}{
		{object.Route{}, 50, 12},
		{object.Route{}, 300, 3},
		{object.Route{}, 30000, 2},
		{object.Sysctl{Name: "changed"}, 300, 12},
	} {
		target.hostObjects = &reconciler.Group{Objects: slices.Repeat([]reconciler.Object{c.object}, c.count)}

		audits := 0
		for tick := range podAudit {
			if target.needsAudit(tick) {
				audits++
			}
		}
		if audits != c.audits {
			t.Errorf("%d of %T: %d audits, want %d", c.count, c.object, audits, c.audits)
		}
	}
}
