package linux

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/text"
)

// vtepEntries reads the permanent neighbours and the FDB entries of managed
// VXLAN links.
func (t *Target) vtepEntries(links []kernelLink) ([]reconciler.Object, error) {
	names := map[int]string{}
	for _, l := range links {
		if l.Type() == string(object.LinkVXLAN) && t.isManagedLink(l) {
			names[l.index] = l.name
		}
	}
	t.vxlans.Store(&names)
	if events := t.neighbourEvents.Load(); events != nil {
		events.filterNeighbours(slices.Sorted(maps.Keys(names))) // before the dump, so that no change falls between them
	}

	if len(names) == 0 {
		return nil, nil
	}
	var out []reconciler.Object
	for _, family := range []int{unix.AF_BRIDGE, unix.AF_INET, unix.AF_INET6} {
		entries, err := dump(func() ([]netlink.Neigh, error) { return t.host.NeighList(0, family) })
		if err != nil {
			return nil, fmt.Errorf("dump of neighbours: %w", err)
		}
		for _, e := range entries {
			link, address := names[e.LinkIndex], toAddr(e.IP)
			if link == "" || !address.IsValid() {
				continue
			}
			var mac object.MAC
			copy(mac[:], e.HardwareAddr)
			if family == unix.AF_BRIDGE {
				out = append(out, object.FDBEntry{MAC: mac, Link: link, Destination: address})
			} else if e.State&unix.NUD_PERMANENT != 0 {
				out = append(out, object.Neighbour{Address: address, Link: link, MAC: mac})
			}
		}
	}
	return out, nil
}

func (t *Target) applyNeighbour(n object.Neighbour, remove bool) error {
	return t.applyEntry(n.Link, remove, netlink.Neigh{IP: n.Address.AsSlice(), HardwareAddr: n.MAC[:]})
}

func (t *Target) applyFDBEntry(e object.FDBEntry, remove bool) error {
	return t.applyEntry(e.Link, remove, netlink.Neigh{
		Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF, IP: e.Destination.AsSlice(), HardwareAddr: e.MAC[:],
	})
}

// applyEntry sets or deletes an entry of a VXLAN link. Deleting a missing entry
// is success.
func (t *Target) applyEntry(link string, remove bool, e netlink.Neigh) error {
	c, existing, err := t.findLink("", link)
	switch {
	case remove && errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !t.isManagedLink(existing):
		return &reconciler.ConflictError{Conflict: linkConflict("", existing)}
	}
	e.LinkIndex, e.State = existing.index, unix.NUD_PERMANENT
	if !remove {
		return c.NeighSet(&e)
	}
	return ignore(c.NeighDel(&e), unix.ENOENT)
}

// proxyEntry is a proxy neighbour of the kernel, managed or foreign.
type proxyEntry struct {
	address netip.Addr
	index   int
	managed bool
}

// ndmsgSize is the size of struct ndmsg (linux/neighbour.h) in bytes.
const ndmsgSize = 12

// proxyEntries dumps all proxy neighbours. The library does not parse the
// protocol number, which marks managed ones.
func (c *conn) proxyEntries() ([]proxyEntry, error) {
	msgs, err := c.request(unix.RTM_GETNEIGH, unix.NLM_F_DUMP, &netlink.Ndmsg{Flags: netlink.NTF_PROXY})
	if err != nil {
		return nil, fmt.Errorf("dump of proxy neighbours: %w", err)
	}
	var out []proxyEntry
	for _, m := range msgs {
		n, err := netlink.NeighDeserialize(m)
		if err != nil || n.IP == nil { // the entries of a tunnel's table have no address
			continue
		}
		protocol := nested(m[ndmsgSize:], netlink.NDA_PROTOCOL)
		out = append(out, proxyEntry{toAddr(n.IP), n.LinkIndex, len(protocol) == 1 && protocol[0] == object.RouteProtocol})
	}
	return out, nil
}

// proxyNeighbours reads the managed proxy neighbours. names maps the indexes of
// links to their names.
func (c *conn) proxyNeighbours(names map[int]string) ([]reconciler.Object, error) {
	entries, err := c.proxyEntries()
	var out []reconciler.Object
	for _, e := range entries {
		if e.managed {
			out = append(out, object.ProxyNeighbour{Address: e.address, Link: names[e.index]})
		}
	}
	return out, err
}

func (t *Target) applyProxyNeighbour(p object.ProxyNeighbour, remove bool) error {
	c, existing, err := t.findLink("", p.Link)
	switch {
	case remove && errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case remove:
		return ignore(c.setProxy(unix.RTM_DELNEIGH, 0, existing.index, p.Address), unix.ENOENT)
	}
	entries, err := c.proxyEntries()
	if err != nil {
		return err
	}
	for _, e := range entries {
		// The kernel would overwrite its protocol number without an error.
		if e.address == p.Address && e.index == existing.index && !e.managed {
			return &reconciler.ConflictError{Conflict: reconciler.Conflict{
				Key:    p.Key(),
				What:   fmt.Sprintf("a proxy neighbour %s on %s already exists and was not created by poplin", p.Address, p.Link),
				Remedy: text.Command("ip neighbour delete proxy %s dev %s", p.Address.String(), p.Link),
			}}
		}
	}
	return c.setProxy(unix.RTM_NEWNEIGH, unix.NLM_F_CREATE, existing.index, p.Address)
}

// setProxy creates or deletes a proxy neighbour with poplin's protocol number,
// which the library cannot send.
func (c *conn) setProxy(kind, flags, index int, address netip.Addr) error {
	family := unix.AF_INET
	if address.Is6() {
		family = unix.AF_INET6
	}
	_, err := c.request(kind, flags|unix.NLM_F_ACK,
		&netlink.Ndmsg{Family: uint8(family), Index: uint32(index), State: netlink.NUD_PERMANENT, Flags: netlink.NTF_PROXY},
		nl.NewRtAttr(netlink.NDA_DST, address.AsSlice()), nl.NewRtAttr(netlink.NDA_PROTOCOL, []byte{object.RouteProtocol}))
	return err
}
