package record

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// maxSeenBytes limits Info.Seen as encoded. That is enough for 100 nodes with names of ten letters.
const maxSeenBytes = 4096

// limitSeen returns a copy of Info.Seen with the valid entries that fit, in the order of their names.
func limitSeen(seen map[string]netip.AddrPort) map[string]netip.AddrPort {
	var out map[string]netip.AddrPort
	size := 0

	for _, node := range slices.Sorted(maps.Keys(seen)) {
		at := seen[node]
		if !ledger.ValidName(node) || at.Port() == 0 || !validAddrs([]netip.Addr{at.Addr()}) {
			continue
		}

		size += len(node) + len(at.String()) + len(`"":"",`)
		if size > maxSeenBytes {
			break
		}

		if out == nil {
			out = map[string]netip.AddrPort{}
		}
		out[node] = at
	}
	return out
}

func checkSeen(seen map[string]netip.AddrPort) error {
	if len(seen) > maxSeenBytes || len(limitSeen(seen)) < len(seen) {
		return errors.New("too many or invalid endpoints of other nodes")
	}
	return nil
}
