package nft

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// LimitDuration is how long a limited client opens no connections.
const LimitDuration = time.Minute

// LimitClients frees entries of a conntrack table in which count of size entries are
// in use. Of the clients that may be limited, those with more than a fair share open
// no connections for LimitDuration, and lose those above the share. LimitClients
// returns how many they had.
//
// An nftables rule with ct count would need no daemon. But it checks the open
// connections of a client when that opens another one: with 20,000 of them this takes
// 0.8 ms instead of 0.06 ms (Linux 6.18).
func (t *Target) LimitClients(ctx context.Context, count, size int, mayLimit func(netip.Addr) bool) (map[netip.Addr]int, error) {
	clients := map[netip.Addr]int{}
	err := t.eachConnection(ctx, func(c connection) error {
		if mayLimit(c.from) {
			clients[c.from]++
		}
		return nil
	})
	share := fairShare(clients, count, size)
	maps.DeleteFunc(clients, func(_ netip.Addr, n int) bool { return n <= share })
	if err != nil || len(clients) == 0 {
		return nil, err
	}
	limited := maps.Clone(clients)
	if err := t.addLimited(clients); err != nil {
		return nil, err
	}
	return limited, withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		return t.eachConnection(ctx, func(c connection) error {
			if clients[c.from] <= share {
				return nil
			}
			clients[c.from]--
			return deleteConnection(conn, c)
		})
	})
}

// fairShare returns how many connections each client may keep so that a quarter of
// the table is free. If not even a 64th of the table for each achieves that, the
// clients are not the cause, and may keep all.
func fairShare(clients map[netip.Addr]int, count, size int) int {
	step := max(size/64, 1)
	for share := size - step; share >= step; share -= step {
		left := count
		for _, n := range clients {
			left -= max(n-share, 0)
		}
		if left <= size*3/4 {
			return share
		}
	}
	return size
}

// eachConnection calls f for each conntrack entry until it returns an error.
func (t *Target) eachConnection(ctx context.Context, f func(connection) error) error {
	return withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		for m, err := range request(conn, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
			if err = errors.Join(err, ctx.Err()); err == nil {
				c, _ := parseConnection(m)
				err = f(c)
			}
			if err != nil {
				return fmt.Errorf("conntrack: %w", err)
			}
		}
		return nil
	})
}

// addLimited adds clients to the set limited-clients.
func (t *Target) addLimited(clients map[netip.Addr]int) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.connect()
	for a := range clients {
		set := &nftables.Set{Table: ruleset.KernelTable(schema.FamilyOf(a)), Name: string(object.SetLimitedClients), HasTimeout: true}
		if err == nil {
			err = t.conn.SetAddElements(set, []nftables.SetElement{{Key: a.AsSlice(), Timeout: LimitDuration}})
		}
	}
	if err == nil {
		err = t.conn.Flush()
	}
	if err != nil {
		return fmt.Errorf("set %s: %w", object.SetLimitedClients, errors.Join(err, t.reconnect()))
	}
	return nil
}

// LimitedClients returns the clients that are limited now. It does not wait for
// commits.
func (t *Target) LimitedClients() (out []netip.Addr, err error) {
	err = withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		for _, f := range schema.Families() {
			r := &reader{conn: conn, family: f}
			list, err := r.readSet(ruleset.Layouts(f)[object.SetLimitedClients])
			if err != nil {
				return err
			}
			for _, raw := range list {
				if a, ok := netip.AddrFromSlice(raw.key); ok {
					out = append(out, a)
				}
			}
		}
		return nil
	})
	return out, err
}
