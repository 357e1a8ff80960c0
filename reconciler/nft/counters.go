package nft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Count is the value of an element's counter. Segments that GRO has merged
// count as one packet. Bytes include IP headers.
type Count struct{ Packets, Bytes uint64 }

// parseCounter parses the counter of an element.
func parseCounter(b []byte) (c Count) {
	data, _ := find(b, unix.NFTA_EXPR_DATA)
	for a := range attributes(data.data) {
		if len(a.data) < 8 {
			continue
		}
		switch a.kind {
		case unix.NFTA_COUNTER_PACKETS:
			c.Packets = binary.BigEndian.Uint64(a.data)
		case unix.NFTA_COUNTER_BYTES:
			c.Bytes = binary.BigEndian.Uint64(a.data)
		}
	}
	return c
}

// Counters returns the counters of the given sets, or of all sets of the skeleton with
// counters. It runs concurrently with commits. Elements may be missing while
// frontends are added or removed.
func (t *Target) Counters(ctx context.Context, sets ...object.SetName) (map[object.Element]Count, error) {
	out := map[object.Element]Count{}
	err := withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		for _, f := range ruleset.Families() {
			r := &reader{conn: conn, family: f}
			layouts := ruleset.AllLayouts(f)
			for _, set := range sets {
				if l, ok := ruleset.ChainLayout(f, set); ok {
					layouts = append(layouts, l)
				}
			}

			for _, l := range layouts {
				if !l.Counts || l.Dynamic || len(sets) > 0 && !slices.Contains(sets, l.Name) {
					continue
				}
				list, err := r.readSet(l)
				if err := errors.Join(ctx.Err(), err); err != nil {
					return err
				}
				for _, raw := range list {
					// Observe reports elements that are damaged.
					if e, err := l.Decode(f, raw.key, raw.keyEnd, raw.value); err == nil && raw.err == nil {
						out[e] = raw.count
					}
				}
			}
		}
		return nil
	})
	return out, err
}

// CountersOf returns the counters of elements of the tables ip and ip6, if they exist. For
// a part of a large set it is faster than Counters, which lists all elements.
func (t *Target) CountersOf(elements []object.Element) (map[object.Element]Count, error) {
	out := make(map[object.Element]Count, len(elements))
	layouts := ruleset.Layouts(schema.IPv4) // those of IPv6 are the same
	return out, withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		for i, e := range elements {
			list := netlink.Attribute{Type: unix.NFTA_DATA_VALUE, Data: layouts[e.Set].Encode(elements[i:i+1], false)[0].Key}
			for _, kind := range []uint16{unix.NFTA_SET_ELEM_KEY, unix.NFTA_LIST_ELEM, unix.NFTA_SET_ELEM_LIST_ELEMENTS} {
				nested, _ := netlink.MarshalAttributes([]netlink.Attribute{list}) // fails above 64 KiB only
				list = netlink.Attribute{Type: kind | unix.NLA_F_NESTED, Data: nested}
			}
			for m, err := range request(conn, nftablesType(unix.NFT_MSG_GETSETELEM), 0, byte(ruleset.KernelFamily(e.Family)), list,
				stringAttribute(unix.NFTA_SET_ELEM_LIST_TABLE, object.TableName), stringAttribute(unix.NFTA_SET_ELEM_LIST_SET, string(e.Set))) {
				if err != nil && !errors.Is(err, unix.ENOENT) {
					return fmt.Errorf("%s: %w", e, err)
				}
				found, _ := find(m, unix.NFTA_SET_ELEM_LIST_ELEMENTS)
				for a := range attributes(found.data) {
					out[e] = parseElement(a.data, true).count
				}
			}
		}
		return nil
	})
}
