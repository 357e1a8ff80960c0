package dns

import (
	"time"
	"weak"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

// Limits of the packed replies of a socket.
const (
	maxPackedReplies = 4096
	maxPackedSize    = 512 // bytes of a query and its reply
)

// idSize is the size in bytes of the ID at the start of a message.
const idSize = 2

// packedReplies has recent replies in wire format, so that a repeated query needs no parsing, lookup and packing. Without it,
// the server answers a third fewer queries a second; see `poplin-bench dns`.
type packedReplies map[packedKey]*packedReply

type packedKey struct {
	query     string // without the ID
	namespace string // of the sender
}

type packedReply struct {
	basis
	message string // without the ID
}

// basis is what a reply depends on besides its query, and how it was counted. Each step of a query notes its part.
type basis struct {
	// isRepeatable says that the same query gets the same reply while the other fields hold.
	isRepeatable bool

	table     weak.Pointer[discovery.Table]
	namespace string
	shortName string // that was looked up in the namespace, or ""

	question question // of cached
	cached   weak.Pointer[entry]
	until    time.Time // when the TTLs of cached change; zero if the cache was not used

	isFromZone bool
	outcome    discovery.Outcome
}

// add keeps a reply if it may be repeated. At the limit, it drops a random one.
func (p packedReplies) add(query, reply []byte, b *basis) {
	if !b.isRepeatable || len(query)+len(reply) > maxPackedSize {
		return
	}

	for key := range p {
		if len(p) < maxPackedReplies {
			break
		}
		delete(p, key)
	}
	p[packedKey{string(query[idSize:]), b.namespace}] = &packedReply{*b, string(reply[idSize:])}
}

// repeat overwrites a query with its packed reply, and returns that. It returns nil if the query must take the usual path,
// which also refuses, holds and limits clients.
func (u *udpServer) repeat(query []byte, r request) []byte {
	if len(query) < headerSize {
		return nil
	}

	from, _ := u.identify(r.client, r.server)
	if !from.allowed || from.unknown {
		return nil
	}

	p := u.packed[packedKey{string(query[idSize:]), from.namespace}]
	if p == nil || !u.isCurrent(&p.basis, r) || !u.withinRate(r.client, u.settings.Load().Rate) {
		return nil
	}

	u.count(func(c *discovery.Stats) {
		c.Queries[p.outcome.Type]++
		c.Replies[p.outcome]++
		if p.isFromZone {
			c.Zone++
		}
		if !p.until.IsZero() {
			c.Cached++
		}
	})
	return append(query[:idSize], p.message...)
}

// isCurrent reports whether nothing has changed that a reply depends on.
func (s *Server) isCurrent(b *basis, r request) bool {
	switch table := s.zone.Table(); {
	case table == nil || table != b.table.Value():
		return false
	case b.shortName != "" && s.senders.isLocalName(r.client, b.shortName):
		return false
	case b.until.IsZero():
		return true
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	cached := s.cache.entries[b.question]
	return cached != nil && cached == b.cached.Value() && time.Now().Before(b.until)
}

// noteCached records that a reply has an answer from the cache, with the TTLs that remain now.
func (b *basis) noteCached(q question, e *entry, now time.Time) {
	nextAge := now.Sub(e.stored).Truncate(time.Second) + time.Second

	b.question = q
	b.cached = weak.Make(e)
	b.until = e.stored.Add(min(nextAge, e.expires.Sub(e.stored)))
}
