package lag

import (
	"sync"
	"time"
)

// MaxRoundTrip is the longest time after which an answer counts. An upload can queue the packets of a home line for three seconds.
const MaxRoundTrip = 4 * time.Second

// roundTrips has the recent round trip to each peer. Package probe measures them, because memberlist discards late answers.
var roundTrips struct {
	sync.Mutex
	byPeer map[string]estimate

	congestedAt time.Time // when the network last counted as congested
}

// The network counts as congested if a quarter of the peers, and at least congestedPeers, have a round trip of congestedTrip.
// They then share a full queue, such as that of a relay, and are enough for this node's own retries to keep it full.
const (
	congestedPeers = 8
	congestedTrip  = time.Second
)

// estimateAge is how long an estimate holds. In a large cluster, the next answer of a peer may be minutes away.
const estimateAge = time.Minute

type estimate struct {
	trip time.Duration
	at   time.Time
}

func (e estimate) current() time.Duration {
	if time.Since(e.at) > estimateAge {
		return 0
	}
	return e.trip
}

// ObserveRoundTrip records how long an answer of a peer took. The estimate rises at once, and falls gradually.
func ObserveRoundTrip(peer string, took time.Duration) {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	if roundTrips.byPeer == nil {
		roundTrips.byPeer = map[string]estimate{}
	}
	roundTrips.byPeer[peer] = estimate{max(min(took, MaxRoundTrip), roundTrips.byPeer[peer].current()*3/4), time.Now()}

	if took >= congestedTrip && countSlowPeers() >= max(congestedPeers, len(roundTrips.byPeer)/4) {
		roundTrips.congestedAt = time.Now()
	}
}

// countSlowPeers counts the round trips from congestedTrip on. The caller holds the lock.
func countSlowPeers() (count int) {
	for _, e := range roundTrips.byPeer {
		if e.current() >= congestedTrip {
			count++
		}
	}
	return count
}

// isCongested reports whether the network has lately been congested.
func isCongested(now time.Time) bool {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	age := now.Sub(roundTrips.congestedAt)
	return age >= 0 && age < overloadedFor // a simulation has a clock of its own
}

// RoundTrip returns the recent round trip to a peer, or 0 if it is not known.
func RoundTrip(peer string) time.Duration {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	return roundTrips.byPeer[peer].current()
}

// LongestRoundTrip returns the longest recent round trip to any peer.
func LongestRoundTrip() (longest time.Duration) {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	for _, e := range roundTrips.byPeer {
		longest = max(longest, e.current())
	}
	return longest
}

// Forget drops the round trip to a peer.
func Forget(peer string) {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	delete(roundTrips.byPeer, peer)
}
