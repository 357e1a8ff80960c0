package host

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Inventory is what a host does for other machines before it gets a firewall.
type Inventory struct {
	Host hostfit.Access
	// Served has the ports of programs and containers, without those of SSH and Poplin. It is sorted by protocol and port.
	Served []Served
	// Doubts says why entries for these ports may not be enough, such as "it runs VRRP".
	Doubts []string
}

// Served is a range of ports that other machines can use.
type Served struct {
	schema.Ports
	// Address is unspecified for all addresses of the host.
	Address netip.Addr
	// Program is "" for a socket of the kernel.
	Program string
}

const (
	// firstEphemeralPort is where Linux begins to choose the ports of clients by default.
	firstEphemeralPort = 32768

	ftpPort, dhcpServerPort, ikePort = 21, 67, 500
)

var (
	// discoveryPorts are those of DHCP clients, mDNS and LLMNR, with which a host joins its network. They serve nobody.
	discoveryPorts = []uint16{68, 546, 5353, 5355}
	// udpClients are the programs that send from unconnected sockets with an ephemeral port. Linux cuts their names.
	udpClients = []string{
		"avahi-daemon", "chronyd", "dhclient", "dnsmasq", "named", "rsyslogd", "systemd-resolve", "systemd-timesyn", "unbound",
	}
	// moshPorts are those from which each session of mosh takes one.
	moshPorts = schema.PortRange{First: 60000, Last: 61000}
)

// Inspect returns the inventory of this host.
func Inspect(ctx context.Context, node string) (Inventory, error) {
	if os.Geteuid() != 0 {
		return Inventory{}, errors.New("only root sees its programs")
	}

	var reader Reader
	h, hostErr := reader.Read(node)
	tcp, tcpErr := reader.TCPListeners()
	udp, udpErr := UDPListeners()
	raw, rawErr := RawListeners()
	links, linksErr := readNetworks(h)
	if err := errors.Join(hostErr, tcpErr, udpErr, rawErr, linksErr); err != nil {
		return Inventory{}, err
	}

	served := findServed(h, lists.Filter(slices.Concat(tcp, udp), func(l Listener) bool { return !links.isInside(l.Local.Addr()) }))
	doubts := slices.Concat(links.doubts(ctx), doubtsOfProtocols(raw), doubtsOfPorts(served), doubtsOfTranslations(ctx))
	return Inventory{Host: h, Served: served, Doubts: doubts}, nil
}

// findServed leaves out the listeners that need no entry.
func findServed(h hostfit.Access, listeners []Listener) []Served {
	var out []Served
	for _, l := range listeners {
		port := l.Local.Port()
		isSSH := l.Protocol == schema.TCP && slices.Contains(h.SSHPorts, port) && !l.Owner.isEngine()
		isClient := l.Protocol == schema.UDP && port >= firstEphemeralPort && slices.Contains(udpClients, l.Owner.Name)
		isDiscovery := slices.Contains(discoveryPorts, port) && (l.Protocol == schema.UDP || l.Owner.Name == "systemd-resolve")

		if isSSH || isClient || isDiscovery || l.Owner.Name == "poplin" || servesOnlyGuests(h, l, listeners) {
			continue
		}

		s := Served{schema.Ports{Protocol: l.Protocol, PortRange: schema.PortRange{First: port, Last: port}}, l.Local.Addr(), l.Owner.Program()}
		if l.Owner.Name == "mosh-server" && moshPorts.Contains(port) {
			s.PortRange = moshPorts
		}
		out = append(out, s)
	}

	slices.SortStableFunc(out, func(a, b Served) int {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.First, b.First))
	})
	return out
}

// servesOnlyGuests recognizes the DHCP server of libvirt, LXC and Incus. Its socket has no address, but is bound to their bridge.
func servesOnlyGuests(h hostfit.Access, l Listener, outside []Listener) bool {
	isDNS := func(other Listener) bool { return other.Owner.Name == l.Owner.Name && other.Protocol == schema.TCP }
	return len(h.Guests) > 0 && l.Owner.Name == "dnsmasq" && l.Local.Port() == dhcpServerPort && !slices.ContainsFunc(outside, isDNS)
}

// doubtsOfPorts names the servers that need more than the ports on which they listen now.
func doubtsOfPorts(served []Served) (doubts []string) {
	for _, s := range served {
		switch {
		case s.Protocol == schema.UDP && s.First == ikePort:
			doubts = lists.AppendNew(doubts, "it runs a VPN (IPsec)")
		case s.Protocol == schema.TCP && s.First == ftpPort:
			doubts = lists.AppendNew(doubts, "it runs FTP, which opens further ports for each transfer")
		case s.Program == "rpc.mountd":
			doubts = lists.AppendNew(doubts, "it serves NFS, whose ports may change at each start")
		}
	}
	return doubts
}

// doubtsOfTranslations names the host's own DNAT and REDIRECT rules. Their ports have no socket, so they get no entry.
func doubtsOfTranslations(ctx context.Context) []string {
	chains, err := nft.PortForwardChains(ctx)
	switch {
	case len(chains) > 0:
		return []string{"it forwards or redirects ports (chain " + strings.Join(chains, ", chain ") + ")"}
	case err != nil:
		return []string{"its NAT rules cannot be read (" + strings.ReplaceAll(err.Error(), "\n", ", ") + ")"}
	}
	return nil
}

// doubtsOfProtocols names the protocols without ports that the firewall would drop.
func doubtsOfProtocols(raw []Listener) (doubts []string) {
	for _, l := range raw {
		if !slices.Contains([]schema.Protocol{access.ICMP, access.IGMP, access.ICMPv6}, l.Protocol) {
			doubts = lists.AppendNew(doubts, "it runs the protocol "+strings.ToUpper(l.Protocol.Name()))
		}
	}
	return doubts
}
