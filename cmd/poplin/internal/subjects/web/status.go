package web

import (
	"context"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Routes returns the routes of all classes in a round, with what this node knows of their proxies and certificates.
// It asks the other nodes for the requests of their proxies.
func (p *Proxies) Routes(ctx context.Context, snap round.Snapshot) api.Routes {
	r := lastRound{in: snap.Inputs, result: snap.Result}
	classes := r.config().Cluster.Ingress.Classes

	out := api.Routes{APIVersion: api.APIVersion, Kind: "Routes", Node: r.in.Node, Classes: []api.RouteClass{}}
	sums := p.sumRequests(ctx, snap)
	running := p.running()
	forecasts := p.forecasts.of(snap)
	for i := range classes {
		out.Classes = append(out.Classes, r.describeClass(&classes[i], running, sums, forecasts))
	}

	out.Classes = append(out.Classes, r.missingClasses()...)
	return out
}

func (r lastRound) describeClass(
	class *schema.IngressClass, running map[string]proxy, sums requestSums, forecasts map[classBackend]forecast,
) api.RouteClass {
	c := r.config()
	out := api.RouteClass{Name: class.Name, Proxies: []api.Proxy{}, Routes: []api.Route{}, Certificates: []api.Certificate{}}

	var states map[string]ingress.CertificateState // nil without a running proxy on this node
	for _, pod := range podsOf(c, class) {
		node, published := r.published(pod)
		isRunning := node != nil && node.State == record.Alive && published.ProxyKey != ""

		if local, found := running[round.NetnsName(pod)]; found {
			isRunning = true
			states = map[string]ingress.CertificateState{}
			for _, state := range local.report.Certificates {
				states[state.Name] = state
			}
		}

		described := api.Proxy{Pod: pod.Meta.Name.String(), Node: pod.NodeName, Running: isRunning}
		described.Uncounted = sums.uncounted(class.Name, described)
		out.Proxies = append(out.Proxies, described)
	}

	for _, route := range routesOf(c, class) {
		described := sums.addTo(r.describeRoute(route), route)
		if route.Refusal == "" {
			described = forecasts[classBackend{class.Name, route.Backend}].addTo(described)
		}
		out.Routes = append(out.Routes, described)
	}

	for _, wanted := range certificatesOf(c, class) {
		s := states[wanted.Name]
		described := api.Certificate{
			Name: wanted.Name, State: string(stateUnknown), Origin: string(s.Origin), Issuer: s.Issuer, NotAfter: s.NotAfter,
			Failure: s.Failure, Retry: s.Retry, CoveredBy: s.CoveredBy,
		}
		if states != nil {
			described.State = string(judge(s, time.Now()))
		}
		out.Certificates = append(out.Certificates, described)
	}
	return out
}

func (r lastRound) describeRoute(route *schema.Route) api.Route {
	out := api.Route{
		URL: route.URL(), Document: route.Kind + " " + route.Document.String(), Place: route.Place.String(),
		Backend: ingress.BackendName(route.Backend), Endpoints: []netip.AddrPort{}, Allow: route.Allow, Deny: route.Deny,
		ExternalName: route.Backend.ExternalName, Target: ingress.DescribeTarget(route.Options),
		Login: ingress.DescribeLogins(route.Options), RateLimit: ingress.DescribeRate(route.Options),
	}
	if route.Refusal != "" {
		out.Failure = "not served: " + route.Refusal
		return out
	}

	for _, e := range r.endpoints(route.Backend, nil) {
		out.Endpoints = append(out.Endpoints, e.Address)
	}
	if r.lacksEndpoints(route.Backend) {
		out.Failure = "no ready endpoint"
	}
	return out
}

// certificateState is a value of api.Certificate.State.
type certificateState string

const (
	stateValid    certificateState = "valid"
	stateExpiring certificateState = "expiring"
	stateExpired  certificateState = "expired"
	statePending  certificateState = "pending"
	stateFailed   certificateState = "failed"
	stateUnknown  certificateState = "unknown"
)

// expiryNotice is how long before its end a certificate is reported, so that a person has time to replace it.
const expiryNotice = 14 * 24 * time.Hour

// judge returns the state of a certificate. One that the proxies renew themselves may live for less than expiryNotice.
// They do that when a third of its life is left, so it expires soon only in the last fifth.
func judge(s ingress.CertificateState, now time.Time) certificateState {
	notice := expiryNotice
	if s.Origin != ingress.FromFiles {
		notice = min(notice, s.NotAfter.Sub(s.NotBefore)/5)
	}

	switch {
	case s.Origin == "" && s.Failure == "":
		return statePending
	case s.Origin == "":
		return stateFailed
	case now.After(s.NotAfter):
		return stateExpired
	case s.NotAfter.Sub(now) < notice:
		return stateExpiring
	}
	return stateValid
}
