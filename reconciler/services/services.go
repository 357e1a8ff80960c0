// Package services computes the frontends of each Service, and their endpoints, from
// documents and the view. It is pure, and the only package that has these rules: the
// compiler of nftables elements, discovery and explain all use its result.
//
// The rules are those of Kubernetes (Service, EndpointSlice v1). Ready endpoints take
// connections. If none is ready, those that are terminating but still serving do.
package services

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Service is a Service with its frontends.
type Service struct {
	Document  *schema.Service
	Frontends []Frontend
	// Headless are the ready endpoints of a headless service.
	Headless []HeadlessEndpoint
	// HeadlessTotal is the number of endpoints of a headless service in any state.
	// It counts the family that has more of them.
	HeadlessTotal int
}

// Counts returns how many endpoints of a service take connections, and how many it
// has. An endpoint with several ports or addresses counts once.
func (s *Service) Counts() (ready, total int) {
	for _, f := range s.Frontends {
		if f.Kind == ClusterIP && f.Total > total {
			ready, total = f.Ready, f.Total
		}
	}
	if len(s.Headless) > 0 || s.HeadlessTotal > 0 {
		return headlessReady(s.Headless), s.HeadlessTotal
	}
	return ready, total
}

// FrontendKind is the kind of a frontend's address.
type FrontendKind uint8

// The kinds.
const (
	ClusterIP FrontendKind = iota + 1
	NodePort
	LoadBalancer
	ExternalIP
)

// Frontend is an address and port of a service. The address of a node port is the
// wildcard address, 0.0.0.0 or ::.
type Frontend struct {
	Kind     FrontendKind
	Family   schema.Family
	Address  netip.Addr
	Protocol schema.Protocol
	Port     uint16
	PortName string
	// Endpoints take new connections. They are sorted by address, without
	// duplicates.
	Endpoints []Endpoint
	// HashSlots is the number of slots for consistent hashing; 0: each connection
	// goes to a random endpoint.
	HashSlots int
	// NoLocalEndpoints says that Endpoints is empty only because
	// internalTrafficPolicy is Local and all endpoints are on other nodes.
	// Connections are then dropped, not refused.
	NoLocalEndpoints bool
	// ExternalLocal says that externalTrafficPolicy is Local: clients other than pods
	// and this host use only the endpoints in Local, which are on this node.
	ExternalLocal bool
	Local         []Endpoint
	// Standby are the endpoints that get no new connections, but keep their UDP flows.
	// Other frontends have them only if the service resets connections. They are then all of its
	// endpoints, ready or not, except for unused ones on a lost node. One that leaves this list loses its connections.
	Standby []Endpoint
	// Paused are the endpoints that get no new connections, but keep the affinity of their
	// clients for their return. Only frontends with session affinity have them.
	Paused []Endpoint
	// Affinity is the timeout of session affinity; 0: none.
	Affinity time.Duration
	// Restricted says that only clients in Sources may use the frontend.
	Restricted bool
	Sources    []netip.Prefix
	// Ready and Total count endpoints, for status.
	Ready, Total int
}

// Endpoint receives new connections in proportion to its weight.
type Endpoint struct {
	Target netip.AddrPort
	Weight int // at least 1
}

// String returns the address and port, and the weight unless it is 1.
func (e Endpoint) String() string {
	if e.Weight == 1 {
		return e.Target.String()
	}
	return fmt.Sprintf("%s*%d", e.Target, e.Weight)
}

// Equal reports whether two frontends are equal except for PortName, Ready and Total.
func (f Frontend) Equal(o Frontend) bool {
	return f.Kind == o.Kind && f.Family == o.Family && f.Address == o.Address && f.Protocol == o.Protocol &&
		f.Port == o.Port && f.HashSlots == o.HashSlots && f.NoLocalEndpoints == o.NoLocalEndpoints && f.ExternalLocal == o.ExternalLocal && f.Restricted == o.Restricted && f.Affinity == o.Affinity &&
		slices.Equal(f.Sources, o.Sources) && slices.Equal(f.Paused, o.Paused) &&
		slices.Equal(f.Endpoints, o.Endpoints) && slices.Equal(f.Local, o.Local) && slices.Equal(f.Standby, o.Standby)
}

func (r *Resolver) frontends(s *schema.Service) []Frontend {
	if s.Headless {
		return nil
	}
	var out []Frontend
	for _, port := range s.Ports {
		for _, address := range s.ClusterIPs {
			out = append(out, r.portFrontends(s, port, address)...)
		}
	}
	return out
}

// portFrontends returns the frontends of one port in the family of a cluster IP.
func (r *Resolver) portFrontends(s *schema.Service, port schema.ServicePort, address netip.Addr) []Frontend {
	family := schema.FamilyOf(address)
	candidates := r.candidates(s, port, family)
	b := newBackends(s, candidates)
	if port.Protocol == schema.UDP {
		b.serving = lists.Filter(candidates, func(c candidate) bool { return c.keepsFlows(s) })
	}
	if s.ConsistentHash {
		b.hashSlots = hashSlots(r.countDocumented(s, family))
	}
	var out []Frontend
	add := func(kind FrontendKind, address netip.Addr, number uint16) {
		f := Frontend{Kind: kind, Family: family, Address: address, Protocol: port.Protocol, Port: number, PortName: port.Name, Affinity: s.Affinity, Total: b.total}
		f = b.fillFrontend(s, f)
		if s.ResetsConnections && port.Protocol != schema.UDP {
			f.Standby = endpointsOf(lists.Filter(candidates, func(c candidate) bool { return !c.lost || hasTarget(f.Endpoints, c.target) }))
		}
		out = append(out, f)
	}
	add(ClusterIP, address, port.Port)
	if port.NodePort != 0 {
		add(NodePort, family.Wildcard(), port.NodePort)
	}
	for _, a := range s.LoadBalancerIPs {
		if schema.FamilyOf(a) == family && !r.IsForeign(a) {
			add(LoadBalancer, a, port.Port)
		}
	}
	for _, a := range s.ExternalIPs {
		if schema.FamilyOf(a) == family && !slices.Contains(s.LoadBalancerIPs, a) {
			add(ExternalIP, a, port.Port)
		}
	}
	return out
}
