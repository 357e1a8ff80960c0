// Package gossip exchanges messages with the other nodes of a cluster by means
// of hashicorp/memberlist. It does not know what the messages mean.
//
// A Network waits until it can listen and, if gossip is encrypted, has a key. Then
// it runs memberlist, dials absent nodes, and restarts memberlist when it must
// listen elsewhere. What happens is put into an Inbox.
//
// Send streams messages to one node, and SendPacket sends it one that may get lost. Broadcast gossips a message
// to all nodes, PublishOnce sends it to each of them directly, and Publish does both. PublishEach sends each
// node a message of its own.
package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"
)

// Config says who this node is and how it reaches others. Only the Binding can
// change while a Network runs.
type Config struct {
	Cluster string // nodes of other clusters are ignored
	Node    string
	Binding
	// KeyFile holds the gossip keys, one in base64 per line. If gossip is
	// encrypted, the network waits until the file exists, and reads it again when
	// it changes.
	KeyFile string
	// Transport creates memberlist's transport for an address; nil: UDP and TCP.
	Transport func(bind netip.AddrPort) (memberlist.Transport, error)
	Log       *slog.Logger
}

// Binding has the settings whose change restarts memberlist.
type Binding struct {
	// Address is the underlay address and the port to listen on.
	Address netip.AddrPort
	// Advertise is where others reach this node through 1:1 NAT; the zero value:
	// at Address.
	Advertise netip.AddrPort
	Encrypted bool
	Profile   string // lan (default) or wan
	// Tunnelled says that Address belongs to a tunnel, which may not exist yet.
	Tunnelled bool
}

// reachableAt returns the address at which other nodes reach this one.
func (b Binding) reachableAt() netip.AddrPort {
	if b.Advertise.IsValid() {
		return b.Advertise
	}
	return b.Address
}

// ProfileWAN is the profile for nodes that are far apart.
const ProfileWAN = "wan"

// Local is what a Network needs to know about its own node while it runs. It
// must not be changed after it was passed to Update.
type Local struct {
	Summary func() []byte // is sent to a node in push/pull
	State   []byte        // is appended to answers to probes; may be empty
	// Accepts reports whether packets and streams from an address are read.
	Accepts func(source netip.Addr) bool
	// Admit returns an error if a node must not be a member.
	Admit func(name string, address netip.Addr, meta []byte) error
	// Absent are the addresses to dial: those of nodes that belong to the cluster
	// but are not alive.
	Absent []netip.AddrPort
	// Stopped are those of Absent whose daemons were stopped. Only a dial of this node shows it whether their hosts are down.
	Stopped []netip.AddrPort
}

// Status says whether the network is up.
type Status struct {
	Waiting string // for what; "" while the network is up
	Problem *record.Problem
	Address netip.AddrPort // where other nodes reach this one
	Source  netip.Addr     // of what this node sends; differs from Address with 1:1 NAT
	Keys    []string       // digests of the keys in use; the first key encrypts
}

// Network is this node's connection to the others.
type Network struct {
	config         Config
	meta           []byte
	redialInterval time.Duration
	inbox          *Inbox
	queue          *memberlist.TransmitLimitedQueue
	direct         chan directMessage
	alive          atomic.Int32 // number of alive nodes, including this one
	acks           acks
	crowding       crowding

	local         atomic.Pointer[Local]
	absentChanged chan struct{} // buffers one value

	mu             sync.Mutex
	binding        Binding
	bindingChanged chan struct{} // buffers one value

	running atomic.Pointer[instance] // nil while gossip is down
	streams errgroup.Group           // messages to single nodes, at most maxStreams
}

const (
	maxBroadcasts = 4096 // queued; those sent most often are dropped first, and nodes request what they missed
	maxStreams    = 1024 // concurrent messages to single nodes
	maxDials      = 64   // concurrent attempts to join
)

// NewNetwork returns a network that does nothing before Run. It sends meta with
// each alive message, and dials each absent node about once per redialInterval.
func NewNetwork(c Config, meta []byte, redialInterval time.Duration, inbox *Inbox) *Network {
	n := &Network{
		config: c, meta: meta, redialInterval: redialInterval, inbox: inbox, binding: c.Binding,
		absentChanged: make(chan struct{}, 1), bindingChanged: make(chan struct{}, 1), direct: make(chan directMessage, maxDirect),
	}
	n.streams.SetLimit(maxStreams)
	n.queue = &memberlist.TransmitLimitedQueue{RetransmitMult: 4, NumNodes: func() int { return max(1, int(n.alive.Load())) }}
	return n
}

// Update replaces what is known about this node. It must be called at least once
// before Run.
func (n *Network) Update(l *Local) {
	before := n.local.Swap(l)
	if before != nil && !slices.Equal(before.Absent, l.Absent) {
		wake.Signal(n.absentChanged)
	}
}

