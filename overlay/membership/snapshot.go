package membership

import (
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// Snapshot is what a node knows about its cluster at one moment. It must not be changed.
type Snapshot = peerlist.Snapshot

// Peer is another node.
type Peer = peerlist.Peer

// SameSnapshot compares snapshots except for what no desired state depends on: LastSeen,
// Counters, and the Release, Health and unproven projects of peers.
func SameSnapshot(a, b Snapshot) bool {
	// Most changes are those of a revision, which are found without reflection.
	sameRevision := func(p, o Peer) bool { return p.Revision == o.Revision && p.Delivery == o.Delivery }
	if !slices.EqualFunc(a.Peers, b.Peers, sameRevision) {
		return false
	}

	var p, o Peer // reused, because reflection moves them to the heap
	for i := range a.Peers {
		p = withoutRemarks(a.Peers[i])
		o = withoutRemarks(b.Peers[i])
		if !reflect.DeepEqual(&p, &o) {
			return false
		}
	}

	strip := func(s Snapshot) Snapshot {
		s.Counters = nil
		s.Peers = nil
		return s
	}
	return reflect.DeepEqual(strip(a), strip(b))
}

// withoutRemarks clears the fields that SameSnapshot ignores.
func withoutRemarks(p Peer) Peer {
	p.LastSeen = time.Time{}
	p.Release = ""
	p.Health = record.Health{}
	p.Deployer = record.Deployer{Answers: p.Deployer.Answers}
	return p
}
