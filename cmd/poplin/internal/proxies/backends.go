package proxies

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// backendName formats a backend as NAMESPACE/NAME:PORT. It is "" for a refused route without one.
func backendName(b schema.RouteBackend) string {
	if b.Service.Name == "" {
		return ""
	}
	return b.Service.String() + ":" + cmp.Or(b.Port.Name, strconv.Itoa(int(b.Port.Number)))
}

// endpoints returns the endpoints to which a client with some addresses sends the requests for a backend. They are those
// that the cluster IP has on this node, in the first family of the Service that has any and that the client can reach.
// Without addresses, all families count.
func (r round) endpoints(b schema.RouteBackend, client []netip.Addr) []ingress.Endpoint {
	service, port := r.result.Backend(b)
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
