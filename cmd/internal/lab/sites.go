//go:build linux

package lab

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// siteLink is the link of a router to its site.
const siteLink = "lan"

// routerLabel is the label of a Node that selects another kind of router for its site.
const routerLabel = "lab.poplin/router"

// siteOf returns the site of a node in a mesh, or "" for a public node. A node without a public address is
// behind the router of its zone, or behind one of its own.
func siteOf(n *schema.Node) string {
	isPrivate := len(n.Addresses) == 0 || n.Addresses[0].Is4() && n.Addresses[0].IsPrivate()
	if (n.Relay && !isForwarded(n)) || n.External || !isPrivate {
		return ""
	}
	return cmp.Or(n.Labels[schema.ZoneLabel], n.Name.Name)
}

// siteTopology is like Topology for a mesh. The routers follow the nodes, and the client is the internet between them.
func siteTopology(nodes []*schema.Node) ([]Host, error) {
	var sites []string
	var public []*schema.Node
	for _, n := range nodes {
		if site := siteOf(n); site == "" {
			public = append(public, publicNode(n))
		} else if !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}

	for i, site := range sites {
		router := &schema.Node{Addresses: []netip.Addr{netip.AddrFrom4([4]byte{198, 18, byte(i), 2})}} // RFC 2544
		router.Addresses = append(forwardedAddresses(nodes, site), router.Addresses...)[:1]
		router.Name.Name = site + "-router"
		public = append(public, router)
	}

	outside, err := Topology(public)
	if err != nil {
		return nil, err
	}
	routers := outside[len(public)-len(sites) : len(public)]

	var hosts []Host
	for _, n := range nodes {
		i := slices.Index(sites, siteOf(n))
		if i < 0 {
			hosts = append(hosts, outside[slices.IndexFunc(outside, func(h Host) bool { return h.Name == n.Name.Name })])
			continue
		}

		host, err := siteHost(n, sites[i], hosts)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, host)

		routers[i].Routes, routers[i].Forwards = sites[i], true
		routers[i].SiteAddresses = lists.AppendNew(routers[i].SiteAddresses, host.Gateways[0])

		switch kind := n.Labels[routerLabel]; kind {
		case "":
		case "random-ports":
			routers[i].RandomPorts = true
		case "no-firewall":
			routers[i].NoFirewall = true
		default:
			return nil, fmt.Errorf("node %s: the label %s must be random-ports or no-firewall, not %q", n.Name.Name, routerLabel, kind)
		}
	}
	return slices.Concat(hosts, routers, outside[len(public):]), nil
}

// publicNode gives a node the address at which the others look for it: the lab has no 1:1 NAT.
func publicNode(n *schema.Node) *schema.Node {
	out := *n
	if a := n.Advertise.Addr(); a.IsValid() && !slices.Contains(n.Addresses, a) {
		out.Addresses = append(slices.Clone(n.Addresses), a)
	}
	return &out
}

// siteHost returns a node behind a router. Without an address, it gets the first free one from 192.168.1.10 on.
func siteHost(n *schema.Node, site string, others []Host) (Host, error) {
	isTaken := func(a netip.Addr) bool {
		return a == clientAddress(a) || slices.ContainsFunc(others, func(h Host) bool { return h.Site == site && h.Addresses[0] == a })
	}

	a := netip.AddrFrom4([4]byte{192, 168, 1, 10})
	for isTaken(a) {
		a = a.Next()
	}

	if len(n.Addresses) > 0 {
		if a = n.Addresses[0]; isTaken(a) {
			return Host{}, fmt.Errorf("node %s: another host of the site %s has the address %s", n.Name.Name, site, a)
		}
	}
	return Host{Name: n.Name.Name, Site: site, Addresses: []netip.Addr{a}, Gateways: []netip.Addr{clientAddress(a)}}, nil
}

// network returns the bridge of a site, or the underlay for "".
func (k *keeper) network(site string) (underlay, error) {
	if u, exists := k.networks[site]; exists {
		return u, nil
	}

	name := bridgeName
	if site != "" {
		name = fmt.Sprint("site-", len(k.networks))
	}

	u, err := makeUnderlay(name)
	k.networks[site] = u
	return u, err
}

// connectSite makes the host a router like those at home: it masquerades its site, and drops what nobody has asked for.
func (h *initHost) connectSite() error {
	link, err := netlink.LinkByName(siteLink)
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	for _, a := range h.SiteAddresses {
		err = cmp.Or(err, netlink.AddrAdd(link, underlayAddress(a)))
	}
	if err != nil {
		return fmt.Errorf("link %s: %w", siteLink, err)
	}

	conn, err := nftables.New()
	if err != nil {
		return err
	}
	table := conn.AddTable(&nftables.Table{Name: "router", Family: nftables.TableFamilyIPv4})

	add := func(chain nftables.Chain, side expr.MetaKey, rest ...expr.Any) {
		chain.Table = table
		outside := []expr.Any{&expr.Meta{Key: side, Register: 1}, &expr.Cmp{Register: 1, Data: []byte(hostLink + "\x00")}}
		conn.AddRule(&nftables.Rule{Table: table, Chain: conn.AddChain(&chain), Exprs: append(outside, rest...)})
	}

	add(nftables.Chain{
		Name: "out", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	}, expr.MetaKeyOIFNAME, &expr.Masq{FullyRandom: h.RandomPorts})

	for port, to := range h.ForwardedPorts {
		add(nftables.Chain{
			Name: "ports", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest,
		}, expr.MetaKeyIIFNAME, forwardPort(port, to)...)
	}
	if h.NoFirewall {
		return conn.Flush()
	}

	zero := make([]byte, 4)
	add(nftables.Chain{
		Name: "in", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityFilter,
	}, expr.MetaKeyIIFNAME, &expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, &expr.Cmp{Register: 1, Data: []byte{expr.CtDirOriginal}},
		&expr.Ct{Key: expr.CtKeySTATUS, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binary.NativeEndian.AppendUint32(nil, statusDNAT), Xor: zero},
		&expr.Cmp{Register: 1, Data: zero},
		&expr.Verdict{Kind: expr.VerdictDrop})

	return conn.Flush()
}
