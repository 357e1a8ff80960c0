package linux

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// ethernetMTU is the MTU of a host that has never had a link.
const ethernetMTU = 1500

// roaming is the underlay of a host whose links and addresses come and go.
type roaming struct {
	choice string
	hints  []netip.Addr

	current Underlay
	isRead  bool // current is the result for choice and hints
}

// RoamingUnderlay is like Underlay, but takes what the host has: the result may lack addresses, and even a link.
// It prefers choice, then the addresses in hints, then the default route. A choice binds it to that link, or to that address's network.
func (t *Target) RoamingUnderlay(ctx context.Context, choice string, hints []netip.Addr) (Underlay, error) {
	if target, ok := strings.CutPrefix(choice, canReach); ok {
		if _, err := netip.ParseAddr(target); err != nil {
			return Underlay{}, fmt.Errorf("underlay %q: %w", choice, err)
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.dropStale()
	t.roaming = cmp.Or(t.roaming, &roaming{})

	r := t.roaming
	if r.isRead && t.hostObjects != nil && r.choice == choice && slices.Equal(r.hints, hints) {
		return r.current, ctx.Err() // no event reported a change
	}
	*r = roaming{choice: choice, hints: slices.Clone(hints), current: r.current}

	links, err := t.host.links()
	if err == nil {
		err = r.update(t, links)
	}
	if err != nil {
		return Underlay{}, fmt.Errorf("underlay: %w", err)
	}
	return r.current, ctx.Err()
}

// update reads the underlay. The caller holds t.mu.
func (r *roaming) update(t *Target, links []kernelLink) error {
	addrs, err := dump(func() ([]netlink.Addr, error) { return t.host.AddrList(nil, netlink.FAMILY_ALL) })
	if r.isRead = err == nil; err != nil {
		return err
	}

	best := Underlay{MTU: cmp.Or(r.current.MTU, ethernetMTU)}
	for _, c := range r.candidates(t.host, links, addrs) {
		i := slices.IndexFunc(links, func(l kernelLink) bool { return l.index == c.link })
		if i < 0 || t.isManagedLink(links[i]) {
			continue
		}

		u := r.describe(links[i], c.address, addrs)
		hasAddress := len(u.Addresses) > 0
		if hasAddress && links[i].Attrs().RawFlags&unix.IFF_LOWER_UP != 0 {
			best = u
			break
		}
		if best.Link == "" || (hasAddress && len(best.Addresses) == 0) {
			best = u
		}
	}

	r.current = best
	return nil
}

// candidate is the index of a link that may be the underlay, and optionally the address to use there.
type candidate struct {
	link    int
	address netip.Addr
}

// candidates returns the possible underlays, the best first. Some may not exist.
func (r *roaming) candidates(c *conn, links []kernelLink, addrs []netlink.Addr) []candidate {
	var out []candidate
	add := func(choice string) {
		if link, address, err := c.chooseUnderlay(choice, links, addrs); err == nil {
			out = append(out, candidate{link, address})
		}
	}

	hints := r.hints
	switch chosen, err := netip.ParseAddr(r.choice); {
	case err == nil:
		hints = []netip.Addr{chosen}
	case strings.HasPrefix(r.choice, canReach):
		add(r.choice)
	case r.choice != "":
		add(r.choice)
		return out
	}

	var cards []candidate
	for _, l := range links {
		if !l.isPort && l.index != loopback && l.isBasedOnCard(links) {
			cards = append(cards, candidate{link: l.index})
		}
	}
	others := append([]candidate{{link: r.current.LinkIndex}}, cards...)

	for i, hint := range hints {
		if link := linkWith(addrs, hint); i == 0 {
			out = append(out, candidate{link, hint})
		} else {
			out = append(out, candidate{link: link}) // a new lease must not change the order of the families
		}

		// A host with several networks stays in that of its former lease.
		for _, a := range addrs {
			if p, ok := toPrefix(a.IPNet); ok && p.Contains(hint) && slices.Contains(cards, candidate{link: a.LinkIndex}) {
				out = append(out, candidate{link: a.LinkIndex})
			}
		}
	}

	hinted := len(out)
	add("")
	out = append(out, others...)

	isBarred := func(c candidate) bool { return len(hints) > 0 && !r.mayLeave(hints[0], c.link, len(cards), addrs) }
	return append(out[:hinted], slices.DeleteFunc(out[hinted:], isBarred)...)
}

// mayLeave reports whether the underlay may move from the network of a hint to another one on a link. Node ports move along, so
// a network that the operator has chosen for its privacy must not give way to the internet. Tunnels use any link regardless.
func (r *roaming) mayLeave(hint netip.Addr, link, cards int, addrs []netlink.Addr) bool {
	if r.choice == hint.String() || linkWith(addrs, hint) != 0 || schema.IsCarrierNAT(hint) {
		return false
	}

	has := func(matches func(netip.Addr) bool) bool {
		return slices.ContainsFunc(addrs, func(a netlink.Addr) bool {
			p, ok := toPrefix(a.IPNet)
			return ok && a.LinkIndex == link && matches(p.Addr())
		})
	}

	// LANs have public IPv6, too. That is a reason for doubt only if the hint's network may be on another card.
	isKnown := cards <= 1 || (link == r.current.LinkIndex && len(r.current.Addresses) > 0)
	isLAN := isKnown || has(netip.Addr.IsPrivate)

	return !hint.IsPrivate() || !has(func(a netip.Addr) bool {
		return a.IsGlobalUnicast() && !schema.IsBehindNAT(a) && (a.Is4() || !isLAN)
	})
}

// describe returns the underlay on a link. first is its preferred address, or the zero value.
func (r *roaming) describe(l kernelLink, first netip.Addr, addrs []netlink.Addr) Underlay {
	if linkWith(addrs, first) == 0 {
		first = netip.Addr{} // the source of a route may be a temporary address
	}

	attrs := l.Attrs()
	u := Underlay{Link: l.name, LinkIndex: l.index, MTU: attrs.MTU, Up: attrs.RawFlags&unix.IFF_UP != 0, IsBridge: l.Type() == "bridge"}
	u.addAddresses(first, r.current.Addresses, addrs)

	for n, hint := range r.hints {
		link := linkWith(addrs, hint)
		mayBeElsewhere := n > 0 && r.choice == "" && first == r.hints[0] // each family can have its own link
		if link == 0 || (link != l.index && !mayBeElsewhere) {
			continue
		}

		i := slices.IndexFunc(u.Addresses, func(a netip.Addr) bool { return a.Is4() == hint.Is4() })
		if i < 0 {
			u.Addresses = append(u.Addresses, hint)
		} else if u.Addresses[i] != first {
			u.Addresses[i] = hint
		}
	}
	return u
}

// linkWith returns the index of the link on which an address is usable, or 0.
func linkWith(addrs []netlink.Addr, address netip.Addr) int {
	for _, a := range addrs {
		if p, ok := toPrefix(a.IPNet); ok && p.Addr() == address && usable(a) {
			return a.LinkIndex
		}
	}
	return 0
}
