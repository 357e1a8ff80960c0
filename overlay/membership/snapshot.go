package membership

import (
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// SameSnapshot compares snapshots except for what no desired state depends on: LastSeen,
// Counters, and the Release, LedgerDigest, Health and unproven projects of peers.
func SameSnapshot(a, b peerlist.Snapshot) bool {
	return sameSnapshot(a, b, func(int) bool { return false })
}

// sameSnapshot is SameSnapshot for a caller that knows of which peers both snapshots have the same record.
func sameSnapshot(a, b peerlist.Snapshot, hasSameRecord func(peer int) bool) bool {
	// Most changes are those of a revision, which are found without reflection.
	sameRevision := func(p, o peerlist.Peer) bool { return p.Revision == o.Revision && p.Delivery == o.Delivery }
	if !slices.EqualFunc(a.Peers, b.Peers, sameRevision) {
		return false
	}

	var p, o peerlist.Peer // reused, because reflection moves them to the heap
	for i := range a.Peers {
		if hasSameRecord(i) && sameState(&a.Peers[i], &b.Peers[i]) {
			continue
		}

		p = withoutRemarks(a.Peers[i])
		o = withoutRemarks(b.Peers[i])
		if !reflect.DeepEqual(&p, &o) {
			return false
		}
	}

	strip := func(s peerlist.Snapshot) peerlist.Snapshot {
		s.Counters = nil
		s.Peers = nil
		return s
	}
	return reflect.DeepEqual(strip(a), strip(b))
}

// sameState compares the fields that do not come from the record of a peer.
func sameState(a, b *peerlist.Peer) bool {
	return a.Name == b.Name && a.State == b.State && a.Stopping == b.Stopping && a.External == b.External &&
		a.TCPOnly == b.TCPOnly && a.OtherKey == b.OtherKey && a.Unverified == b.Unverified && slices.Equal(a.Underlay, b.Underlay)
}

// recordVersion identifies the content of a record.
type recordVersion struct {
	ledger.State
	boot      string
	stamp     ledger.Stamp
	isPartial bool
}

// withoutRemarks clears the fields that SameSnapshot ignores.
func withoutRemarks(p peerlist.Peer) peerlist.Peer {
	p.LastSeen = time.Time{}
	p.Release = ""
	p.LedgerDigest = ""
	p.Health = record.Health{}
	p.Deployer = record.Deployer{Identity: p.Deployer.Identity, Data: p.Deployer.Data} // a round saves these
	return p
}
