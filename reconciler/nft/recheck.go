package nft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// A denied connection stays pinned for so long that its ends give up. One of TCP may be idle for hours.
const (
	pinDuration    = 5 * time.Minute
	pinDurationTCP = 24 * time.Hour
)

// RecheckConnections deletes or pins the conntrack entries of the connections that have begun since a time, and that the tables
// would have treated otherwise. Their next packets then pass the rules like first ones. An entry without a timestamp
// counts as older than any time but zero. route is as for ruleset.Table.Trace. It runs concurrently with commits.
func (t *Target) RecheckConnections(ctx context.Context, since time.Time, route func(netip.Addr) ruleset.Hop) (repaired int, err error) {
	t.mu.Lock()
	r := &recheck{state: t.seen, since: since, route: route, tables: map[schema.Family]*ruleset.Table{}}
	t.mu.Unlock()

	err = withConn(t.netns, unix.NETLINK_NETFILTER, func(reader *netlink.Conn) error {
		return withConn(t.netns, unix.NETLINK_NETFILTER, func(writer *netlink.Conn) error {
			for m, err := range request(reader, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
				c, _ := parseConnection(m)
				if repair := r.repairOf(c, m); err == nil && repair != nil {
					err = repair(writer, c)
					repaired++
				}
				if err = errors.Join(err, ctx.Err()); err != nil {
					return fmt.Errorf("conntrack: %w", err)
				}
			}
			return nil
		})
	})
	return repaired, err
}

// recheck compares connections with the rules.
type recheck struct {
	state reconciler.State
	since time.Time
	route func(netip.Addr) ruleset.Hop

	tables map[schema.Family]*ruleset.Table // indexed on demand
}

// repairOf returns the repair for a connection that the rules would have dropped, or translated where the kernel has not.
// It returns nil for all others.
func (r *recheck) repairOf(c connection, entry []byte) func(*netlink.Conn, connection) error {
	attribute, _ := find(entry, ctaStatus)
	status := attribute.uint32()
	if !c.from.IsValid() || c.closed || status&(statusExpected|ruleset.StatusPinned) != 0 || startOf(entry).Before(r.since) {
		return nil
	}

	// Multicast is never masqueraded, and its entry sees no reply. So each of its packets passes the rules like a first one.
	if c.to.Addr().IsMulticast() {
		return nil
	}

	table := r.table(schema.FamilyOf(c.from))
	if table.Missing != "" {
		return nil
	}

	first := ruleset.Packet{Protocol: c.protocol, Source: c.from, Destination: c.to, Sent: r.route(c.from).Local}
	path, err := table.Retrace(first, c.endpoint, r.route)
	isMasqueraded := status&statusSrcNAT != 0

	switch {
	case err != nil: // a protocol without ports; the kernel decides again, and only a translation would be lost
		if !c.translated && !isMasqueraded {
			return deleteConnection
		}
	case path.Translated && !c.translated:
		return deleteConnection
	case path.NeedsPin(c.protocol, c.fromPort):
		return func(conn *netlink.Conn, c connection) error { return pinConnection(conn, c, status) }
	case path.Outcome == ruleset.Dropped, path.Outcome == ruleset.Refused:
		return deleteConnection
	case path.Masqueraded && !isMasqueraded && !c.replied: // one that is answered without masquerading would only break by it
		return deleteConnection
	}
	return nil
}

// pinConnection adds ruleset.StatusPinned to the status of a connection. A missing one is no error.
func pinConnection(conn *netlink.Conn, c connection, status uint32) error {
	const answered = statusSeenReply | statusAssured

	duration := pinDuration
	if c.protocol == schema.TCP {
		duration = pinDurationTCP
	}

	err := alterConnection(conn, conntrackChange, c,
		netlink.Attribute{Type: ctaTimeout, Data: binary.BigEndian.AppendUint32(nil, uint32(duration.Seconds()))},
		netlink.Attribute{Type: ctaStatus, Data: binary.BigEndian.AppendUint32(nil, status|ruleset.StatusPinned)})

	if errors.Is(err, unix.EBUSY) && status&answered != answered { // a packet has just set one of these, and they cannot be cleared
		return pinConnection(conn, c, status|answered)
	}
	return err
}

func (r *recheck) table(f schema.Family) *ruleset.Table {
	if r.tables[f] == nil {
		r.tables[f] = ruleset.New(r.state, f)
	}
	return r.tables[f]
}

// startOf returns when the connection of an entry began, or zero if the kernel has not recorded that.
func startOf(entry []byte) time.Time {
	times, _ := find(entry, ctaTimestamp)
	start, _ := find(times.data, ctaTimeStart)
	if len(start.data) != 8 {
		return time.Time{}
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(start.data)))
}
