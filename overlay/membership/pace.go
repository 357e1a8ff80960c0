package membership

import (
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/record"
)

// Each change of a record goes to all peers, and a round visits all peers. If all nodes of a large cluster change
// at once, as at a start or after a commit, the work of each would grow with the square of their number.
//
// So a large cluster has two kinds of news. Urgent news moves connections: it is repeated, and handled at once.
// Routine news is sent once, and a node collects it for one round.

// smallCluster is the number of peers up to which all news is treated alike.
const smallCluster = 10

// A node collects routine news for routineWait for each peer. An overloaded one adds its allowance, up to maxRoutineWait for each peer.
const (
	routineWait    = 10 * time.Millisecond
	maxRoutineWait = 50 * time.Millisecond
)

// hurryTime is enough to wait for a late delta, and then to request its record.
const hurryTime = time.Second

func (m *members) isLarge() bool { return m.aliveCount > smallCluster }

// isCrowded reports whether this node is overloaded in a large cluster. Its peers then probably are, too.
func (m *members) isCrowded() bool { return m.isLarge() && lag.Overloaded() }

// forEachPeer returns a time that grows with the cluster. It spaces work whose cost does.
func (m *members) forEachPeer(d time.Duration) time.Duration {
	return time.Duration(len(m.byName)) * d
}

// pace decides how long a node waits between two rounds. The other parts tell it what kind of news has come.
type pace struct {
	opts     *Options
	settings *Settings
	members  *members

	duplicates int // counts the messages that had no news
	// hasUrgentNews says that the next call of settle must not wait for the routinePause.
	hasUrgentNews bool
	// hurries is until when there is no routinePause, because an urgent delta waits for its record.
	hurries time.Time
}

// routinePause returns how long after a round the next one waits, unless there is urgent news.
// With node keys there is no pause, because the requests for records have a pace of their own.
func (p *pace) routinePause() time.Duration {
	if !p.members.isLarge() || p.settings.NodeKeys || (p.opts.Now().Before(p.hurries) && !lag.Overloaded()) {
		return 0
	}
	return min(p.members.forEachPeer(routineWait)+2*lag.Allowance(), p.members.forEachPeer(maxRoutineWait))
}

// Without news, a node waits idleWaitPerPeer for each peer between two rounds, and at most maxIdleWait.
const (
	idleWaitPerPeer = 200 * time.Millisecond
	maxIdleWait     = 30 * time.Second
)

// idlePause returns how long a node without news waits for its next round. With node keys, a round repeats open requests.
func (p *pace) idlePause() time.Duration {
	if p.settings.NodeKeys || p.members.hasDeadline(p.opts.Now()) {
		return idleWait
	}
	return min(max(p.members.forEachPeer(idleWaitPerPeer), idleWait), maxIdleWait)
}

// isUrgent reports whether the change of a record makes peers move connections to or from its node.
func isUrgent(before, next record.Record) bool {
	return !sameService(before.Head, next.Head) || !slices.EqualFunc(before.Pods, next.Pods, record.Pod.Equal)
}

// sameService compares the fields of two heads that say what their node can serve, and where. A first address changes nothing.
func sameService(a, b record.Head) bool {
	hasMoved := len(a.Underlay) > 0 && (!slices.Equal(a.Underlay, b.Underlay) || a.Backend != b.Backend || a.PublicKey != b.PublicKey)

	return !hasMoved && a.Fault == b.Fault && a.Leaving == b.Leaving && a.Stopping == b.Stopping &&
		slices.Equal(a.Broken, b.Broken) && slices.Equal(a.Unserved, b.Unserved)
}
