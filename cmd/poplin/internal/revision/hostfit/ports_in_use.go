package hostfit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// portClaim is a port of the host whose packets a Service or a pod gets.
type portClaim struct {
	protocol        schema.Protocol
	frontend        netip.AddrPort
	subject, remedy string
	// isOwn says that a program on this port may belong to the Service or the pod.
	isOwn bool
}

// listenersOn returns the sockets that lose their packets to a frontend. Docker and podman have one for each port that
// they publish, also without a proxy process.
func (c *checker) listenersOn(protocol schema.Protocol, frontend netip.AddrPort) []Listener {
	if c.listenersByPort == nil { // a container may publish thousands of ports
		c.listenersByPort = map[uint16][]Listener{}
		for _, l := range c.Listeners {
			c.listenersByPort[l.Address.Port()] = append(c.listenersByPort[l.Address.Port()], l)
		}
	}

	return slices.DeleteFunc(slices.Clone(c.listenersByPort[frontend.Port()]), func(l Listener) bool {
		return l.Protocol != protocol || !l.accepts(frontend)
	})
}

// mayBeInUse reports whether checkClaim can find anything. It saves the work of describing a claim.
func (c *checker) mayBeInUse(protocol schema.Protocol, frontend netip.AddrPort) bool {
	return c.Booting || len(c.listenersOn(protocol, frontend)) > 0
}

// checkClaim reports a claim on a port that may be in use.
func (c *checker) checkClaim(claim portClaim) {
	port := claim.frontend.Port()
	listeners := c.listenersOn(claim.protocol, claim.frontend)
	isSSH := slices.ContainsFunc(listeners, func(l Listener) bool { return l.SSH })

	f := Finding{
		Problem: record.Problem{Code: "port-taken", Subject: claim.subject, Critical: isSSH, Remedy: claim.remedy},
		takes:   resource{addresses: single(claim.frontend.Addr()), port: port, protocol: claim.protocol},
	}

	switch {
	case isSSH:
		f.What = fmt.Sprintf("%s takes %s from the host's SSH server", claim.subject, claim.frontend)
	case claim.isOwn:
		return
	case len(listeners) > 0:
		f.What = fmt.Sprintf("%s takes port %d/%s from a program of the host", claim.subject, port, claim.protocol)
		f.Remedy += fmt.Sprintf(", or stop or move the program or container; `ss -lntup sport = :%d` and `docker ps` show it", port)
	default:
		f.What = fmt.Sprintf("%s takes port %d/%s, which a program may need that has not started yet", claim.subject, port, claim.protocol)
		f.Remedy = "wait up to two minutes: the host has just booted"
		f.onlyIfNew = true
	}

	c.add(f)
}

// withoutDaemon returns the listeners except those that the daemon has for a revision. The next revision can only
// claim such a port if the daemon gives it up.
func withoutDaemon(listeners []Listener, c *schema.Config) []Listener {
	cluster := c.Cluster
	ports := map[schema.Protocol][]uint16{
		schema.TCP: {cluster.Gossip.Port, cluster.Metrics.Port},
		schema.UDP: {cluster.Gossip.Port, cluster.Overlay.Port, cluster.Overlay.RelayPort()},
	}
	for _, s := range c.Services {
		if s.HealthCheckNodePort != 0 {
			ports[schema.TCP] = append(ports[schema.TCP], s.HealthCheckNodePort)
		}
	}

	return slices.DeleteFunc(slices.Clone(listeners), func(l Listener) bool {
		return !l.SSH && slices.Contains(ports[l.Protocol], l.Address.Port())
	})
}
