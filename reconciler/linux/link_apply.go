package linux

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// setLink creates a link, or changes an existing one to match want.
func (t *Target) setLink(want object.Link) error {
	c, err := t.connectionTo(want.Netns)
	if err != nil {
		return err
	}
	existing, ok, err := c.link(want.Name)
	if err != nil {
		return err
	}
	if ok && !t.isManagedLink(existing) && !isPodEnd(want, existing) {
		return &reconciler.ConflictError{Conflict: linkConflict(want.Netns, existing)}
	}
	if ok && want.Netns == "" {
		have, err := t.linkObject(existing)
		if err != nil {
			return err
		}
		if want.Replaces(have) {
			if err := c.deleteLink(existing.index); err != nil {
				return fmt.Errorf("deleting what is there: %w", err)
			}
			ok = false
		}
	}
	if !ok {
		if err := t.createLink(c, want); err != nil {
			return err
		}
		if existing, ok, err = c.link(want.Name); err != nil || !ok {
			return errors.Join(errors.New("the new link is gone"), err)
		}
		// A bridge forwards no IPv6 to pods while its link-local address is tentative.
		_ = writeSysctl("net/ipv6/conf/"+want.Name+"/accept_dad", "0") // missing without IPv6
	}
	return c.configure(want, existing)
}

// isPodEnd reports whether the existing link is the pod's end of a new veth
// pair. The kernel creates it with the host's end, and it has no alias yet.
func isPodEnd(want object.Link, existing kernelLink) bool {
	return want.Netns != "" && want.Type == object.LinkVeth && existing.Type() == "veth" &&
		existing.alias == "" && existing.peerNSID >= 0
}

// linkObject converts a link of the host, including its veth peer.
func (t *Target) linkObject(l kernelLink) (object.Link, error) {
	o := l.object("", nil)
	for _, p := range t.pods {
		if o.Type != object.LinkVeth || p.nsid < 0 || p.nsid != l.peerNSID {
			continue
		}
		links, err := p.conn.links()
		if err != nil {
			return o, err
		}
		o.Peer, o.PeerNetns = indexNames(links)[l.peerLink], p.name
	}
	return o, nil
}

// createLink creates a link. The kernel takes no alias for a link that it
// creates, so the link is in newLinkGroup until configure has set the alias: if
// the daemon is killed in between, the next one recognizes the link by its group.
func (t *Target) createLink(c *conn, want object.Link) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.Group = want.Name, newLinkGroup
	if mac := wantedMAC(want); hasMAC(want.Type) {
		attrs.HardwareAddr = mac[:]
	}
	var link netlink.Link
	switch {
	case want.Netns != "":
		return errors.New("the host's end of the pair is missing")
	case want.Type == object.LinkTUN:
		return createTUN(want)
	case want.Type == object.LinkVXLAN:
		return c.createVXLAN(want)
	case want.Type == object.LinkBridge:
		// Disable multicast snooping: there is no querier, and neighbour
		// discovery must reach every port. Do not forget the port of an idle pod
		// for 30 days instead of 5 minutes: all pods would get its packets.
		ageing := uint32(30 * 24 * 3600 * 100) // in 1/100 s
		link = &netlink.Bridge{LinkAttrs: attrs, MulticastSnooping: new(bool), AgeingTime: &ageing}
	case want.Type == object.LinkVeth && want.PeerNetns == "":
		return c.createHostPair(want.Name)
	case want.Type == object.LinkVeth:
		p := t.pods[want.PeerNetns]
		if p == nil {
			return fmt.Errorf("netns %s is missing", want.PeerNetns)
		}
		link = &netlink.Veth{LinkAttrs: attrs, PeerName: want.Peer, PeerNamespace: netlink.NsFd(p.file.Fd()), PeerTxQLen: -1}
	case want.Type == object.LinkWireGuard:
		link = &netlink.Wireguard{LinkAttrs: attrs} // package wireguard sets keys and peers
	default:
		return fmt.Errorf("links of type %q are not known", want.Type)
	}
	return c.LinkAdd(link)
}

// createTUN creates a persistent TUN device in the process's network
// namespace. A process that attaches to it must use the same multi-queue flag.
//
// Every user may open /dev/net/tun and attach to a device without an owner,
// and setting an owner later does not detach anybody. So createTUN creates the
// device in a private network namespace and moves it when it is complete.
// After an error the device disappears with that namespace.
func createTUN(want object.Link) error {
	private, err := newNetns()
	if err != nil {
		return err
	}
	defer private.Close()
	return inNetnsFile(private, func() error {
		c, err := newConn()
		if err != nil {
			return err
		}
		defer c.Close()
		tun := &netlink.Tuntap{
			LinkAttrs: netlink.LinkAttrs{Name: want.Name}, Mode: netlink.TUNTAP_MODE_TUN, Flags: netlink.TUNTAP_NO_PI,
			Owner: uint32(os.Geteuid()), Group: uint32(os.Getegid()),
		}
		if want.MultiQueue {
			tun.Flags |= netlink.TUNTAP_MULTI_QUEUE
		}
		if err := c.LinkAdd(tun); err != nil {
			return fmt.Errorf("creating TUN device: %w", err)
		}
		if err := c.LinkSetAlias(tun, want.Alias+ownedMark); err != nil {
			return fmt.Errorf("marking TUN device: %w", err)
		}
		if err := c.LinkSetNsPid(tun, os.Getpid()); err != nil {
			return fmt.Errorf("moving TUN device: %w", err)
		}
		return nil
	})
}

