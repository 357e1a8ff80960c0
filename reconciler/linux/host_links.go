package linux

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// hostLinks is what the target last read about the links of the host.
type hostLinks struct {
	watched bool // HostLinks was called
	links   []object.HostLink

	// routes are cached, because the kernel walks all routes for each dump. Only routesChanged may be
	// used without Target.mu.
	routes        map[int]linkRoutes // by the index of the link
	routesReadAt  time.Time
	routesChanged atomic.Bool
}

// HostLinks returns the links of the host, sorted by name. It omits loopback, managed
// links, ports of bridges and bonds, and the veths of containers. Afterwards Changes also
// receives when the result changes.
func (t *Target) HostLinks(ctx context.Context) ([]object.HostLink, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.dropStale()
	if t.hostLinks.watched && t.hostObjects != nil {
		return t.hostLinks.links, ctx.Err() // no event reported a change
	}

	links, err := t.host.links()
	if err == nil {
		err = t.updateHostLinks(links)
	}
	if err != nil {
		return nil, fmt.Errorf("links of the host: %w", err)
	}
	t.hostLinks.watched = true

	return t.hostLinks.links, ctx.Err()
}

// updateHostLinks reads the properties of the host's links, and records whether they
// changed. The caller holds t.mu.
func (t *Target) updateHostLinks(links []kernelLink) error {
	routes, err := t.readLinkRoutes()
	if err != nil {
		return err
	}
	addresses, err := t.host.linkAddresses()
	if err != nil {
		return err
	}

	var now []object.HostLink
	for _, l := range links {
		own := routes[l.index]
		if t.isManagedLink(l) || l.index == loopback || l.isPort || l.isContainerVeth() && !own.hasDefault {
			continue
		}

		h := object.HostLink{Name: l.name, IsBridge: l.Type() == "bridge", Uplink: own.hasDefault || l.isBasedOnCard(links)}
		h.NoARP = l.Attrs().RawFlags&unix.IFF_NOARP != 0
		copy(h.MAC[:], l.Attrs().HardwareAddr)

		if l.Attrs().RawFlags&unix.IFF_UP != 0 {
			h.Networks = slices.Clone(own.onLink)
			for _, p := range addresses[l.index] {
				h.Networks = append(h.Networks, p.Masked())
				h.Addresses = append(h.Addresses, p.Addr())
			}
			slices.SortFunc(h.Addresses, netip.Addr.Compare)
			slices.SortFunc(h.Networks, netip.Prefix.Compare)
			h.Networks = slices.Compact(h.Networks)

			h.NoCarrier = h.Uplink && l.Attrs().RawFlags&unix.IFF_LOWER_UP == 0 // that of other bridges follows their containers
			h.NoForwarding = len(h.Networks) > 0 && isExemptFromForwarding(l.name)
		}

		switch {
		case !h.IsBridge:
			h.AcceptsRA = t.acceptsRA(l.name)
		case h.Uplink || t.isUnderlay(l.index):
			h.AcceptsRA = t.acceptsRA(l.name)
			h.Netfilter = t.host.netfilterFamilies(l, links)
		default:
			// Guests must not become routers of the host. The address of their bridge
			// follows its ports, which must not start rounds.
			h.MAC = object.MAC{}
		}
		now = append(now, h)
	}
	slices.SortFunc(now, func(a, b object.HostLink) int { return cmp.Compare(a.Name, b.Name) })
	t.markEngineBridges(now, links)

	if t.hostLinks.watched && !slices.EqualFunc(now, t.hostLinks.links, object.HostLink.Equal) {
		t.inputsChanged = true
	}
	t.hostLinks.links = now

	return nil
}

// markEngineBridges sets OfEngine if a bridge leads to other machines. On other hosts, containers would only start needless rounds.
func (t *Target) markEngineBridges(own []object.HostLink, links []kernelLink) {
	isOutside := func(l kernelLink) bool {
		return l.Type() == "bridge" &&
			(t.isUnderlay(l.index) || slices.ContainsFunc(own, func(h object.HostLink) bool { return h.Name == l.name && h.Uplink }))
	}
	if t.options.EngineBridges == nil || !slices.ContainsFunc(links, isOutside) {
		return
	}

	engines := t.options.EngineBridges(lists.Map(links, func(l kernelLink) netlink.Link { return l.Link }))
	for i := range own {
		own[i].OfEngine = slices.Contains(engines, own[i].Name)
	}
}

