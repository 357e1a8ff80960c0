// Package membership makes a node a member of its cluster. It knows which nodes
// there are, which of them are alive, which node owns which pod subnet, how each
// node is reached, and which pods it runs. There is no leader and no central
// store: nodes tell each other by gossip.
//
//	documents, own pods                        other nodes
//	        │                                       ▲
//	        ▼                                       ▼
//	      Agent ────────────▶ core ◀────────▶ gossip.Network
//	        │
//	        ▼
//	     Snapshot
//
// The core hands each event to the parts that it concerns. A part calls only those above it:
//
//	self          who this node is, and what it has published
//	peerTable     which nodes there are, which are alive, and their records
//	pace          how long to wait between two rounds
//	store         writes the state directory
//	outbox        sends messages, with seals where peers need them
//	namesakes     finds hosts that share a name or an ID
//	claims        keeps the ledger of all claims
//	publisher     publishes this node's record
//	intake        checks what other nodes send
//	claimant      proposes, confirms and gives up this node's claims
//	acknowledger  exchanges proposals and acknowledgements
//	questions     matches questions and answers
//	exchange      applies, requests and passes on the records of peers
//	firstHand     replaces exchange if there are node keys
//	reporter      makes the snapshot and its problems
//
// # Joining
//
// A node dials the nodes of the roster, those that it knows from an earlier run,
// and those given with --join. The first one that answers sends a summary of its
// records, and the node requests those that it lacks. Then it has joined. If
// no node answers within Timing.GiveUp, it works with what it knows, but claims no
// subnet.
//
// # Claiming and losing a subnet
//
// A node without a pinned subnet waits until it has joined and no new claims
// arrive. Then it proposes a free subnet: it writes the claim to disk, publishes
// it, and waits for every alive peer to acknowledge it; see acks.go. Once all of them have, and
// none contests the claim, it is confirmed, and pods get addresses.
//
// If two claims overlap, a confirmed one wins over a proposed one, and else the
// older one, at every node; see package ledger. A
// node also loses its subnet if an operator releases it, or if the node leaves
// the roster. It keeps a lost subnet as long as its pods use it, and reports a
// problem. Then it claims another one. A node that is in the roster again claims
// the subnet that it had, unless another node owns it.
//
// # Announcing pods
//
// Each node publishes one record with its addresses, its backend and its pods.
// Only the node itself changes it. It sends each change as a delta directly to all
// alive peers. In a small cluster they also gossip it; for a large one, see pace.go and catch_up.go.
// A peer that missed a delta requests the whole record. Everything that arrives is untrusted: what is malformed or exceeds a limit
// is counted and dropped.
//
// # Node keys
//
// With Settings.NodeKeys no node speaks for another. Each message has a seal for its receiver, nothing
// is relayed, and a node requests each record from its owner; see firsthand.go. The documents pin all
// subnets, so claims and tombstones are ignored. Only memberlist's verdicts on liveness remain hearsay.
//
// Nodes switch at different times. Those without the setting can read sealed messages, and seal their
// own for each peer whose record asks for it.
//
// # Questions
//
// What is large, changes all the time and is rarely needed does not belong into a record. A node
// asks its peers for it with Agent.Ask, over one stream to each.
//
// # Overload
//
// A node whose timers fire late (package lag) must not add to the load. It runs fewer rounds,
// waits longer before it requests anything, and asks one peer for all the records that it lacks. Package gossip makes it doubt failures.
//
// # Stopping
//
// A daemon that is stopped marks its record, if the data plane works without it.
// Its peers treat the node as alive for Timing.StopGrace, unless its host does
// not answer at all: a refused connection is an answer. A node whose daemon was
// killed has failed as soon as memberlist notices, which takes two to three
// seconds. The daemon asks such a node through the overlay before it removes the
// node's endpoints; this package does not know about that.
package membership
