package mesh

import (
	"encoding/binary"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/ipv4"
)

// evictAhead is how long before a period the mappings of the last one are evicted. All peers' must be gone before the first handshake.
const evictAhead = 2 * time.Second

// evictions returns the endpoints for evict, once before each period that follows a failed attempt.
func (p *punch) evictions(now time.Time) []netip.AddrPort {
	period := now.Add(evictAhead).Truncate(punchPeriod)
	if p.attempts == 0 || !now.Before(period) || period.Equal(p.evicted) {
		return nil
	}

	p.evicted = period
	return p.candidates()
}

// evict makes the first router drop its expired mapping from a port of this host to an endpoint.
//
// Linux gives a new flow the public port of the host's newest mapping, even of one that has expired and waits for the
// garbage collector. So a wrong port would pass from the attempts at one peer to those at another. An empty datagram
// with a TTL of 1 makes the router look the mapping up, which removes it, and is dropped before it leaves a new one.
func evict(port uint16, to netip.AddrPort) error {
	if !to.Addr().Is4() {
		return nil
	}

	conn, err := net.DialIP("ip4:udp", nil, &net.IPAddr{IP: to.Addr().AsSlice()}) // WireGuard has the port
	if err != nil {
		return err
	}
	defer conn.Close()

	if err := ipv4.NewConn(conn).SetTTL(1); err != nil {
		return err
	}

	const length, noChecksum = 8, 0
	return binary.Write(conn, binary.BigEndian, []uint16{port, to.Port(), length, noChecksum})
}