// Rebind restarts memberlist if the binding differs from the current one.
func (n *Network) Rebind(b Binding) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if b != n.binding {
		n.binding = b
		wake.Signal(n.bindingChanged)
	}
}

func (n *Network) currentBinding() Binding {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.binding
}

// Broadcast gossips a message to all nodes. Some may miss it.
func (n *Network) Broadcast(message []byte) {
	n.queue.QueueBroadcast(broadcast(message))
	if n.queue.NumQueued() > maxBroadcasts {
		n.queue.Prune(maxBroadcasts)
	}
}

// broadcast is a queued message. It never replaces an earlier one: messages have
// only what changed, and nodes need all of them.
type broadcast []byte

func (b broadcast) Invalidates(memberlist.Broadcast) bool { return false }
func (b broadcast) Message() []byte                       { return b }
func (b broadcast) Finished()                             {}
func (b broadcast) UniqueBroadcast()                      {}

// Send sends messages to one node, one after the other, over streams. It does not
// block.
func (n *Network) Send(name string, to netip.AddrPort, messages ...[]byte) {
	n.sendLater(func(i *instance) {
		node := nodeAt(name, to)
		for _, message := range messages {
			list := i.list
			if len(message) > compressAbove {
				list = i.compressor
			}

			if err := list.SendReliable(node, message); err != nil {
				n.config.Log.Debug("gossip message not sent", "to", name, "error", err)
				break
			}
		}
	})
}

// sendLater calls send in a goroutine of its own, unless gossip is down or has too many of those.
func (n *Network) sendLater(send func(*instance)) {
	i := n.running.Load()
	if i == nil {
		return
	}

	started := n.streams.TryGo(func() error {
		send(i)
		return nil
	})
	if !started {
		n.inbox.Count("unsent: too many streams")
	}
}

// Flush waits until all messages to single nodes are sent, at most for limit.
func (n *Network) Flush(limit time.Duration) {
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_ = n.streams.Wait() // no function returns an error
	}()
	select {
	case <-sent:
	case <-time.After(limit):
	}
}

// LastAck returns when a node last answered a probe over UDP; zero if never.
func (n *Network) LastAck(name string) time.Time { return n.acks.when(name) }

// LastConnection returns when a node last answered on a TCP connection of this one; zero if never.
func (n *Network) LastConnection(name string) time.Time { return n.acks.whenConnected(name) }

// Ping reports whether a node answers one probe over UDP at an address.
func (n *Network) Ping(name string, at netip.AddrPort) bool {
	i := n.running.Load()
	return i != nil && i.ping(name, at)
}

// retryEvery is how often a failed start is retried.
const retryEvery = 2 * time.Second

// Run keeps memberlist running until the context ends.
func (n *Network) Run(ctx context.Context) {
	keyChanges := make(chan struct{}, 1)
	var wg sync.WaitGroup
	defer func() {
		wg.Wait()
		_ = n.streams.Wait()
	}()
	if n.config.KeyFile != "" {
		wg.Go(func() { watchFile(ctx, n.config.KeyFile, keyChanges) })
	}
	for ctx.Err() == nil {
		i, status := n.open(n.currentBinding())
		n.inbox.Put(status)
		if status.Waiting == "" {
			i.run(ctx, keyChanges)
			continue
		}
		select {
		case <-ctx.Done():
		case <-n.bindingChanged:
		case <-keyChanges:
		case <-time.After(retryEvery):
		}
	}
}

// bindFailure says why memberlist did not start at an address.
func bindFailure(at netip.AddrPort, err error) Status {
	waiting := func(awaited, what, remedy string) Status {
		problem := record.Problem{Code: "gossip-not-started", Subject: "gossip", What: what, Remedy: remedy}.WithSeverity()
		return Status{Waiting: awaited, Problem: &problem}
	}

	switch text := err.Error(); {
	case strings.Contains(text, syscall.EADDRINUSE.Error()):
		port := fmt.Sprintf("the gossip port %d", at.Port())
		return waiting(port, "another program uses "+port,
			fmt.Sprintf("stop it (ss -lntup 'sport = :%d' names it), or set another spec.gossip.port in the Cluster", at.Port()))
	case strings.Contains(text, syscall.EADDRNOTAVAIL.Error()):
		address := "the underlay address " + at.Addr().String()
		return waiting(address, "no interface of this host has "+address,
			"correct spec.addresses of the Node, or --underlay; `ip address` lists the addresses")
	default:
		return waiting("gossip to start", "gossip does not start: "+text, "the daemon tries again every "+retryEvery.String())
	}
}
