package api

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
)

// Self returns this node as its peers list it, so that it can stand in one table with them. It
// leaves out the revisions that the node does not follow, which the status has in more detail.
func (s Status) Self() Peer {
	p := Peer{
		Name: s.Node, State: string(record.Alive), Subnets: s.ownedSubnets(), Backend: s.Overlay.Backend, MTU: s.Overlay.MTU,
		Revision: s.Revision, Digest: s.Digest, Unapplied: s.Unapplied,
		Pods: len(s.Pods), Version: s.Version, Health: record.HealthOf(s.Problems),
	}
	if len(s.Underlay.Addresses) > 0 {
		p.Address = s.Underlay.Addresses[0].String()
	}

	for _, pod := range s.Pods {
		if pod.Ready {
			p.PodsReady++
		}
	}
	return p
}

// ownedSubnets returns a claimed subnet as a whole, even if Docker has one half of it.
func (s Status) ownedSubnets() []netip.Prefix {
	var owned []netip.Prefix
	for _, c := range s.Claims {
		if c.Class == "confirmed" {
			owned = append(owned, c.Subnet)
		}
	}

	for _, subnet := range s.Subnets {
		for _, cidr := range subnet.CIDRs {
			if !view.Within(owned, cidr) {
				owned = append(owned, cidr)
			}
		}
	}

	slices.SortFunc(owned, netip.Prefix.Compare)
	return owned
}
