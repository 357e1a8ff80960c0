package object

import (
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// Hairpin is the flag hairpin on all ports of Docker's bridge. With br_netfilter, a container
// needs it to reach itself through a Service. Deleting the object leaves the flags to Docker.
type Hairpin struct {
	Bridge string
	// Missing counts the ports without the flag. It is 0 in every desired state.
	Missing int
}

func (h Hairpin) Kind() reconciler.Kind   { return reconciler.KindHairpin }
func (h Hairpin) Key() reconciler.Key     { return Hairpin{Bridge: h.Bridge} }
func (h Hairpin) Needs() []reconciler.Key { return nil }

func (h Hairpin) String() string {
	return "hairpin on for the ports of " + h.Bridge + option("except", h.Missing)
}

// ForwardRule is a rule at the end of the iptables chain FORWARD. It exempts packets from a pod
// range, or to it, from the policy DROP that Docker sets.
type ForwardRule struct {
	Range netip.Prefix
	To    bool
}

func (r ForwardRule) Kind() reconciler.Kind   { return reconciler.KindForwardRule }
func (r ForwardRule) Key() reconciler.Key     { return r }
func (r ForwardRule) Needs() []reconciler.Key { return nil }

func (r ForwardRule) String() string {
	field := "saddr"
	if r.To {
		field = "daddr"
	}
	return "rule " + schema.FamilyOf(r.Range.Addr()).NFT() + " filter FORWARD " + field + " " + r.Range.String() + " accept"
}
