package gossip

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// A cluster with more than largeCluster nodes is crowded while some of their daemons are overloaded. A node then spares
// itself and its peers, because each false suspicion is gossiped to all nodes, and so is its refutation.
const (
	largeCluster = 10
	// crowdedFor is how long that lasts after the last sign of overload.
	crowdedFor = 20 * time.Second
	// crowdedDial is the time for a second attempt to connect. The first one may have ended while this process did not run.
	crowdedDial = 3 * time.Second
	// maxProbeRest limits its rest after a probe.
	maxProbeRest = 5 * time.Second
	// acceptedFor is how long an accepted connection takes the place of an answer.
	acceptedFor = 10 * time.Second
	// crowdedRedial is how long it waits for the refutation of a failure until it asks a peer.
	crowdedRedial = maxDoubt / 3
)

// crowding has the signs of overload.
type crowding struct {
	mu   sync.Mutex
	seen time.Time // when a daemon was last taken for overloaded: this one, or those of peers

	latePeer netip.AddrPort // of the last late answer
	lateAt   time.Time
}

// addLateAnswer records that a daemon has answered long after its host had accepted the stream.
// It takes two peers, because a lost segment looks the same.
func (c *crowding) addLateAnswer(from netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if from != c.latePeer && time.Since(c.lateAt) < crowdedFor {
		c.seen = time.Now()
	}
	c.latePeer = from
	c.lateAt = time.Now()
}

// isCrowded reports whether this is a large cluster in which this daemon or others have lately been overloaded.
func (n *Network) isCrowded() bool {
	c := &n.crowding
	c.mu.Lock()
	defer c.mu.Unlock()

	if lag.Overloaded() {
		c.seen = time.Now()
	}
	return n.alive.Load() > largeCluster && time.Since(c.seen) < crowdedFor
}

// restAfterProbe delays the next probe of an overloaded node in a large cluster. memberlist calls it
// on the goroutine of its probes, without a lock.
//
// An overdue probe causes a dozen packets and a stream. At the usual pace, these alone keep a cluster overloaded.
func (i *instance) restAfterProbe() {
	if i.n.isCrowded() {
		time.Sleep(min(lag.Allowance(), maxProbeRest))
	}
}

// exchangeWithAny exchanges the list of members with a random one.
func (i *instance) exchangeWithAny() {
	var addresses []netip.AddrPort
	for _, address := range i.members.Range {
		addresses = append(addresses, address.(netip.AddrPort))
	}

	if len(addresses) > 0 {
		_, _ = i.list.Join([]string{addresses[rand.N(len(addresses))].String()}) // the doubt asks another one later
	}
}

// acceptsStream reports whether the host of a node accepts a connection for its daemon. That costs the daemon
// almost nothing, whereas the pings of a whole cluster would keep a slow one from ever catching up.
// A host that is down does not answer, and one whose daemon has ended refuses.
func (i *instance) acceptsStream(at netip.AddrPort) bool {
	conn, err := i.transport.DialAddressTimeout(memberlist.Address{Addr: at.String()}, i.probeTimeout)
	if err != nil {
		return false
	}

	_ = conn.Close() // nothing was written
	return true
}