// isExemptFromForwarding reports whether IPv4 forwarding is on for the host, but off for a link.
func isExemptFromForwarding(link string) bool {
	if own, _ := readSysctl("net/ipv4/conf/" + link + "/forwarding"); own != "0" {
		return false
	}
	host, _ := readSysctl("net/ipv4/ip_forward")
	return host == "1"
}

// isUnderlay reports whether Underlay has returned a link.
func (t *Target) isUnderlay(index int) bool {
	if t.roaming != nil && t.roaming.current.LinkIndex == index {
		return true
	}

	for _, u := range t.underlays {
		if u.LinkIndex == index {
			return true
		}
	}
	return false
}

// Only its name tells whether a veth leads to a container, or is the network card of a host
// that is a container itself.
var (
	containerVethName = regexp.MustCompile(`^(veth|ve-|vb-|cali|lxc|poplin)`)
	cardVethName      = regexp.MustCompile(`^(eth|en|host)`)
)

func (l kernelLink) isContainerVeth() bool {
	return l.Type() == "veth" && containerVethName.MatchString(l.name)
}

// IsCardVeth reports whether a veth counts as a network card, and so as an uplink. isPort says that a bridge or a bond has it.
func IsCardVeth(name string, isPort bool) bool {
	return cardVethName.MatchString(name) || !isPort && !containerVethName.MatchString(name)
}

// isBasedOnCard reports whether a link is a network card, or sends its frames through one.
func (l kernelLink) isBasedOnCard(links []kernelLink) bool {
	switch l.Type() {
	case "device", "bond", "team", "vlan", "macvlan", "ipvlan", "ipoib", "dsa":
		return true
	case "veth":
		return IsCardVeth(l.name, l.isPort)
	case "bridge":
		return slices.ContainsFunc(links, func(port kernelLink) bool { return port.masterIndex == l.index && port.isBasedOnCard(nil) })
	}
	return false
}

// linkAddresses returns the global addresses with their prefix lengths, by the index of their link.
func (c *conn) linkAddresses() (map[int][]netip.Prefix, error) {
	addrs, err := dump(func() ([]netlink.Addr, error) { return c.AddrList(nil, netlink.FAMILY_ALL) })

	out := map[int][]netip.Prefix{}
	for _, a := range addrs {
		if p, ok := toPrefix(a.IPNet); ok && p.Addr().IsGlobalUnicast() {
			out[a.LinkIndex] = append(out[a.LinkIndex], p)
		}
	}
	return out, err
}

// netfilterFamilies returns the families in which br_netfilter sees the packets that a bridge
// receives for the host.
func (c *conn) netfilterFamilies(bridge kernelLink, links []kernelLink) []schema.Family {
	enabled := func(name string) bool {
		value, _ := readSysctl("net/bridge/bridge-nf-" + name)
		return value == "1"
	}
	if !bridgeNetfilter() || c.receivesTagged(bridge, links) {
		return nil
	}

	var out []schema.Family
	if bridge.callIPTables || enabled("call-iptables") {
		out = append(out, schema.IPv4)
	}
	if bridge.callIP6Tables || enabled("call-ip6tables") {
		out = append(out, schema.IPv6)
	}
	return out
}

// receivesTagged reports whether the VLAN of a bridge itself is tagged on one of its ports.
// By default br_netfilter ignores frames with a tag.
func (c *conn) receivesTagged(bridge kernelLink, links []kernelLink) bool {
	if b, ok := bridge.Link.(*netlink.Bridge); !ok || b.VlanFiltering == nil || !*b.VlanFiltering {
		return false
	}

	vlans, err := dump(c.BridgeVlanList)
	own := vlans[int32(bridge.index)]
	i := slices.IndexFunc(own, (*nl.BridgeVlanInfo).PortVID)
	if err != nil || i < 0 {
		return true
	}

	tagged := func(v *nl.BridgeVlanInfo) bool { return v.Vid == own[i].Vid && !v.EngressUntag() }
	return slices.ContainsFunc(links, func(port kernelLink) bool {
		return port.masterIndex == bridge.index && slices.ContainsFunc(vlans[int32(port.index)], tagged)
	})
}