// hasMAC reports whether links of a type have a link-layer address.
func hasMAC(t object.LinkType) bool {
	return t != object.LinkTUN && t != object.LinkWireGuard
}

// wantedMAC returns the desired MAC address of a link.
func wantedMAC(want object.Link) object.MAC {
	if want.MAC == (object.MAC{}) {
		return defaultMAC(want.Netns, want.Name)
	}
	return want.MAC
}

// configure changes the properties of a link that differ from want. It
// isolates a bridge port before it sets the link up.
func (c *conn) configure(want object.Link, existing kernelLink) error {
	master := 0
	if want.Master != "" {
		m, ok, err := c.link(want.Master)
		if err != nil || !ok {
			return errors.Join(fmt.Errorf("link %s is missing", want.Master), err)
		}
		master = m.index
	}
	attrs := existing.Attrs()
	vxlan, isVXLAN := existing.Link.(*netlink.Vxlan)
	mac, queue, newPort := wantedMAC(want), cmp.Or(want.QueueLength, defaultQueue(want.Type)), master != existing.masterIndex
	maxSegments := cmp.Or(want.MaxSegments, defaultMaxSegments)
	for _, s := range []struct {
		differs bool
		set     func() error
	}{
		{want.Alias != existing.alias, func() error { return c.LinkSetAlias(existing, want.Alias) }},
		{attrs.Group == newLinkGroup, func() error { return c.LinkSetGroup(existing, 0) }},
		{want.MTU != 0 && want.MTU != attrs.MTU, func() error { return c.LinkSetMTU(existing, want.MTU) }},
		{hasMAC(want.Type) && string(mac[:]) != string(attrs.HardwareAddr), func() error { return c.LinkSetHardwareAddr(existing, mac[:]) }},
		{queue != attrs.TxQLen, func() error { return c.LinkSetTxQLen(existing, queue) }},
		{want.Type == object.LinkVeth && maxSegments != int(attrs.GSOMaxSegs), func() error { return c.LinkSetGSOMaxSegs(existing, maxSegments) }},
		{newPort, func() error { return c.LinkSetMasterByIndex(existing, master) }},
		{master != 0 && (newPort || want.Hairpin != existing.hairpin), func() error { return c.LinkSetHairpin(existing, want.Hairpin) }},
		{master != 0 && (newPort || want.Isolated != existing.isolated), func() error { return c.LinkSetIsolated(existing, want.Isolated) }},
		{master != 0 && (newPort || existing.unfiltered), func() error { return c.LinkSetBRSlaveGroupFwdMask(existing, forwardGroups) }},
		{isVXLAN && attrs.RawFlags&unix.IFF_MULTICAST != 0, func() error { return c.LinkSetMulticastOff(existing) }},
		{attrs.RawFlags&unix.IFF_UP == 0, func() error { return c.LinkSetUp(existing) }},
		{want.CallIPTables != existing.callIPTables || want.CallIP6Tables != existing.callIP6Tables, func() error { return c.setCallIPTables(existing.index, want) }},
		{isVXLAN && (toAddr(vxlan.SrcAddr) != want.Local || vxlan.Learning), func() error { return c.changeVXLAN(existing.index, want) }},
		{isVXLAN && want.ChecksumOffload != checksumOffload(want.Name), func() error { return setChecksumOffload(want.Name, want.ChecksumOffload) }},
	} {
		if !s.differs {
			continue
		}
		if err := s.set(); err != nil {
			return err
		}
	}
	return nil
}

// setCallIPTables sets whether a bridge passes packets to iptables. The
// library has no function for it.
func (c *conn) setCallIPTables(index int, want object.Link) error {
	flag := map[bool][]byte{false: {0}, true: {1}}
	return c.setInfo(index, string(object.LinkBridge), map[int][]byte{
		nl.IFLA_BR_NF_CALL_IPTABLES: flag[want.CallIPTables], nl.IFLA_BR_NF_CALL_IP6TABLES: flag[want.CallIP6Tables],
	})
}

// deleteManagedLink deletes a managed link. It leaves a foreign link alone. A
// missing link is success.
func (t *Target) deleteManagedLink(l object.Link) error {
	c, err := t.connectionTo(l.Netns)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	existing, ok, err := c.link(l.Name)
	if err != nil || !ok || !t.isManagedLink(existing) {
		return err
	}
	return c.deleteLink(existing.index)
}

// EnableHairpin lets the ports of another program's bridge receive the packets that
// they sent, and makes the bridge use br_netfilter; see object.Hairpin.
func EnableHairpin(bridge string) error {
	c, err := newConn()
	if err != nil {
		return err
	}
	defer c.Close()
	master, found, err := c.link(bridge)
	if err != nil || !found {
		return err
	}

	links, err := c.links()
	if master.bypassesNetfilter() {
		err = errors.Join(err, c.setCallIPTables(master.index, object.Link{CallIPTables: true, CallIP6Tables: true}))
	}

	for _, l := range links {
		if l.masterIndex == master.index && !l.hairpin {
			err = errors.Join(err, c.LinkSetHairpin(l, true))
		}
	}
	return err
}

func (c *conn) deleteLink(index int) error {
	return ignore(c.LinkDel(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}}), unix.ENODEV)
}

// connectionTo returns the connection to a pod's namespace, or to the host's
// for "". The error is os.ErrNotExist if there is no such namespace.
func (t *Target) connectionTo(netns string) (*conn, error) {
	if netns == "" {
		return t.host, nil
	}
	p := t.pods[netns]
	if p == nil {
		return nil, fmt.Errorf("netns %s is missing: %w", netns, os.ErrNotExist)
	}
	return p.conn, nil
}
