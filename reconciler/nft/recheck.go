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

// RecheckConnections deletes the conntrack entries of the connections that have begun since a time, and that the tables
// would have treated otherwise. Their next packets then pass the rules like first ones. An entry without a timestamp
// counts as older than any time but zero. route is as for ruleset.Table.Trace. It runs concurrently with commits.
func (t *Target) RecheckConnections(ctx context.Context, since time.Time, route func(netip.Addr) ruleset.Hop) (deleted int, err error) {
	t.mu.Lock()
	r := &recheck{state: t.seen, since: since, route: route, tables: map[schema.Family]*ruleset.Table{}}
	t.mu.Unlock()

	err = withConn(t.netns, unix.NETLINK_NETFILTER, func(reader *netlink.Conn) error {
		return withConn(t.netns, unix.NETLINK_NETFILTER, func(writer *netlink.Conn) error {
			for m, err := range request(reader, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
				if c, _ := parseConnection(m); err == nil && r.hasEscaped(c, m) {
					err = deleteConnection(writer, c)
					deleted++
				}
				if err = errors.Join(err, ctx.Err()); err != nil {
					return fmt.Errorf("conntrack: %w", err)
				}
			}
			return nil
		})
	})
	return deleted, err
}

// recheck compares connections with the rules.
type recheck struct {
	state reconciler.State
	since time.Time
	route func(netip.Addr) ruleset.Hop

	tables map[schema.Family]*ruleset.Table // indexed on demand
}

// hasEscaped reports whether the rules would have dropped a connection, or translated it where the kernel has not.
func (r *recheck) hasEscaped(c connection, entry []byte) bool {
	attribute, _ := find(entry, ctaStatus)
	status := attribute.uint32()
	if !c.from.IsValid() || c.closed || status&statusExpected != 0 || startOf(entry).Before(r.since) {
		return false
	}

	table := r.table(schema.FamilyOf(c.from))
	if table.Missing != "" {
		return false
	}

	first := ruleset.Packet{Protocol: c.protocol, Source: c.from, Destination: c.to, Sent: r.route(c.from).Local}
	path, err := table.Retrace(first, c.endpoint, r.route)
	isMasqueraded := status&statusSrcNAT != 0

	switch {
	case err != nil: // a protocol without ports; the kernel decides again, and only a translation would be lost
		return !c.translated && !isMasqueraded
	case path.Outcome == ruleset.Dropped, path.Outcome == ruleset.Refused:
		return true
	}

	// A connection that is answered without masquerading would only break by it.
	return (path.Translated && !c.translated) || (path.Masqueraded && !isMasqueraded && !c.replied)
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
