package monitor

import (
	"net/netip"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
)

const (
	bgpPort = 179
	// bgpInterval is the time between two reads of the host's sockets.
	bgpInterval = 2 * time.Second
	// bgpMisses is how many reads in a row must lack a session. One can skip a socket while others come and go.
	bgpMisses = 2
)

var birdProtocol = regexp.MustCompile(`(?m)^\s*protocol\s+bgp\s`)

// bgpSessions notices when the host's routing daemon has no connection to a router, and so announces nothing.
type bgpSessions struct {
	checked time.Time
	// isExpected says that the host is known to use BGP. A pool may also be routed by other means.
	isExpected bool
	ipv4, ipv6 bgpFamily

	mu   sync.Mutex
	lost []netip.Prefix
}

// bgpFamily is the state of the sessions that carry the routes of one address family.
type bgpFamily struct {
	// hadOwn says that there has been a session between addresses of this family. Otherwise any session may carry its routes.
	hadOwn bool
	misses int
}

func (b *bgpSessions) familyOf(a netip.Addr) *bgpFamily {
	if a.Is4() {
		return &b.ipv4
	}
	return &b.ipv6
}

// unserved returns the routed load-balancer addresses for which the host has no session.
func (b *bgpSessions) unserved(snap round.Snapshot) (lost []netip.Prefix) {
	for _, a := range snap.Result.Outside.LoadBalancerAddresses {
		if !isRouted(snap, a.Address) {
			continue
		}

		if time.Since(b.checked) >= bgpInterval {
			b.check()
		}
		if b.familyOf(a.Address).misses >= bgpMisses {
			lost = append(lost, netip.PrefixFrom(a.Address, a.Address.BitLen()))
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.lost = lost
	return lost
}

func (b *bgpSessions) check() {
	table, err := sockets.Read(schema.TCP)
	b.checked = time.Now()
	if err != nil {
		return
	}

	connected := map[*bgpFamily]bool{}
	for _, s := range table {
		switch {
		case s.Local.Port() != bgpPort && s.Remote.Port() != bgpPort:
		case s.State == sockets.Listen:
			b.isExpected = true
		case s.State == sockets.Established:
			connected[b.familyOf(s.Remote.Addr())] = true
		}
	}
	b.isExpected = b.isExpected || len(connected) > 0 || birdUsesBGP()

	for _, f := range []*bgpFamily{&b.ipv4, &b.ipv6} {
		f.hadOwn = f.hadOwn || connected[f]
		f.misses++
		if !b.isExpected || connected[f] || (!f.hadOwn && len(connected) > 0) {
			f.misses = 0
		}
	}
}

// birdUsesBGP reads BIRD's configuration, which also tells of a BIRD that has failed to start.
func birdUsesBGP() bool {
	return slices.ContainsFunc([]string{"/etc/bird/bird.conf", "/etc/bird.conf"}, func(path string) bool {
		text, _ := os.ReadFile(path) // most hosts have neither
		return birdProtocol.Match(text)
	})
}

func isRouted(snap round.Snapshot, a netip.Addr) bool {
	ranges := snap.Inputs.Revision.Config.Cluster.LoadBalancerRoutedCIDRs
	return slices.ContainsFunc(ranges, func(r schema.AddrRange) bool { return r.Contains(a) })
}

// Problems reports a missing BGP session. That is critical if no other node takes the addresses over.
func (u *Unserved) Problems(snap round.Snapshot) []record.Problem {
	u.bgp.mu.Lock()
	lost := u.bgp.lost
	u.bgp.mu.Unlock()

	if len(lost) == 0 {
		return nil
	}

	return []record.Problem{{
		Code: "bgp-session-down", Subject: "host",
		Critical: slices.ContainsFunc(lost, func(p netip.Prefix) bool { return slices.Contains(snap.Result.Announced, p.Addr()) }),
		What:     "the host has no BGP session for routed load-balancer addresses such as " + lost[0].Addr().String(),
		Remedy:   "check `birdc show protocols` and the router; to do without the session, take it out of bird.conf, and restart poplin",
	}}
}
