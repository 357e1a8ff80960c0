package monitor

import (
	"net/netip"
	"os"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sockets"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	bgpPort = 179
	// bgpInterval is the time between two reads of the host's sockets.
	bgpInterval = 3 * time.Second
)

var birdProtocol = regexp.MustCompile(`(?m)^\s*protocol\s+bgp\s`)

// bgpSessions notices when the host's routing daemon has no connection to a router, and so announces nothing.
type bgpSessions struct {
	checked time.Time
	// isExpected says that the host is known to use BGP. A pool may also be routed by other means.
	isExpected bool
	isDown     atomic.Bool
}

// unserved returns the routed load-balancer addresses while the host has no session.
func (b *bgpSessions) unserved(snap rounds.Snapshot) []netip.Prefix {
	var routed []netip.Prefix
	for _, a := range snap.Result.Outside.LoadBalancerAddresses {
		if isRouted(snap, a.Address) {
			routed = append(routed, netip.PrefixFrom(a.Address, a.Address.BitLen()))
		}
	}

	if len(routed) == 0 {
		b.isDown.Store(false)
	} else if time.Since(b.checked) >= bgpInterval {
		b.check()
	}

	if !b.isDown.Load() {
		return nil
	}
	return routed
}

func (b *bgpSessions) check() {
	b.checked = time.Now()
	table, err := sockets.ReadTCP()
	if err != nil {
		return
	}

	table = slices.DeleteFunc(table, func(s sockets.TCP) bool { return s.Local.Port() != bgpPort && s.Remote.Port() != bgpPort })
	has := func(state sockets.State) bool {
		return slices.ContainsFunc(table, func(s sockets.TCP) bool { return s.State == state })
	}

	b.isExpected = b.isExpected || has(sockets.Listen) || has(sockets.Established) || birdUsesBGP()
	b.isDown.Store(b.isExpected && !has(sockets.Established))
}

// birdUsesBGP reads BIRD's configuration, which also tells of a BIRD that has failed to start.
func birdUsesBGP() bool {
	return slices.ContainsFunc([]string{"/etc/bird/bird.conf", "/etc/bird.conf"}, func(path string) bool {
		text, _ := os.ReadFile(path) // most hosts have neither
		return birdProtocol.Match(text)
	})
}

func isRouted(snap rounds.Snapshot, a netip.Addr) bool {
	ranges := snap.Inputs.Revision.Config.Cluster.LoadBalancerRoutedCIDRs
	return slices.ContainsFunc(ranges, func(r schema.AddrRange) bool { return r.Contains(a) })
}

// Problems reports a missing BGP session. That is critical if no other node takes the addresses over.
func (u *Unserved) Problems(snap rounds.Snapshot) []record.Problem {
	if !u.bgp.isDown.Load() {
		return nil
	}

	return []record.Problem{record.Problem{
		Code: "bgp-session-down", Subject: "host",
		Critical: slices.ContainsFunc(snap.Result.Announced, func(a netip.Addr) bool { return isRouted(snap, a) }),
		What:     "this node cannot serve routed load-balancer addresses: the host has no BGP session",
		Remedy:   "check the routing daemon (`birdc show protocols`) and the router; if you have removed BGP, restart poplin",
	}.WithSeverity()}
}
