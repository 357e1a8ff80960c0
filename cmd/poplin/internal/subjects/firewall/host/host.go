// Package host reads what the firewall needs to know about this host: its bridges, its listeners with their programs, and
// who is connected. It changes nothing.
package host

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Listener is a socket that waits for connections or datagrams.
type Listener struct {
	sockets.Socket
	// Owner is zero if no process has the socket.
	Owner Process
}

// Reader reads the host again and again. The zero value is ready for use, and it is safe for concurrent use.
type Reader struct {
	mu sync.Mutex
	// owners has the processes of the last listeners by inode, because finding one means reading all descriptors of the host.
	owners map[uint32]Process
}

// Read returns the addresses, the bridges and the SSH ports of this host.
func Read(node string) (hostfit.Access, error) { return new(Reader).Read(node) }

// Read is like the function Read.
func (r *Reader) Read(node string) (hostfit.Access, error) {
	h := hostfit.Access{Node: node}
	linkErr := readLinks(&h)

	listeners, err := r.TCPListeners()
	configured := hostfacts.ReadSSHPorts()

	h.SSHPorts, h.SSHAddresses = findSSH(listeners, configured)
	if h.HasSSH = len(h.SSHPorts) > 0; !h.HasSSH {
		h.SSHPorts = lists.Without(configured, lists.Map(listeners, func(l Listener) uint16 { return l.Local.Port() }))
	}
	return h, errors.Join(linkErr, err)
}

// findSSH returns where an SSH server listens for other hosts. There are no addresses if it listens on all.
// A container may have port 22 if the server has moved to another port or address.
func findSSH(listeners []Listener, configured []uint16) (ports []uint16, addresses []netip.Addr) {
	for _, l := range listeners {
		isConfigured := slices.Contains(configured, l.Local.Port()) && !l.Owner.isEngine()

		// Any user can give a process the name of the server, or take a high port of its configuration.
		if l.UID == 0 && !l.Local.Addr().IsLoopback() && (isConfigured || l.Owner.isSSHServer()) {
			ports = lists.AppendNew(ports, l.Local.Port())
			addresses = lists.AppendNew(addresses, l.Local.Addr())
		}
	}

	slices.Sort(ports)
	slices.SortFunc(addresses, netip.Addr.Compare)

	if slices.ContainsFunc(addresses, netip.Addr.IsUnspecified) {
		return ports, nil
	}
	return ports, addresses
}

// TCPListeners returns the listeners of TCP.
func (r *Reader) TCPListeners() ([]Listener, error) {
	listed, err := sockets.Listeners(schema.TCP)

	r.mu.Lock()
	defer r.mu.Unlock()

	isNew := func(s sockets.Socket) bool {
		_, isKnown := r.owners[s.Inode]
		return !isKnown
	}
	if slices.ContainsFunc(listed, isNew) {
		r.owners = findOwners(listed, func(Process) bool { return true })
	}
	return withOwners(listed, r.owners), err
}

// UDPListeners returns the UDP sockets that are not connected. Some belong to clients, so their owners are not worth keeping.
func UDPListeners() ([]Listener, error) {
	listed, err := sockets.Listeners(schema.UDP)
	return withOwners(listed, findOwners(listed, func(Process) bool { return true })), err
}

func withOwners(listed []sockets.Socket, owners map[uint32]Process) []Listener {
	return lists.Map(listed, func(s sockets.Socket) Listener { return Listener{s, owners[s.Inode]} })
}

func readLinks(h *hostfit.Access) error {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("links: %w", err)
	}
	h.Engines, h.Guests = hostfacts.LocalBridges(links)

	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("addresses: %w", err)
	}

	for _, a := range addresses {
		if address, ok := netip.AddrFromSlice(a.IP); ok && address.Unmap().IsGlobalUnicast() {
			h.Addresses = append(h.Addresses, address.Unmap())
		}
	}

	slices.SortFunc(h.Addresses, netip.Addr.Compare)
	return nil
}

// LinkTo returns the link of the route to an address, or "". Packets from that address usually arrive there.
func LinkTo(a netip.Addr) string {
	if a.Zone() != "" {
		return a.Zone()
	}

	routes, err := netlink.RouteGet(net.IP(a.AsSlice()))
	if err != nil || len(routes) == 0 {
		return ""
	}

	link, err := netlink.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return ""
	}
	return link.Attrs().Name
}

// Routes looks up LinkTo once for each address.
type Routes map[netip.Addr]string

// LinkTo is like the function LinkTo.
func (r Routes) LinkTo(a netip.Addr) string {
	link, isKnown := r[a]
	if !isKnown {
		link = LinkTo(a)
		r[a] = link
	}
	return link
}
