package hostfacts

import (
	"encoding/binary"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
)

// Sizes in bytes and attributes, from linux/neighbour.h.
const (
	tableHeaderSize = 4 // struct ndtmsg
	tableThreshold3 = 4 // NDTA_THRESH3
	tableConfig     = 5 // NDTA_CONFIG
)

// readNeighbourTable adds the usage of a neighbour table. Unlike /proc, netlink has it in every
// network namespace.
func readNeighbourTable(f *hostfit.Facts, family int) error {
	request := nl.NewNetlinkRequest(unix.RTM_GETNEIGHTBL, unix.NLM_F_DUMP)
	request.AddRawData([]byte{0: byte(family), tableHeaderSize - 1: 0})
	messages, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGHTBL)
	if err != nil || len(messages) == 0 || len(messages[0]) < tableHeaderSize {
		return err
	}

	attributes, err := nl.ParseRouteAttrAsMap(messages[0][tableHeaderSize:]) // the other messages are about links
	limit, config := attributes[tableThreshold3].Value, attributes[tableConfig].Value
	if err != nil || len(limit) < 4 || len(config) < 8 {
		return err
	}
	table := hostfit.NeighbourTable{
		Family: toFamily(family), Entries: int(binary.NativeEndian.Uint32(config[4:])), Max: int(binary.NativeEndian.Uint32(limit)),
	}

	if table.Entries > table.Max/2 { // permanent entries do not count towards the limit
		var entries []netlink.Neigh
		entries, err = netlink.NeighList(0, family)
		for _, e := range entries {
			if e.State&netlink.NUD_PERMANENT != 0 {
				table.Entries--
			}
		}
	}
	f.NeighbourTables = append(f.NeighbourTables, table)
	return err
}
