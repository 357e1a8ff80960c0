package tracker

import (
	"cmp"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/overlay/record"
)

// Delays of the alert about the node's own daemon, beyond settle.
const (
	daemonAlone  = 10 * time.Second
	daemonShared = 5 * time.Minute
	daemonLast   = 20 * time.Minute
)

// ObserveSilence takes the place of Observe while the daemon does not answer. Other notifiers will tell that. In case
// their daemons are down too, the first one in the order tells it much later. In case that host is off, the rest follow.
func (t *Tracker) ObserveSilence(hostname string, cause error, now time.Time) {
	t.Node = cmp.Or(t.Node, hostname)
	lost := notify.NodeAlert(t.Node, record.Problem{
		Code: notify.CodeDaemonLost, What: "the daemon on " + t.Node + " does not answer: " + cause.Error(),
		Remedy: "run `systemctl status poplin` and `poplin status` on " + t.Node,
	}.WithSeverity())
	t.follow([]notify.Alert{lost}, now, func(notify.Alert) bool { return true })
	t.bridgeRestart(now)

	switch {
	case len(t.Others) == 0:
		t.tell(daemonAlone, now)
	case t.Node < t.Others[0]:
		t.tell(daemonShared, now)
	default:
		t.tell(daemonLast, now)
	}
}

// bridgeRestart makes a restart of the daemon count as a blink of the alerts in its last feed. The other notifiers wait that
// long for this one. If it started settle again, its message could fall on the turn of the next one.
func (t *Tracker) bridgeRestart(now time.Time) {
	if now.Sub(t.observed) > restart-blink {
		return
	}

	for _, w := range t.Watches {
		if !w.isActive && w.changed.After(t.observed) {
			w.changed = now
		}
	}
}
