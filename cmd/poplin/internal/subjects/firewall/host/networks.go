package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// tunnelTypes are the types of links that VPNs and other overlays use.
var tunnelTypes = []string{
	"wireguard", "tuntap", "tun", "ovpn", "ovpn-dco", "xfrm", "vti", "vti6", "gre", "gretap", "ip6gre", "ip6gretap", "ipip", "sit", "ip6tnl",
	"vxlan", "geneve",
}

// networks sorts the links of a host by where they lead.
type networks struct {
	addresses []netip.Addr
	// inside has the networks of local containers, guests and pods. hasBridges says that there is a link for them.
	inside     []netip.Prefix
	hasBridges bool
	// outside names the other links that have an address, and tunnels those of VPNs.
	outside, tunnels []string
}

func readNetworks(h hostfit.Access) (networks, error) {
	links, linksErr := netlink.LinkList()
	addresses, addressesErr := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err := errors.Join(linksErr, addressesErr); err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return networks{}, fmt.Errorf("links: %w", err)
	}

	n := networks{addresses: h.Addresses}
	for _, link := range links {
		l := link.Attrs()
		own := prefixesOf(l.Index, addresses)

		switch {
		case strings.HasPrefix(l.Name, "poplin") || slices.Contains(h.Engines, l.Name) || slices.Contains(h.Guests, l.Name):
			n.inside = append(n.inside, own...)
			n.hasBridges = true
		case l.Flags&net.FlagUp == 0 || l.Flags&net.FlagLoopback != 0 || link.Type() == "dummy":
		case link.Type() == "tuntap" && l.MasterIndex != 0: // the port of a virtual machine
		case slices.Contains(tunnelTypes, link.Type()):
			n.tunnels = append(n.tunnels, l.Name)
		case len(own) > 0:
			n.outside = append(n.outside, l.Name)
		}
	}
	return n, nil
}

func prefixesOf(link int, addresses []netlink.Addr) (prefixes []netip.Prefix) {
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.IPNet.String()); err == nil && a.LinkIndex == link && p.Addr().IsGlobalUnicast() {
			prefixes = append(prefixes, p.Masked())
		}
	}
	return prefixes
}

// isInside reports whether only this host and its containers or guests use an address.
func (n networks) isInside(a netip.Addr) bool {
	return a.IsLoopback() || slices.ContainsFunc(n.inside, func(p netip.Prefix) bool { return p.Contains(a) })
}

func (n networks) doubts(ctx context.Context) []string {
	doubts := lists.Map(n.tunnels, func(name string) string { return "it runs a VPN or a tunnel on " + name })
	if reason := n.routes(ctx); reason != "" {
		doubts = append(doubts, "it routes for other hosts ("+reason+")")
	}
	return doubts
}

// routes says why the host counts as a router, or returns "". The setting alone does not tell, because container engines enable it.
func (n networks) routes(ctx context.Context) (reason string) {
	isOn := func(setting string) bool {
		value, _ := os.ReadFile("/proc/sys/net/" + setting)
		return strings.TrimSpace(string(value)) == "1"
	}

	switch {
	case !isOn("ipv4/ip_forward") && !isOn("ipv6/conf/all/forwarding"):
		return ""
	case linux.IsMeantToRoute(os.DirFS("/")):
		return "a file of sysctl enables forwarding"
	case !n.hasBridges && len(n.outside) > 1:
		return "it forwards between " + strings.Join(n.outside, " and ")
	}

	isForeign := func(a netip.Addr) bool { return !n.isInside(a) && !slices.Contains(n.addresses, a) }
	_ = nft.VisitConnections(ctx, func(c nft.Connection) { // a host without conntrack has none to show
		if c.Protocol == schema.TCP && c.IsOpen && isForeign(c.From.Addr()) && isForeign(c.Endpoint.Addr()) {
			reason = fmt.Sprintf("it forwards a connection from %s to %s", c.From.Addr(), c.Endpoint.Addr())
		}
	})
	return reason
}

// Network is a range of addresses on a bridge.
type Network struct {
	Prefix netip.Prefix
	Bridge string
}

// Networks returns the ranges that the host routes to some bridges. It skips a bridge that has gone.
func Networks(bridges []string) []Network {
	var out []Network
	for _, name := range bridges {
		link, err := netlink.LinkByName(name)
		if err != nil {
			continue
		}

		routes, _ := netlink.RouteList(link, netlink.FAMILY_ALL)
		for _, r := range routes {
			if p, err := netip.ParsePrefix(r.Dst.String()); err == nil && p.Addr().IsGlobalUnicast() {
				out = append(out, Network{p, name})
			}
		}
	}
	return out
}
