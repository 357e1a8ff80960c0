package gossip

import (
	"maps"
	"net/netip"
	"sync"

	"github.com/poplin-net/poplin/schema/wake"
)

// The events that a Network puts into its Inbox, besides Status.
type (
	// Message is a message from another node, or the state that it appended to its
	// answer to a probe. The latter is reported when it has changed.
	Message []byte
	// Member is a node that memberlist found alive or failed.
	Member struct {
		Name    string
		Address netip.AddrPort
		Meta    []byte
		Alive   bool
	}
	// Conflict says that two nodes have the same name. If they also have the same
	// address, the other may be this node before it was restarted.
	Conflict struct {
		Name           string
		Address, Other netip.AddrPort
		Meta           []byte // of the other
	}
	// Dialed is the result of an attempt to join through an address.
	Dialed struct {
		Address netip.AddrPort
		Err     error
	}
	// Suspected says that another node suspected this one to have failed.
	Suspected struct{}
	// Undecryptable is the sender of a message that none of this node's keys
	// decrypts.
	Undecryptable netip.Addr
	// Refused is the sender of a packet or stream that Local.Accepts refused. It is
	// reported at most once per second.
	Refused netip.Addr
)

// maxMessages is how many events may be queued before messages are dropped.
// Nodes notice lost messages in the next push/pull.
const maxMessages = 8192

// Inbox queues events for the goroutine that handles them. Put never blocks,
// because memberlist calls back with its locks held.
type Inbox struct {
	mu       sync.Mutex
	events   []any
	counters map[string]uint64
	ready    chan struct{} // buffers one value
}

// NewInbox returns an empty inbox.
func NewInbox() *Inbox {
	return &Inbox{counters: map[string]uint64{}, ready: make(chan struct{}, 1)}
}

// Put adds an event.
func (b *Inbox) Put(event any) {
	b.mu.Lock()
	_, isMessage := event.(Message)
	_, isUndecryptable := event.(Undecryptable)
	if (isMessage || isUndecryptable) && len(b.events) >= maxMessages {
		b.counters["overflow"]++
	} else {
		b.events = append(b.events, event)
	}
	b.mu.Unlock()
	wake.Signal(b.ready)
}

// Ready receives a value after events were added.
func (b *Inbox) Ready() <-chan struct{} { return b.ready }

// Take removes and returns all events.
func (b *Inbox) Take() []any {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := b.events
	b.events = nil
	return out
}

// Count counts a message that was dropped for the reason.
func (b *Inbox) Count(reason string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counters[reason]++
}

// Counters returns the numbers of dropped messages by reason.
func (b *Inbox) Counters() map[string]uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.counters)
}
