package nft

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// Flow stands for the connections from one address to one port, as NetworkPolicy sees them: after
// destination NAT and before masquerading.
type Flow struct {
	Source      netip.Addr
	Destination netip.AddrPort
	Protocol    schema.Protocol
	// FromHost and ToHost say that an address belongs to this host.
	FromHost, ToHost bool
}

// VisitOpen calls visit for each open connection of TCP and SCTP, and for each flow of UDP that the kernel
// still tracks. It stops with an error at the deadline of ctx. It runs concurrently with commits.
func (t *Target) VisitOpen(ctx context.Context, visit func(Flow)) error {
	isLocal, err := localAddresses(t.netns)
	if err != nil {
		return err
	}

	return withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		deadline, _ := ctx.Deadline()
		if err := conn.SetReadDeadline(deadline); err != nil { // without it, leaving the loop would read the rest of the table
			return fmt.Errorf("conntrack: %w", err)
		}

		for m, err := range request(conn, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
			if err = errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("conntrack: %w", err)
			}

			if c, ok := parseConnection(m); ok && isOpen(c, m) {
				visit(Flow{c.from, c.endpoint, c.protocol, isLocal(c.from), isLocal(c.endpoint.Addr())})
			}
		}
		return nil
	})
}

// More constants of ctnetlink. TCP and SCTP have their state in the same attribute.
const (
	ctaInfoSCTP = 3

	tcpEstablished  = 3
	sctpEstablished = 4

	statusExpected = 1 << 0
)

// isOpen reports whether an entry is that of a connection in use. It leaves out those that are related
// to another, such as the data of FTP, because policies never check them.
func isOpen(c connection, entry []byte) bool {
	if status, _ := find(entry, ctaStatus); status.uint32()&statusExpected != 0 {
		return false
	}

	info, hasState := find(entry, ctaProtoInfo) // a connection in a flowtable has none
	tcp, _ := find(info.data, ctaInfoTCP)
	sctp, _ := find(info.data, ctaInfoSCTP)
	is := func(protocol []byte, want byte) bool {
		state, _ := find(protocol, ctaTCPState)
		return len(state.data) == 1 && state.data[0] == want
	}

	switch c.protocol {
	case schema.TCP, schema.SCTP:
		return c.replied && (!hasState || is(tcp.data, tcpEstablished) || is(sctp.data, sctpEstablished))
	case schema.UDP:
		return true // logs and metrics get no reply
	}
	return false
}
