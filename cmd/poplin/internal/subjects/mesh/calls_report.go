package mesh

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// closedFrom is the number of failed tries in a row that make an advertised port count as closed.
	closedFrom = 3
	// recheckAfter is the pause between further tries. Each loses packets for a moment, but only a try shows the repair.
	recheckAfter = 10 * time.Minute
)

// siteAddresses has the addresses of this host and of its router.
type siteAddresses []netip.Addr

func siteAddressesOf(in round.Inputs, result round.Result, self *schema.Node, here sighting) siteAddresses {
	out := slices.Concat(result.Host.Underlay.Addresses, in.NodeNames[self.AdvertiseName], round.UnderlayAddresses(self))
	for _, at := range here.public {
		out = append(out, at.Addr())
	}
	return out
}

// has reports whether packets to an address stay inside the site.
func (s siteAddresses) has(a netip.Addr) bool {
	return a.IsPrivate() || slices.ContainsFunc(s, func(own netip.Addr) bool { return own == a || netip.PrefixFrom(own, 64).Contains(a) })
}

// portCheck tests an advertised port while the peer answers at the overlay's port of the same address.
//
// The fallback alone proves nothing: the peer may have been down during the call, or may have called first.
// So only the tries of calls.reconsider count, which begin while the peer answers.
type portCheck struct {
	// isExempt says that this node cannot judge the port.
	isExempt bool
	// bypass is the endpoint of the last answer if only its port differs from the first way, or else the zero value.
	bypass   netip.AddrPort
	failures int
}

func (c portCheck) isClosed() bool { return c.bypass.IsValid() && c.failures >= closedFrom }

// exempt spares the first way the check if it needs hairpin NAT, or has IPv6, whose ports routers do not translate.
func (c *calls) exempt(own siteAddresses) {
	c.check.isExempt = len(c.ways) == 0 || c.ways[0].to.Addr().Is6() || own.has(c.ways[0].to.Addr())
}

// checkPort notes the endpoint of the session once an answer has confirmed it.
func (c *calls) checkPort(at netip.AddrPort, path pings) {
	if len(c.ways) == 0 || !path.waiting.IsZero() {
		return
	}

	c.check.bypass = netip.AddrPort{}
	switch first := c.ways[0].to; {
	case at == first || c.check.isExempt:
		c.check.failures = 0
	case at.Addr() == first.Addr() && c.current() == (way{to: at}): // from a fresh port, a try would change both ports
		c.check.bypass = at
	}
}

// countFailure records a try of the first way that got no answer.
func (c *calls) countFailure(path pings) {
	if !c.check.bypass.IsValid() || path.loss.isHigh {
		return
	}

	c.check.failures++
	c.pause = returnAfter
	if c.check.isClosed() {
		c.pause = recheckAfter
	}
}

// isChecking reports whether the first way needs tries even if the peer is no relay.
func (c *calls) isChecking() bool { return c.check.bypass.IsValid() || c.fallback > 0 }

// portProblems reports the advertised ports that do not lead to their nodes.
func (m *Mesh) portProblems() []record.Problem {
	var out []record.Problem
	for _, name := range slices.Sorted(maps.Keys(m.peers)) {
		p := m.peers[name]
		if !p.calls.check.isClosed() || !m.hasDirectPath(p) {
			continue
		}

		closed, open := p.calls.ways[0].to, p.calls.check.bypass.Port()
		out = append(out, record.Problem{
			Code: "advertised-port-closed", Subject: "peer " + name,
			What: fmt.Sprintf("%s answers at port %d, but not at its advertised endpoint %s, which the files of its clients get",
				name, open, closed),
			Remedy: fmt.Sprintf("forward UDP port %d on the router of %s to port %d of that host, or correct advertise in its Node and the "+
				"clients' files; if other sites reach that port, let it through this site's firewall; this node tries it every %.0f minutes",
				closed.Port(), name, open, recheckAfter.Minutes()),
		})
	}
	return out
}
