//go:build linux

package lab

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// DefaultNodes returns node-1 to node-count with the addresses 192.0.2.1 … and
// 2001:db8::1 … (documentation ranges, RFC 5737 and RFC 3849).
func DefaultNodes(count int) ([]*schema.Node, error) {
	if count < 1 || count > 250 {
		return nil, fmt.Errorf("%d nodes: want 1 to 250", count)
	}
	v6 := netip.MustParseAddr("2001:db8::").As16()
	nodes := make([]*schema.Node, count)
	for i := range nodes {
		v6[15] = byte(i + 1)
		nodes[i] = &schema.Node{Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), netip.AddrFrom16(v6)}}
		nodes[i].Name.Name = fmt.Sprintf("node-%d", i+1)
	}
	return nodes, nil
}

// Topology returns the nodes as hosts on the underlay, and the client. The
// client has .254 in each /24 and ::254 in each /64 of a node. It is the
// default gateway of all nodes, because a host without a default route cannot
// send to a cluster IP. If the nodes are in several networks, it routes between
// them.
func Topology(nodes []*schema.Node) ([]Host, error) {
	client := Host{Name: ClientName}
	owner := map[netip.Addr]string{}
	var hosts []Host
	for _, n := range nodes {
		host := Host{Name: n.Name.Name, Addresses: n.Addresses}
		if host.Name == ClientName {
			return nil, fmt.Errorf("a node cannot be named %q in the lab", ClientName)
		}
		for _, a := range n.Addresses {
			if other, taken := owner[a]; taken {
				return nil, fmt.Errorf("nodes %s and %s have one address %s", other, host.Name, a)
			}
			owner[a] = host.Name
			gateway := clientAddress(a)
			if !slices.Contains(client.Addresses, gateway) {
				sameFamily := func(b netip.Addr) bool { return a.Is4() == b.Is4() }
				client.Forwards = client.Forwards || slices.ContainsFunc(client.Addresses, sameFamily)
				client.Addresses = append(client.Addresses, gateway)
			}
			host.Gateways = append(host.Gateways, gateway)
		}
		hosts = append(hosts, host)
	}
	for _, a := range client.Addresses {
		if name, taken := owner[a]; taken {
			return nil, fmt.Errorf("node %s: address %s is the lab client's", name, a)
		}
	}
	return append(hosts, client), nil
}

// clientAddress returns the client's address in the network of an address.
func clientAddress(a netip.Addr) netip.Addr {
	if a.Is4() {
		b := a.As4()
		b[3] = 254
		return netip.AddrFrom4(b)
	}
	b := a.As16()
	clear(b[8:])
	b[14], b[15] = 0x02, 0x54
	return netip.AddrFrom16(b)
}
