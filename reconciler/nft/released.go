package nft

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// DeleteConnections deletes the conntrack entries of connections from or to some addresses, also of those
// that were translated to them. It runs concurrently with commits.
func (t *Target) DeleteConnections(ctx context.Context, addresses map[netip.Addr]bool) error {
	return withConn(t.netns, unix.NETLINK_NETFILTER, func(reader *netlink.Conn) error {
		return withConn(t.netns, unix.NETLINK_NETFILTER, func(writer *netlink.Conn) error {
			for m, err := range request(reader, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
				if c, ok := parseConnection(m); ok && (addresses[c.from] || addresses[c.endpoint.Addr()]) {
					err = deleteConnection(writer, c)
				}
				if err = errors.Join(err, ctx.Err()); err != nil {
					return fmt.Errorf("conntrack: %w", err)
				}
			}
			return nil
		})
	})
}
