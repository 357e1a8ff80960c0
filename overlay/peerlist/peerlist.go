// Package peerlist has the members of a cluster as one node knows them. Package membership makes these values,
// and pure code reads them without importing its sockets.
package peerlist

import (
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// Snapshot is what a node knows about its cluster at one moment. It must not be
// changed.
type Snapshot struct {
	// Joined says that nodes, pods and subnets that are missing here do not exist.
	// Before that, nothing may be deleted because it is missing.
	Joined bool `json:"joined"`
	// Waiting says what this node waits for before it can join or claim a subnet;
	// "" if for nothing.
	Waiting string `json:"waiting,omitempty"`

	NodeID string               `json:"nodeID"`
	Claims []ledger.ClaimStatus `json:"claims,omitempty"` // of this node, sorted by subnet
	Peers  []Peer               `json:"peers,omitempty"`  // the other nodes, sorted by name
	// Owners lists all claimed subnets, also those of this node, sorted by subnet.
	// Pinned subnets are not claimed.
	Owners []ledger.Owner `json:"owners,omitempty"`
	// Suspected counts how often other nodes suspected this one to have failed. A
	// node that is cut off for a short time may notice only by this.
	Suspected    uint64            `json:"suspected,omitempty"`
	LedgerDigest string            `json:"ledgerDigest"` // 16 hexadecimal digits; equal at nodes that know the same claims
	KeyDigests   []string          `json:"keyDigests,omitempty"`
	Problems     []record.Problem  `json:"problems,omitempty"`
	Counters     map[string]uint64 `json:"counters,omitempty"` // dropped messages by reason
}

// Peer is another node.
type Peer struct {
	record.Peer // without subnets, see Snapshot.Owners
	// Stopping says that its daemon was stopped while its data plane works. It
	// counts as alive for Timing.StopGrace, as long as its host answers.
	Stopping     bool      `json:"stopping,omitempty"`
	External     bool      `json:"external,omitempty"`
	ID           string    `json:"id,omitempty"`           // "" if it has never published anything
	LastSeen     time.Time `json:"lastSeen,omitzero"`      // zero: not since this daemon started
	TCPOnly      bool      `json:"tcpOnly,omitempty"`      // it answers over TCP, but never over UDP
	OtherKey     bool      `json:"otherKey,omitempty"`     // it has failed because its gossip key differs
	KeyDigests   []string  `json:"keyDigests,omitempty"`   // the key that encrypts first
	LedgerDigest string    `json:"ledgerDigest,omitempty"` // in a large cluster, from the last change of its record
	// Unverified says that it has not proved the key of its Node document, so that its changes are ignored.
	Unverified bool `json:"unverified,omitempty"`
}

// Peer returns the peer of that name, or nil.
func (s Snapshot) Peer(name string) *Peer {
	for i := range s.Peers {
		if s.Peers[i].Name == name {
			return &s.Peers[i]
		}
	}
	return nil
}
