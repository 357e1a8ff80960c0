package firewall

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// locator finds the links of a packet of which only the addresses are known.
type locator struct {
	host     hostfit.Access
	rules    access.Ruleset
	networks []host.Network
	routes   host.Routes
}

func newLocator(h hostfit.Access, r access.Ruleset) locator {
	return locator{host: h, rules: r, networks: host.Networks(r.Engines), routes: host.Routes{}}
}

// bridgeTo returns access.Packet.Bridge for the address of a container or a pod, and otherwise "".
func (l locator) bridgeTo(a netip.Addr) string {
	if _, isLocal := slices.BinarySearchFunc(l.host.Addresses, a, netip.Addr.Compare); isLocal {
		return ""
	}
	if l.rules.Pods.Contains(a) {
		return access.ClusterBridge
	}
	return lists.First(l.networks, func(n host.Network) bool { return n.Prefix.Contains(a) }).Bridge
}

// packetOf returns the first packet of a connection.
func (l locator) packetOf(c nft.Connection) access.Packet {
	return access.Packet{
		Link: l.routes.LinkTo(c.From.Addr()), Protocol: c.Protocol, Source: c.From, Destination: c.To, Bridge: l.bridgeTo(c.To.Addr()),
	}
}

// connections returns those that the rules check. It leaves out most of those between pods, which no entry concerns.
func (l locator) connections(ctx context.Context) ([]nft.Connection, error) {
	restricted := access.Ruleset{Grants: lists.Filter(l.rules.Grants, access.Grant.IsForNobody)}

	return host.Incoming(ctx, l.host, func(c nft.Connection) bool {
		switch l.bridgeTo(c.To.Addr()) {
		case "":
			return restricted.Restricts(c.Protocol, c.To)
		case access.ClusterBridge:
			return !l.rules.Pods.Contains(c.From.Addr())
		}
		return true
	})
}

// addOpenClients adds the clients that have a connection now to a host.
func addOpenClients(ctx context.Context, h *hostfit.Access, r access.Ruleset) error {
	l := newLocator(*h, r)
	connections, err := l.connections(ctx)

	seen := map[hostfit.RoutedClient]bool{}
	var clients []hostfit.RoutedClient

	for _, c := range lists.Filter(connections, func(c nft.Connection) bool { return c.IsOpen }) {
		p := l.packetOf(c)
		client := hostfit.RoutedClient{Bridge: p.Bridge}
		client.Client = hostfit.Client{Address: c.From.Addr(), Link: p.Link, Protocol: c.Protocol, Port: c.To.Port(), To: c.To.Addr()}

		if !seen[client] {
			seen[client] = true
			clients = append(clients, client)
		}
	}

	slices.SortFunc(clients, func(a, b hostfit.RoutedClient) int {
		return cmp.Or(a.Address.Compare(b.Address), cmp.Compare(a.Port, b.Port))
	})
	addClients(h, clients)
	return err
}

// addClients adds each client to the list of a host that has its kind.
func addClients(h *hostfit.Access, clients []hostfit.RoutedClient) {
	for _, c := range clients {
		if c.Bridge == "" {
			h.Clients = append(h.Clients, c.Client)
		} else {
			h.RoutedClients = append(h.RoutedClients, c)
		}
	}
}

// isSSH reports whether a packet is for the SSH server of a host.
func isSSH(h hostfit.Access, p access.Packet) bool {
	isAddress := len(h.SSHAddresses) == 0 || slices.Contains(h.SSHAddresses, p.Destination.Addr())
	return p.Protocol == schema.TCP && p.Bridge == "" && isAddress && slices.Contains(h.SSHPorts, p.Destination.Port())
}

// addSessions adds the clients whose connection to SSH has outlasted their access.
func addSessions(ports []view.Port, l locator) error {
	listed, err := sockets.Connections()

	for _, s := range listed {
		if s.State != sockets.Established || !slices.Contains(l.host.SSHPorts, s.Local.Port()) {
			continue
		}

		packet := l.packetOf(nft.Connection{Protocol: schema.TCP, From: s.Remote, To: s.Local})
		for i, p := range ports {
			if portsOf(p) == access.Port(schema.TCP, s.Local.Port()) && isOn(p, s.Local.Addr()) && l.rules.Drops(packet) {
				ports[i].Sessions = lists.AppendNew(p.Sessions, s.Remote.Addr())
			}
		}
	}
	return err
}
