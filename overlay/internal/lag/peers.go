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
	byPeer map[string]time.Duration
}

// ObserveRoundTrip records how long an answer of a peer took. The estimate rises at once, and falls gradually.
func ObserveRoundTrip(peer string, took time.Duration) {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	if roundTrips.byPeer == nil {
		roundTrips.byPeer = map[string]time.Duration{}
	}
	roundTrips.byPeer[peer] = max(min(took, MaxRoundTrip), roundTrips.byPeer[peer]*3/4)
}

// RoundTrip returns the recent round trip to a peer, or 0 if it is not known.
func RoundTrip(peer string) time.Duration {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	return roundTrips.byPeer[peer]
}

// LongestRoundTrip returns the longest recent round trip to any peer.
func LongestRoundTrip() (longest time.Duration) {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	for _, trip := range roundTrips.byPeer {
		longest = max(longest, trip)
	}
	return longest
}

// Forget drops the round trip to a peer.
func Forget(peer string) {
	roundTrips.Lock()
	defer roundTrips.Unlock()

	delete(roundTrips.byPeer, peer)
}
