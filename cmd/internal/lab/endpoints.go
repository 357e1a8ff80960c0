//go:build linux

package lab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// statusDNAT is IPS_DST_NAT of conntrack.
const statusDNAT = 1 << 5

// isForwarded reports whether a node without a public address gets a port of its router.
func isForwarded(n *schema.Node) bool {
	a := n.Advertise.Addr()
	hasOwnPort := n.AdvertisePort != 0 && n.AdvertisePort != n.Advertise.Port()
	return n.AdvertiseName != "" || (hasOwnPort && a.Is4() && !slices.Contains(n.Addresses, a))
}

// forwardedAddresses returns the addresses that the documents give to the router of a site.
func forwardedAddresses(nodes []*schema.Node, site string) []netip.Addr {
	var out []netip.Addr
	for _, n := range nodes {
		if siteOf(n) == site && isForwarded(n) && n.AdvertiseName == "" {
			out = append(out, n.Advertise.Addr())
		}
	}
	return out
}

// addEndpoints lets the names and ports that nodes advertise lead to them. hosts begins with the nodes.
func addEndpoints(c *schema.Config, hosts []Host) {
	var lines string
	for i, n := range c.Nodes {
		if !isForwarded(n) {
			continue
		}

		outside := &hosts[i]
		if site := hosts[i].Site; site != "" {
			outside = &hosts[slices.IndexFunc(hosts, func(h Host) bool { return h.Routes == site })]
			if outside.ForwardedPorts == nil {
				outside.ForwardedPorts = map[uint16]netip.AddrPort{}
			}

			_, port := n.Endpoint(c.Cluster)
			outside.ForwardedPorts[port] = netip.AddrPortFrom(hosts[i].Addresses[0], c.Cluster.Overlay.Port)
		}

		for _, a := range outside.Addresses {
			if n.AdvertiseName != "" {
				lines += fmt.Sprintln(a, n.AdvertiseName)
			}
		}
	}

	for i := range hosts {
		hosts[i].HostsLines = lines
	}
}

// extendHostsFile adds lines to /etc/hosts. /etc must be the host's overlay.
func extendHostsFile(lines string) error {
	const path = "/etc/hosts"
	if lines == "" {
		return nil
	}

	before, _ := os.ReadFile(path) // it may be missing, or a symlink
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(path, append([]byte(lines), before...), 0o644)
}

// forwardPort returns the rule "udp dport PORT dnat to TO".
func forwardPort(port uint16, to netip.AddrPort) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_UDP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
		&expr.Immediate{Register: 1, Data: to.Addr().AsSlice()},
		&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, to.Port())},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
	}
}
