package linux

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Underlay is the link that connects this host to the other nodes.
type Underlay struct {
	// Addresses are the link's, at most one per family. An address that the
	// choice implies comes first.
	Addresses []netip.Addr
	Link      string
	LinkIndex int
	MTU       int  // bytes
	Up        bool // administratively
	// Prefixes are the link's subnets. A peer with an address in one of them
	// is on-link.
	Prefixes []netip.Prefix
	IsBridge bool
}

func (u Underlay) equal(o Underlay) bool {
	return u.Link == o.Link && u.LinkIndex == o.LinkIndex && u.MTU == o.MTU && u.Up == o.Up &&
		slices.Equal(u.Addresses, o.Addresses) && slices.Equal(u.Prefixes, o.Prefixes)
}

// canReach is the prefix of a choice that gives an address to reach.
const canReach = "can-reach:"

// Underlay finds the underlay link. choice is "" for the link of the default
// route, an address of this host, the name of a link, or can-reach:ADDRESS for
// the link of the route to ADDRESS. Afterwards Changes also receives when the
// result changes.
func (t *Target) Underlay(ctx context.Context, choice string) (Underlay, error) {
	if err := ctx.Err(); err != nil {
		return Underlay{}, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropStale()
	if u := t.underlays[choice]; u.LinkIndex != 0 && t.hostObjects != nil {
		return u, nil // no event reported a change
	}
	links, err := t.host.links()
	if err == nil {
		t.underlays[choice], err = t.host.underlay(choice, links, t.underlays[choice].Addresses)
	}
	if err != nil {
		return Underlay{}, fmt.Errorf("underlay %q: %w", choice, err)
	}
	return t.underlays[choice], nil
}

// HostFeatures are properties of a host that the documents do not contain.
type HostFeatures struct {
	// BridgeNetfilter says that br_netfilter is loaded. It can pass bridged
	// packets to netfilter.
	BridgeNetfilter bool
	// WireGuard says that the kernel supports WireGuard devices.
	WireGuard bool
	// ForwardsIPv4 and ForwardsIPv6 say that forwarding is on and that it was not
	// switched on by Poplin.
	ForwardsIPv4, ForwardsIPv6 bool
	// Conntrack changes when the first rule that needs nf_conntrack loads that module.
	Conntrack object.Conntrack
}

// ReadHostFeatures reads the features. Changes also receives if BridgeNetfilter
// or Conntrack changes.
func (t *Target) ReadHostFeatures(ctx context.Context) (HostFeatures, error) {
	if err := ctx.Err(); err != nil {
		return HostFeatures{}, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bridgeNF = bridgeNetfilter()
	t.conntrack = readConntrack()
	if time.Since(t.wireGuardReadAt) > wireGuardCacheTime {
		t.kernelWG, t.wireGuardReadAt = kernelWireGuard(), time.Now()
	}
	return HostFeatures{
		BridgeNetfilter: t.bridgeNF, WireGuard: t.kernelWG, Conntrack: t.conntrack,
		ForwardsIPv4: !t.ownForwarding && t.isForeignSwitch("net/ipv4/ip_forward"),
		ForwardsIPv6: t.isForeignSwitch(ipv6Forwarding),
	}, nil
}

func bridgeNetfilter() bool {
	return durable.Exists(procSys + "/net/bridge")
}

// wireGuardCacheTime is how long the result of kernelWireGuard is cached. A
// kernel without WireGuard starts modprobe for each query.
const wireGuardCacheTime = time.Minute

// kernelWireGuard reports whether the kernel supports WireGuard. The query
// loads the module if there is one.
func kernelWireGuard() bool {
	family, err := netlink.GenlFamilyGet("wireguard")
	return err == nil && family != nil
}

// updateInputs reads the known underlays, links and BridgeNetfilter again, and records
// whether one changed. The caller holds t.mu.
func (t *Target) updateInputs(links []kernelLink) {
	for choice, before := range t.underlays {
		now, _ := t.host.underlay(choice, links, before.Addresses) // the next Underlay reports an error
		t.inputsChanged = t.inputsChanged || !now.equal(before)
		t.underlays[choice] = now
	}

	if r := t.roaming; r != nil {
		before := r.current
		err := r.update(t, links) // the next RoamingUnderlay reports it
		t.inputsChanged = t.inputsChanged || err != nil || !r.current.equal(before)
	}

	if t.hostLinks.watched && t.updateHostLinks(links) != nil {
		t.hostLinks.watched = false // the next HostLinks reports the error
		t.inputsChanged = true
	}

	bridgeNF, conntrack := bridgeNetfilter(), readConntrack()
	t.inputsChanged = t.inputsChanged || bridgeNF != t.bridgeNF || conntrack != t.conntrack
	t.bridgeNF, t.conntrack = bridgeNF, conntrack
}

// underlay reads the underlay of a choice. Where the choice leaves an address open, it
// prefers those in use, because the kernel lists the newest IPv6 address first.
func (c *conn) underlay(choice string, links []kernelLink, inUse []netip.Addr) (Underlay, error) {
	addrs, err := dump(func() ([]netlink.Addr, error) { return c.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return Underlay{}, err
	}
	index, first, err := c.chooseUnderlay(choice, links, addrs)
	if err != nil {
		return Underlay{}, err
	}
	i := slices.IndexFunc(links, func(l kernelLink) bool { return l.index == index })
	if i < 0 {
		return Underlay{}, errors.New("the link is gone")
	}
	attrs := links[i].Attrs()
	u := Underlay{Link: attrs.Name, LinkIndex: index, MTU: attrs.MTU, Up: attrs.RawFlags&unix.IFF_UP != 0, IsBridge: links[i].Type() == "bridge"}
	u.addAddresses(first, inUse, addrs)
	if len(u.Addresses) == 0 {
		return Underlay{}, fmt.Errorf("link %s has no address", u.Link)
	}
	return u, nil
}

// addAddresses fills in the addresses and networks of a link.
func (u *Underlay) addAddresses(first netip.Addr, inUse []netip.Addr, addrs []netlink.Addr) {
	if first.IsValid() {
		u.Addresses = append(u.Addresses, first)
	}
	for _, a := range addrs {
		p, ok := toPrefix(a.IPNet)
		if !ok || a.LinkIndex != u.LinkIndex || p.Addr().IsLinkLocalUnicast() {
			continue
		}
		if p.Bits() < p.Addr().BitLen() && !slices.Contains(u.Prefixes, p.Masked()) {
			u.Prefixes = append(u.Prefixes, p.Masked())
		}

		i := slices.IndexFunc(u.Addresses, func(o netip.Addr) bool { return o.Is4() == p.Addr().Is4() })
		switch {
		case !usable(a):
		case i < 0:
			u.Addresses = append(u.Addresses, p.Addr())
		case u.Addresses[i] != first && slices.Contains(inUse, p.Addr()):
			u.Addresses[i] = p.Addr()
		}
	}
	slices.SortFunc(u.Prefixes, func(a, b netip.Prefix) int { return a.Compare(b) })
}

// usable reports whether an address can be the source towards other hosts.
func usable(a netlink.Addr) bool {
	const unfit = unix.IFA_F_TENTATIVE | unix.IFA_F_DADFAILED | unix.IFA_F_DEPRECATED | unix.IFA_F_TEMPORARY
	p, _ := toPrefix(a.IPNet)
	// IFA_F_SECONDARY (IPv4) and IFA_F_TEMPORARY (IPv6) are the same bit.
	return !p.Addr().IsLoopback() && (a.Flags&unfit == 0 || p.Addr().Is4() && a.Flags&(unfit&^unix.IFA_F_TEMPORARY) == 0)
}

// chooseUnderlay returns the index of the underlay's link, and the address
// that the choice implies, if any.
func (c *conn) chooseUnderlay(choice string, links []kernelLink, addrs []netlink.Addr) (int, netip.Addr, error) {
	if choice == "" {
		return c.defaultUnderlay()
	}
	if target, ok := strings.CutPrefix(choice, canReach); ok {
		addr, err := netip.ParseAddr(target)
		if err != nil {
			return 0, netip.Addr{}, err
		}
		routes, err := c.RouteGet(addr.AsSlice())
		if err != nil || len(routes) == 0 {
			return 0, netip.Addr{}, errors.Join(fmt.Errorf("no route to %s", addr), err)
		}
		return routes[0].LinkIndex, toAddr(routes[0].Src), nil
	}
	if addr, err := netip.ParseAddr(choice); err == nil {
		for _, a := range addrs {
			if p, ok := toPrefix(a.IPNet); ok && p.Addr() == addr {
				return a.LinkIndex, addr, nil
			}
		}
		return 0, netip.Addr{}, errors.New("no link has this address")
	}
	for _, l := range links {
		if l.name == choice {
			return l.index, netip.Addr{}, nil
		}
	}
	return 0, netip.Addr{}, errors.New("there is no such link")
}

// defaultUnderlay finds the default route with the best metric, IPv4 before
// IPv6.
func (c *conn) defaultUnderlay() (int, netip.Addr, error) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		list, err := c.listRoutes(family, &netlink.Route{Table: unix.RT_TABLE_MAIN}, 0)
		if err != nil {
			return 0, netip.Addr{}, err
		}
		for i, r := range list {
			if r.LinkIndex == 0 && len(r.MultiPath) > 0 {
				list[i].LinkIndex = r.MultiPath[0].LinkIndex
			}
		}
		list = slices.DeleteFunc(list, func(r netlink.Route) bool {
			dst, ok := toPrefix(r.Dst)
			return !ok || dst.Bits() != 0 || r.LinkIndex == 0 || r.Type != unix.RTN_UNICAST
		})
		if len(list) > 0 {
			best := slices.MinFunc(list, func(a, b netlink.Route) int { return a.Priority - b.Priority })
			return best.LinkIndex, toAddr(best.Src), nil
		}
	}
	return 0, netip.Addr{}, errors.New("there is no default route")
}
