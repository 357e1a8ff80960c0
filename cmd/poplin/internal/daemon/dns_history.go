package daemon

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/linux"
)

// dnsHistory records the addresses that the DNS server has had since each pod of
// this node was created. Processes may read the address only when they start, so
// the server keeps an address until the pods that know it are gone, or until the
// change is undone.
type dnsHistory struct {
	Boot string `json:"boot"` // a reboot ends all pods
	// Pods has the addresses by the inode of the pod's network namespace.
	Pods map[uint64][]netip.Addr `json:"pods"`
	// Steps has the same addresses, a list for each change, the current ones last.
	// Version 1 of the state lacks them.
	Steps map[uint64][][]netip.Addr `json:"steps,omitempty"`
}

// loadDNSHistory loads the history. If it cannot be read, the history is empty.
func loadDNSHistory(spool *durable.Spool) (dnsHistory, error) {
	var h dnsHistory
	err := spool.Load(durable.DNSAddresses, &h)
	if boot := linux.BootID(); h.Boot != boot || err != nil {
		h = dnsHistory{Boot: boot}
	}
	return h, err
}

// update returns the history for the pods that exist, by the names of their
// namespaces, and the server's current addresses.
func (h dnsHistory) update(namespaces map[string]uint64, current []netip.Addr) dnsHistory {
	current = sortedAddresses(current)
	next := dnsHistory{h.Boot, map[uint64][]netip.Addr{}, map[uint64][][]netip.Addr{}}

	for _, inode := range namespaces {
		steps := h.Steps[inode]
		if len(steps) == 0 && len(h.Pods[inode]) > 0 {
			steps = [][]netip.Addr{h.Pods[inode]}
		}

		next.Steps[inode] = round.StepTo(steps, current)
		next.Pods[inode] = sortedAddresses(next.Steps[inode]...)
	}
	return next
}

// addresses returns all addresses that pods may use.
func (h dnsHistory) addresses() []netip.Addr {
	return sortedAddresses(slices.Collect(maps.Values(h.Pods))...)
}

// sortedAddresses returns the addresses in lists without duplicates.
func sortedAddresses(lists ...[]netip.Addr) []netip.Addr {
	all := slices.Concat(lists...)
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// saveDNSHistory replaces the history.
func (n *node) saveDNSHistory(next dnsHistory) {
	if !maps.EqualFunc(next.Steps, n.saved.dns.Steps, sameSteps) {
		if err := n.saved.spool.SaveWithoutSync(durable.DNSAddresses, next); err != nil {
			n.o.Log.Warn("addresses of the DNS server are not kept for the next start", "error", err)
		}
	}
	n.saved.dns = next
}

// saveAddressHistory replaces the history of the pods' addresses.
func (n *node) saveAddressHistory(next round.AddressHistory) {
	if !maps.EqualFunc(next, n.saved.addressHistory, sameSteps) {
		if err := n.saved.spool.SaveWithoutSync(durable.PodHistory, next); err != nil {
			n.o.Log.Warn("former addresses of pods are not kept for the next start", "error", err)
		}
	}
	n.saved.addressHistory = next
}

func sameSteps(a, b [][]netip.Addr) bool { return slices.EqualFunc(a, b, slices.Equal[[]netip.Addr]) }
