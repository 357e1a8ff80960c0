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

func (c *core) isLarge() bool { return c.members.aliveCount > smallCluster }

// isCrowded reports whether this node is overloaded in a large cluster. Its peers then probably are, too.
func (c *core) isCrowded() bool { return c.isLarge() && lag.Overloaded() }

// forEachPeer returns a time that grows with the cluster. It spaces work whose cost does.
func (c *core) forEachPeer(d time.Duration) time.Duration {
	return time.Duration(len(c.members.byName)) * d
}

// routinePause returns how long after a round the next one waits, unless there is urgent news.
// With node keys there is no pause, because the requests for records have a pace of their own.
func (c *core) routinePause() time.Duration {
	if !c.isLarge() || c.settings.NodeKeys || (c.now().Before(c.hurries) && !lag.Overloaded()) {
		return 0
	}
	return min(c.forEachPeer(routineWait)+2*lag.Allowance(), c.forEachPeer(maxRoutineWait))
}

// Without news, a node waits idleWaitPerPeer for each peer between two rounds, and at most maxIdleWait.
const (
	idleWaitPerPeer = 200 * time.Millisecond
	maxIdleWait     = 30 * time.Second
)

// idlePause returns how long a node without news waits for its next round. With node keys, a round repeats open requests.
func (c *core) idlePause() time.Duration {
	if c.settings.NodeKeys || c.members.hasDeadline(c.now()) {
		return idleWait
	}
	return min(max(c.forEachPeer(idleWaitPerPeer), idleWait), maxIdleWait)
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
