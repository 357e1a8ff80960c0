package projects

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/monitor/sockets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
)

// isIdle reports whether a container is known to have no client on Poplin's network. A proxy closes its idle connections
// to an endpoint that it avoids, so its open ones are requests.
func (p *Projects) isIdle(c containers.Container) bool {
	table, err := c.Sockets(p.o.Enter)
	return err == nil && !hasClient(table, c.Addresses)
}

// hasClient reports whether another host is connected to a listener at one of some addresses.
func hasClient(table []sockets.Socket, addresses []netip.Addr) bool {
	listens := map[uint16]bool{}
	for _, s := range table {
		if s.State == sockets.Listen {
			listens[s.Local.Port()] = true
		}
	}

	return slices.ContainsFunc(table, func(s sockets.Socket) bool {
		isOpen := s.State == sockets.Established || s.State == sockets.SynReceived || s.State == sockets.FinWait1
		return isOpen && listens[s.Local.Port()] && slices.Contains(addresses, s.Local.Addr()) && s.Remote.Addr() != s.Local.Addr()
	})
}
