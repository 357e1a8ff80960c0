package monitor

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/announce"
	"github.com/poplin-net/poplin/reconciler/services"
)

// ConflictProblems reports the load-balancer addresses of this node that another machine has, too.
func ConflictProblems(snap round.Snapshot, conflicts []announce.Conflict) []record.Problem {
	all := snap.Result.Outside.LoadBalancerAddresses
	compare := func(b services.LoadBalancerAddress, a netip.Addr) int { return b.Address.Compare(a) }

	var out []record.Problem
	for _, c := range conflicts {
		i, isInUse := slices.BinarySearchFunc(all, c.Address, compare)
		if !isInUse {
			continue
		}

		user := all[i].User()
		out = append(out, record.Problem{
			Code: "address-conflict", Subject: "address " + c.Address.String(), Unsure: c.MAC == "",
			What: fmt.Sprintf("another machine takes clients of %s: %s on %s also has the address %s", user, c.MAC, c.Link, c.Address),
			Remedy: fmt.Sprintf("remove the address from the machine with that MAC address, for example by stopping its keepalived, "+
				"and from the range of the DHCP server; or give %s another address", user),
		})
	}
	return out
}
