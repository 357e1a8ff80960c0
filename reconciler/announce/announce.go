// Package announce announces the load-balancer addresses of this node to its
// neighbours, by gratuitous ARP (RFC 5227 section 3) and unsolicited neighbour
// advertisements (RFC 4861 section 7.2.6). Neighbours then replace the MAC
// address of the previous node in their caches.
//
// Package reconciler/services decides which node announces an address. The
// kernel answers ARP and neighbour solicitations with the proxy neighbours of
// reconciler/compile, even while the daemon is down. This package answers only the
// ARP probes that the kernel ignores. It sends announcements after a change: a new
// address, a link that has moved, or another node that failed or returned.
//
// Packets get lost, and another node may still answer for a moment, so
// an Announcer repeats each announcement after 1, 2 and 4 more seconds. While the
// kernel of an unresponsive node may still answer, the Announcer continues with
// intervals that double up to a minute.
//
// A [Detector] asks the neighbours whether one of them has an announced address, too.
package announce

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// AddressSet is the set of addresses that this node announces.
type AddressSet struct {
	Link      string // of the underlay
	Addresses []netip.Addr
	// Links has the link of each address. Addresses without an entry are announced on Link.
	Links map[netip.Addr]string
	// Trigger identifies the reason to announce. When it changes, all
	// addresses are announced again.
	Trigger string
	// Contested says that an unresponsive node may still answer for them.
	Contested bool
	// Cluster is the name of the cluster. The probes of its own nodes get no answer.
	Cluster string
}

// linkOf returns the link on which an address is announced.
func (s AddressSet) linkOf(a netip.Addr) string { return cmp.Or(s.Links[a], s.Link) }

// Options are the parameters of an Announcer.
type Options struct {
	// Send announces an address on a link once; nil is the function Send.
	Send func(link string, address netip.Addr) error
	Log  *slog.Logger
}

// Announcer announces addresses. It is safe for concurrent use.
type Announcer struct {
	send func(link string, address netip.Addr) error
	log  *slog.Logger
	wake chan struct{}

	mu        sync.Mutex
	addresses AddressSet
	repeated  []netip.Addr // by Repeat, since Run last looked
}

// New returns an Announcer without addresses. It starts nothing.
func New(o Options) *Announcer {
	if o.Send == nil {
		o.Send = Send
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return &Announcer{send: o.Send, log: o.Log, wake: make(chan struct{}, 1)}
}

// SetAddresses sets what this node announces.
func (a *Announcer) SetAddresses(set AddressSet) {
	a.mu.Lock()
	a.addresses = set
	a.mu.Unlock()
	wake.Signal(a.wake)
}

// Repeat announces the addresses on a link again, or those on all links for "".
func (a *Announcer) Repeat(link string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, address := range a.addresses.Addresses {
		if link == "" || a.addresses.linkOf(address) == link {
			a.repeated = append(a.repeated, address)
			wake.Signal(a.wake)
		}
	}
}

// announcedOn returns the link on which this node announces an address.
func (a *Announcer) announcedOn(address netip.Addr) (link string, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	return a.addresses.linkOf(address), slices.Contains(a.addresses.Addresses, address)
}

// isOwnProbe reports whether an ARP probe is from the Detector of a node in this cluster.
func (a *Announcer) isOwnProbe(packet []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	return bytes.Equal(packet[arpTargetMAC:arpTarget], clusterMark(a.addresses.Cluster))
}

// Run sends announcements until ctx ends.
func (a *Announcer) Run(ctx context.Context) error {
	s := schedule{}
	for {
		a.mu.Lock()
		addresses, repeated := a.addresses, a.repeated
		a.repeated = nil
		a.mu.Unlock()
		s.update(addresses, time.Now())
		s.restart(repeated, time.Now())
		for _, address := range s.due(time.Now()) {
			a.announce(&s, addresses.linkOf(address), address)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
		case <-time.After(s.pause(time.Now())):
		}
	}
}

// announce announces an address. It logs the first of several failures.
func (a *Announcer) announce(s *schedule, link string, address netip.Addr) {
	e := s.entries[address]
	err := a.send(link, address)
	switch {
	case err != nil && !e.failed:
		a.log.Warn("cannot announce a load-balancer address", "address", address, "error", err)
	case err == nil && e.sent == 0 && !e.announcedBefore:
		a.log.Info("announcing a load-balancer address", "address", address, "link", link)
	}
	s.recordAttempt(e, err == nil, time.Now())
}

// Intervals of announcements.
const (
	minPause = time.Second
	maxPause = time.Minute
	// announcements is how often an address is announced after each trigger,
	// unless Contested is set.
	announcements = 4
	// idle is how long Run sleeps if nothing is scheduled.
	idle = time.Hour
)

// schedule decides when to announce each address. It is pure.
type schedule struct {
	addresses AddressSet
	entries   map[netip.Addr]*entry
}

type entry struct {
	sent            int // number of announcements since the last trigger
	next            time.Time
	failed          bool
	announcedBefore bool // was announced on an earlier trigger
}

// update replaces the addresses to announce.
func (s *schedule) update(set AddressSet, now time.Time) {
	again := set.Trigger != s.addresses.Trigger
	entries := make(map[netip.Addr]*entry, len(set.Addresses))
	for _, a := range set.Addresses {
		e := s.entries[a]
		if e == nil || again || set.linkOf(a) != s.addresses.linkOf(a) {
			e = &entry{next: now, announcedBefore: e != nil && (e.announcedBefore || e.sent > 0)}
		}
		entries[a] = e
	}
	if set.Contested && !s.addresses.Contested {
		for _, e := range entries {
			if e.next.IsZero() {
				e.next = now
			}
		}
	}
	s.addresses, s.entries = set, entries
}

// restart schedules addresses as if they were new.
func (s *schedule) restart(addresses []netip.Addr, now time.Time) {
	for _, a := range addresses {
		if e := s.entries[a]; e != nil {
			*e = entry{next: now, failed: e.failed, announcedBefore: e.announcedBefore || e.sent > 0}
		}
	}
}

// due returns the addresses to announce now, sorted.
func (s *schedule) due(now time.Time) []netip.Addr {
	var out []netip.Addr
	for _, a := range slices.SortedFunc(maps.Keys(s.entries), netip.Addr.Compare) {
		if e := s.entries[a]; !e.next.IsZero() && !now.Before(e.next) {
			out = append(out, a)
		}
	}
	return out
}

// recordAttempt records whether an announcement was sent, and schedules the next.
// One that failed, as while the link is down, is tried again every minPause.
func (s *schedule) recordAttempt(e *entry, sent bool, now time.Time) {
	e.failed = !sent
	if !sent {
		e.next = now.Add(minPause)
		return
	}
	pause := min(minPause<<min(e.sent, 10), maxPause)
	e.sent++
	e.next = now.Add(pause)
	if e.sent >= announcements && !s.addresses.Contested {
		e.next = time.Time{}
	}
}

// pause returns the time until the next announcement.
func (s *schedule) pause(now time.Time) time.Duration {
	out := idle
	for _, e := range s.entries {
		if !e.next.IsZero() {
			out = min(out, max(0, e.next.Sub(now)))
		}
	}
	return out
}
