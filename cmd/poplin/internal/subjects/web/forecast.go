package web

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	firewall "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// forecast is what the documents tell about the requests for a backend, before any visitor has tried it.
type forecast struct {
	verdict api.Verdict
	cause   reach.Cause
	reason  string
	// isProbed says that each endpoint is ready because of a probe of the port that gets the requests.
	isProbed bool
}

// forecasts has those of the last round. Status asks for them every second.
type forecasts struct {
	mu        sync.Mutex
	config    *schema.Config
	round     int
	byBackend map[classBackend]forecast
}

// of returns the forecasts for the backends of all routes that are served.
func (f *forecasts) of(snap round.Snapshot) map[classBackend]forecast {
	f.mu.Lock()
	defer f.mu.Unlock()

	c := snap.Inputs.Revision.Config
	if f.config == c && f.round == snap.Rounds && !snap.Updating {
		return f.byBackend
	}

	f.config, f.round = c, snap.Rounds
	f.byBackend = map[classBackend]forecast{}
	if len(c.Routes) == 0 {
		return f.byBackend
	}

	network := reach.New(reach.Inputs{
		Config: c, View: snap.Result.View, Underlay: snap.Inputs.Underlay.Addresses, Firewalls: firewall.FilterOf,
	})
	for key, routes := range routesByBackend(c) {
		if key.backend.Service.Name == "" {
			continue // a redirect
		}

		answer := network.Backend(routes[0])
		own := forecast{verdict: answer.Verdict(), cause: answer.Worst().Cause}
		if own.verdict != api.Passes && (own.verdict != api.Unknown || own.cause != reach.Elsewhere) {
			own.reason, _ = answer.Worst().Reason()
		}
		own.isProbed = !slices.ContainsFunc(answer, func(w reach.Way) bool { return !isProbed(c, key.backend.Service, w.Server) })
		f.byBackend[key] = own
	}
	return f.byBackend
}

// isProbed reports whether an endpoint of a Service gets connections only while it passes a probe of the same port.
func isProbed(c *schema.Config, service schema.Name, endpoint reach.Server) bool {
	asks := func(p schema.Probe) bool {
		isOwn := func(host netip.Addr, port uint16) bool { return !host.IsValid() && port == endpoint.Port }
		return p.TCP != nil && isOwn(p.TCP.Host, p.TCP.Port) || p.HTTP != nil && isOwn(p.HTTP.Host, p.HTTP.Port)
	}

	// The endpoints of an EndpointSlice are ready before their first probe, so only pods count.
	s, pod := lists.Search(c.Services, service), lists.Search(c.Pods, endpoint.Pod)
	return s != nil && len(s.Selector) > 0 && !s.PublishNotReadyAddresses && pod != nil && slices.ContainsFunc(pod.Probes, asks)
}

// addTo adds a forecast to the description of a route. What a proxy has seen comes first.
func (f forecast) addTo(described api.Route) api.Route {
	described.Reach, described.Doubt, described.Probed = f.verdict, f.reason, f.isProbed
	if f.verdict == api.Fails && f.cause != reach.Missing { // a class without a proxy is no failure of its routes
		described.Failure = cmp.Or(described.Failure, f.reason)
	}
	return described
}

// addDenied adds an outage for each route that policies keep a proxy of this node from serving, unless a visitor has caused one.
func (p *Proxies) addDenied(reports map[classRoute]routeReport, netns, class string, snap round.Snapshot) {
	c := snap.Inputs.Revision.Config
	if len(c.Policies) == 0 || c.PolicyMode() != schema.PolicyEnforce || c.Cluster.Ingress.Class(class) == nil {
		return
	}

	all := p.forecasts.of(snap)
	d := &diagnosis{lastRound: lastRound{in: snap.Inputs, result: snap.Result}}
	for _, route := range routesOf(c, c.Cluster.Ingress.Class(class)) {
		f := all[classBackend{class, route.Backend}]
		if f.verdict != api.Fails || f.cause != reach.Policy || route.Refusal != "" || reports[keyOf(route)].Outage.Cause != "" {
			continue
		}

		endpoint := lists.First(d.endpoints(route.Backend, nil), func(e ingress.Endpoint) bool {
			names, _ := d.denyingPolicies(netns, e.Address)
			return len(names) > 0
		})
		if endpoint.Address.IsValid() {
			outage := ingress.Fault{Cause: ingress.ConnectTimeout, Endpoint: endpoint.Address}
			reports[keyOf(route)] = routeReport{ingress.RouteState{Outage: outage}, netns}
		}
	}
}
