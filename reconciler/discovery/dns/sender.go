package dns

import (
	"cmp"
	"net/netip"
	"sync"
	"time"
)

// Identifier knows clients that start to send queries before they can be in the [Settings]: containers.
type Identifier interface {
	// Identify returns the namespace of the container with an address, which may then send queries, or "".
	// If the address may be that of a container that is not known yet, it returns a channel that is closed
	// when more is known. allowed says whether the settings allow the address. Identify must not block.
	Identify(client netip.Addr, allowed bool) (namespace string, pending <-chan struct{})
}

// localNamer is an Identifier whose containers also get names from their engine.
type localNamer interface {
	// IsLocalName reports whether a client means another container by a short name, even if that does not run.
	IsLocalName(client netip.Addr, name string) bool
}

const (
	// maxWait is how long a query waits for its sender to be known. Docker's DNS waits 4 seconds for a reply.
	maxWait = 3 * time.Second
	// waitPause is how long the queries of a client that stayed unknown do not wait again, if no container changes.
	waitPause = 30 * time.Second
	// maxWaiting limits the waiting queries of allowed clients, and apart from them those of others.
	maxWaiting = 512
)

// sender is the client that sent a query.
type sender struct {
	allowed   bool
	namespace string // in which its short names are looked up first, or ""
	unknown   bool   // it may be a container whose namespace is not known
}

// senders delays the queries of unknown clients.
type senders struct {
	identifier Identifier

	mu      sync.Mutex
	waiting map[bool]int // by whether the client is allowed
	expired map[netip.Addr]expiry
}

// expiry is the end of a wait without result.
type expiry struct {
	at      time.Time
	pending <-chan struct{}
}

// SetIdentifier makes the server delay the first queries of a container until the identifier knows it.
// Programs such as nginx resolve a name once, at their start. It must be called before Run.
func (s *Server) SetIdentifier(i Identifier) {
	s.senders = senders{identifier: i, waiting: map[bool]int{}, expired: map[netip.Addr]expiry{}}
}

// identify returns what is known about a client now.
func (s *Server) identify(client, server netip.Addr) (sender, <-chan struct{}) {
	settings := s.settings.Load()
	from := sender{allowed: settings.isAllowed(client, server), namespace: settings.Namespaces[client]}
	if s.senders.identifier == nil || client == server {
		return from, nil
	}

	namespace, pending := s.senders.identifier.Identify(client, from.allowed)
	from.allowed = from.allowed || namespace != ""
	from.namespace = cmp.Or(namespace, from.namespace)
	from.unknown = pending != nil
	return from, pending
}

func (s *senders) isLocalName(client netip.Addr, name string) bool {
	namer, ok := s.identifier.(localNamer)
	return ok && namer.IsLocalName(client, name)
}

// awaitSender waits until a client is known, but not longer than maxWait.
func (s *Server) awaitSender(r request) sender {
	client, server := r.client, r.server
	from, pending := s.identify(client, server)
	if pending == nil || !s.senders.beginWait(client, from, pending) {
		return from
	}
	defer s.senders.release(from)
	r.beforeWaiting()

	timeout := time.After(maxWait)
	for pending != nil {
		select {
		case <-pending:
			from, pending = s.identify(client, server)
		case <-timeout:
			s.senders.expire(client, pending)
			return from
		case <-s.ctx.Done():
			return from
		}
	}
	return from
}

// beginWait reports whether a query may wait. The caller then calls release.
func (s *senders) beginWait(client netip.Addr, from sender, pending <-chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	last := s.expired[client]
	if s.waiting[from.allowed] >= maxWaiting || last.pending == pending && time.Since(last.at) < waitPause {
		return false
	}
	s.waiting[from.allowed]++
	return true
}

func (s *senders) release(from sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[from.allowed]--
}

func (s *senders) expire(client netip.Addr, pending <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.expired) >= maxWaiting {
		clear(s.expired)
	}
	s.expired[client] = expiry{time.Now(), pending}
}
