//go:build linux

package lab

import (
	"fmt"

	"github.com/vishvananda/netlink"
)

const (
	bridgeName  = "underlay"
	hostLink    = "eth0"
	underlayMTU = 1500 // bytes
)

// underlay is the network between the hosts: a bridge in the keeper's network
// namespace with a port for each host. The bridge has no address, so the
// keeper's namespace never answers.
type underlay struct{ bridge *netlink.Bridge }

func makeUnderlay(name string) (underlay, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = name, underlayMTU
	snooping := false
	u := underlay{&netlink.Bridge{LinkAttrs: attrs, MulticastSnooping: &snooping}}
	err := netlink.LinkAdd(u.bridge) // sets the index
	if err != nil {
		return u, fmt.Errorf("link %s: %w", name, err)
	}
	err = writeSysctls([][2]string{
		// The keeper must not filter the hosts' frames.
		{"net/bridge/bridge-nf-call-iptables", "0"},
		{"net/bridge/bridge-nf-call-ip6tables", "0"},
		{"net/bridge/bridge-nf-call-arptables", "0"},
		// The bridge must not get a link-local address.
		{"net/ipv6/conf/" + name + "/disable_ipv6", "1"},
	})
	if err != nil {
		return u, err
	}
	return u, netlink.LinkSetUp(u.bridge)
}

// connect gives a host its link, in the network namespace of a process.
func (u underlay) connect(port, link string, pid int) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU, attrs.MasterIndex = port, underlayMTU, u.bridge.Index
	err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: link, PeerNamespace: netlink.NsPid(pid)})
	if err != nil {
		return fmt.Errorf("link %s: %w", port, err)
	}
	return u.port(port, netlink.LinkSetUp)
}

// cut removes the host's port from the bridge. The host keeps carrier,
// addresses and routes but receives nothing, as after a failure elsewhere in
// the network. For a daemon that is harder to detect than a link that is down.
func (u underlay) cut(port string) error { return u.port(port, netlink.LinkSetNoMaster) }

// reconnect adds the port to the bridge again.
func (u underlay) reconnect(port string) error {
	return u.port(port, func(l netlink.Link) error { return netlink.LinkSetMaster(l, u.bridge) })
}

// isCut reports whether the host's port is removed from the bridge.
func (u underlay) isCut(port string) bool {
	link, err := netlink.LinkByName(port)
	return err == nil && link.Attrs().MasterIndex == 0
}

func (u underlay) port(name string, do func(netlink.Link) error) error {
	link, err := netlink.LinkByName(name)
	if err == nil {
		err = do(link)
	}
	if err != nil {
		return fmt.Errorf("link %s: %w", name, err)
	}
	return nil
}
