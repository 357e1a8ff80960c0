package object

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// HostLink describes a link that belongs to the host. It is an input of the desired state,
// not an object: poplin neither creates nor deletes the link.
type HostLink struct {
	Name string
	MAC  MAC
	// Networks are the destinations that the host reaches on the link without a gateway,
	// sorted. A link that is down has none.
	Networks []netip.Prefix
	// Addresses are the host's global addresses on the link, sorted.
	Addresses []netip.Addr
	// Uplink says that the link leads to other machines. Such a link has a default route, or
	// it is a network card or is based on one. Bridges of containers or virtual machines,
	// and tunnels, are not uplinks unless they have a default route.
	Uplink   bool
	IsBridge bool
	// OfEngine marks the bridges of Docker and podman, but only on a host whose uplink is a bridge.
	OfEngine bool `json:",omitzero"`
	NoARP    bool // as for most tunnels
	// NoCarrier says that an uplink is up, but its cable or peer is not.
	NoCarrier bool
	// NoForwarding says that IPv4 forwarding is off for the link, although it is on for the host.
	NoForwarding bool
	// Netfilter lists the families whose packets a bridge passes to br_netfilter.
	Netfilter []schema.Family
	// AcceptsRA says that the kernel would accept IPv6 router advertisements on the link
	// if poplin did not enable forwarding.
	AcceptsRA bool
}

// Equal reports whether l and o are equal.
func (l HostLink) Equal(o HostLink) bool {
	return l.Name == o.Name && l.MAC == o.MAC && l.Uplink == o.Uplink && l.IsBridge == o.IsBridge && l.AcceptsRA == o.AcceptsRA &&
		l.OfEngine == o.OfEngine && l.NoARP == o.NoARP && l.NoCarrier == o.NoCarrier && l.NoForwarding == o.NoForwarding &&
		slices.Equal(l.Networks, o.Networks) && slices.Equal(l.Addresses, o.Addresses) && slices.Equal(l.Netfilter, o.Netfilter)
}
