package web

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// addBackend adds a backend to the table of a proxy with some addresses.
func (r lastRound) addBackend(t *ingress.Table, key string, b schema.RouteBackend, client []netip.Addr) {
	switch _, isKnown := t.Backends[key]; {
	case isKnown || b.Service.Name == "":
	case b.ExternalName != "":
		t.ExternalNames[key] = ingress.ExternalName{Name: b.ExternalName, Port: b.Port.Number}
	default:
		t.Backends[key] = r.endpoints(b, client)
	}
}

// lacksEndpoints reports whether a backend is a Service of the cluster without a ready endpoint for this node.
func (r lastRound) lacksEndpoints(b schema.RouteBackend) bool {
	return b.Service.Name != "" && b.ExternalName == "" && len(r.endpoints(b, nil)) == 0
}

// endpoints returns the endpoints to which a client with some addresses sends the requests for a backend. They are those
// that the cluster IP has on this node, in the first family of the Service that has any and that the client can reach.
// Without addresses, all families count.
func (r lastRound) endpoints(b schema.RouteBackend, client []netip.Addr) []ingress.Endpoint {
	service, port := services.FindBackend(r.result.Services, b)
	if port == nil {
		return nil
	}

	for _, family := range service.Document.Families {
		list := portEndpoints(service, *port, family)
		if len(list) > 0 && (len(client) == 0 || hasFamilyOf(client, list[0].Address.Addr())) {
			return list
		}
	}
	return nil
}

// portEndpoints returns the endpoints of a TCP port in one family, whether the Service is headless or not.
func portEndpoints(s *services.Service, port schema.ServicePort, family schema.Family) []ingress.Endpoint {
	var out []ingress.Endpoint

	for _, f := range s.Frontends {
		if f.Kind == services.ClusterIP && f.Family == family && f.Protocol == schema.TCP && f.Port == port.Port {
			for _, e := range f.Endpoints {
				out = append(out, ingress.Endpoint{Address: e.Target, Weight: e.Weight})
			}
		}
	}

	for _, e := range s.Headless {
		for _, p := range e.Ports {
			if schema.FamilyOf(e.Address) == family && p.Protocol == schema.TCP && p.Name == port.Name {
				out = append(out, ingress.Endpoint{Address: netip.AddrPortFrom(e.Address, p.Port), Weight: e.Weight})
			}
		}
	}
	return out
}

// hasFamilyOf reports whether one of some addresses is of the same family as another.
func hasFamilyOf(addresses []netip.Addr, other netip.Addr) bool {
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool { return a.Is4() == other.Is4() })
}
