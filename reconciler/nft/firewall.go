package nft

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// FirewallTable is the table of the host's firewall, in the family inet. A Target does not manage it, because it must
// work without a round: at boot, and while rounds fail.
const FirewallTable = "poplin-firewall"

// WatchFirewall makes Run call changed for each change of FirewallTable, with the netlink port of the program that has
// made it. Events can be lost. changed must not block.
func (t *Target) WatchFirewall(changed func(port uint32)) {
	t.monitor.mu.Lock()
	defer t.monitor.mu.Unlock()

	t.monitor.firewallChanged = changed
}

// Connection is an entry of conntrack.
type Connection struct {
	Protocol schema.Protocol
	// From and To are those of its first packet before any translation. Endpoint is the destination after it.
	From, To, Endpoint netip.AddrPort
	// Started is zero if the kernel has not recorded it.
	Started time.Time
	// IsOpen is false during a handshake, and while a connection closes.
	IsOpen bool
}

// VisitConnections calls visit for each connection with ports that has not ended, in the current network namespace.
// It leaves out those that are related to another, such as the data of FTP.
func VisitConnections(ctx context.Context, visit func(Connection)) error {
	return withConn(0, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		for m, err := range request(conn, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
			if err = errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("conntrack: %w", err)
			}

			status, _ := find(m, ctaStatus)
			if c, ok := parseConnection(m); ok && !c.closed && status.uint32()&statusExpected == 0 {
				visit(Connection{c.protocol, netip.AddrPortFrom(c.from, c.fromPort), c.to, c.endpoint, startOf(m), isOpen(c, m)})
			}
		}
		return nil
	})
}
