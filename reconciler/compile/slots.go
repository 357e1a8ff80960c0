package compile

import (
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// FrontendKey identifies a frontend's list of slots.
type FrontendKey struct {
	Family   schema.Family
	Address  netip.Addr
	Protocol schema.Protocol
	Port     uint16
	Local    bool // the list for clients outside the cluster, with endpoints of this node only
}

// frontendKeys returns the keys of a frontend's two lists.
func frontendKeys(f services.Frontend) (all, local FrontendKey) {
	all = FrontendKey{Family: f.Family, Address: f.Address, Protocol: f.Protocol, Port: f.Port}
	local = all
	local.Local = true
	return all, local
}

// Slots has the slots and ids of endpoints.
type Slots struct {
	// Order has the endpoints of each frontend in the order of their slots.
	Order map[FrontendKey][]netip.AddrPort
	// IDs has the ids of endpoints, for frontends with session affinity.
	IDs map[FrontendKey]map[netip.AddrPort]int
}

func newSlots() Slots {
	return Slots{Order: map[FrontendKey][]netip.AddrPort{}, IDs: map[FrontendKey]map[netip.AddrPort]int{}}
}

// SlotsOf reads the slots and ids from the map elements in a state.
func SlotsOf(s reconciler.State) Slots {
	out := newSlots()
	for _, o := range s.Objects() {
		e, ok := o.(object.Element)
		if !ok || e.Set != object.SetEndpoints {
			continue
		}
		key := FrontendKey{e.Family, e.Address, e.Protocol, e.Port, false}
		if e.Slot >= object.FirstID {
			id := e.Slot - object.FirstID
			if e.Slot >= object.FirstLocalID {
				key.Local, id = true, e.Slot-object.FirstLocalID
			}
			if out.IDs[key] == nil {
				out.IDs[key] = map[netip.AddrPort]int{}
			}
			if id < maxID { // otherwise another program wrote it
				out.IDs[key][e.Target] = int(id)
			}
			continue
		}
		slot := e.Slot
		if slot >= object.LocalSlots {
			key.Local, slot = true, slot-object.LocalSlots
		}
		list := out.Order[key]
		for int(slot) >= len(list) && slot < object.LocalSlots {
			list = append(list, netip.AddrPort{})
		}
		if slot < object.LocalSlots {
			list[slot] = e.Target
		}
		out.Order[key] = list
	}
	return out
}

// maxID limits the ids that SlotsOf reads. Clients with affinity pass one rule for each id, so
// an element of another program must not add thousands of them.
const maxID = 10000
