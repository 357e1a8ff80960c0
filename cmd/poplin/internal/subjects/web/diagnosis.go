package web

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// diagnosis adds what the documents know to the faults that the proxies of this node see.
type diagnosis struct {
	lastRound
	// rules and proxies are set when they are first needed. proxies is by the name of the network namespace.
	rules   *policy.Rules
	proxies map[string]*schema.Pod
}

// problem words the outage of a route.
func (d *diagnosis) problem(route *schema.Route, report routeReport) record.Problem {
	f := report.Outage
	subject := "route " + route.Document.String()
	if f.Cause == ingress.ServerError {
		what := fmt.Sprintf("answers nearly all requests with %d where it has worked before", f.Status)
		if f.IsOfUpstream() {
			what = fmt.Sprintf("answers %d where it has worked: the endpoint gets no answer from the server behind it", f.Status)
		}

		return record.Problem{
			Code: "route-failing", Subject: subject,
			What: fmt.Sprintf("%s %s (backend %s)", route.URL(), what, ingress.BackendName(route.Backend)),
			Remedy: "read the log of the application, or go back to its last version; then use the site to end this problem. " +
				"`poplin status routes` names the endpoints",
		}
	}

	cause, remedy := d.explain(report.netns, f)
	return record.Problem{
		Code: "route-unreachable", Subject: subject,
		What:   fmt.Sprintf("%s fails: %s (backend %s)", route.URL(), cause, ingress.BackendName(route.Backend)),
		Remedy: remedy,
	}
}

// explained is problem for an outage that another problem explains. It only keeps an alert open that is told already.
func (d *diagnosis) explained(route *schema.Route, report routeReport) record.Problem {
	p := d.problem(route, report)
	p.Unsure = true
	return p
}

// explain words a fault of the proxy in a network namespace.
func (d *diagnosis) explain(netns string, f ingress.Fault) (cause, remedy string) {
	const readLog = "read the log of the application, and restart it if necessary"
	const checkProtocol = "check the Service's targetPort, and the annotation backend-protocol of the Ingress"
	endpoint := "the endpoint " + d.result.Outside.Forwards.Destination(schema.TCP, f.Endpoint).String()

	if f.IsOfLogin {
		cause, remedy = d.explainLogin(netns, f)
		return "the login server fails: " + cause, remedy
	}
	if failsToConnect(f) {
		return d.explainConnect(netns, f)
	}

	switch f.Cause {
	case ingress.HandshakeFailed:
		return "the TLS handshake with " + endpoint + " fails", checkProtocol
	case ingress.ConnectionClosed:
		return endpoint + " closes or resets the connection without a whole answer", "read the log of the application; " + checkProtocol
	case ingress.InvalidResponse:
		return endpoint + " gives no valid HTTP answer", checkProtocol
	case ingress.NoResponse:
		return endpoint + " hangs: it accepts connections, but gives no whole answer", readLog
	case ingress.ServerError:
		return fmt.Sprintf("%s answers %d", endpoint, f.Status), readLog
	case ingress.NotForwarded:
		return "503 from the proxy: the route had no ready endpoint, or was not served", "poplin status routes"
	}
	return "requests to " + endpoint + " fail", text.Command("journalctl -u %s", unitName(netns))
}

// proxyIn returns the Pod of the proxy in a network namespace, or nil.
func (d *diagnosis) proxyIn(netns string) *schema.Pod {
	if d.proxies == nil {
		d.rules = policy.NewRules(d.config())
		d.proxies = map[string]*schema.Pod{}
		for _, pod := range d.config().PodsOn(d.in.Node) {
			d.proxies[round.NetnsName(pod)] = pod
		}
	}
	return d.proxies[netns]
}

func (d *diagnosis) explainConnect(netns string, f ingress.Fault) (cause, remedy string) {
	endpoint := d.result.Outside.Forwards.Destination(schema.TCP, f.Endpoint)
	trace := "poplin status routes"
	if pod := d.proxyIn(netns); pod != nil {
		trace = text.Command("poplin explain packet --from %s --to %s", pod.Meta.Name.String(), f.Endpoint.String())

		if names, direction := d.denyingPolicies(netns, f.Endpoint); len(names) > 0 {
			cause = fmt.Sprintf("NetworkPolicy %s denies the proxy's connections to %s, at %s", record.JoinNames(names), endpoint, direction)
			return cause, "allow them; `" + trace + "` names the rule to add"
		}
	}

	remedy = "check that the endpoint runs, and the path to it: `" + trace + "`"
	switch f.Cause {
	case ingress.ConnectionRefused:
		cause = fmt.Sprintf("connection refused on port %d of the endpoint %s", endpoint.Port(), endpoint.Addr())
		return cause, "check that the application listens on that port, and not only on localhost; or correct the port in the documents"
	case ingress.ConnectTimeout:
		return fmt.Sprintf("timeout when connecting to the endpoint %s", endpoint), remedy
	}
	return fmt.Sprintf("the endpoint %s is unreachable", endpoint), remedy
}

// denyingPolicies returns the policies that keep a proxy from connecting to an endpoint, and their direction.
func (d *diagnosis) denyingPolicies(netns string, endpoint netip.AddrPort) (names []string, _ policy.Direction) {
	proxy := d.proxyIn(netns)
	if proxy == nil || d.config().PolicyMode() != schema.PolicyEnforce {
		return nil, 0
	}

	endpoint = d.result.Outside.Forwards.Destination(schema.TCP, endpoint)
	from := policy.End{Pod: proxy}
	to := policy.End{Pod: d.podAt(endpoint.Addr()), Address: endpoint.Addr()}
	for _, a := range d.result.PodAddresses[proxy.Meta.Name] {
		if a.Is4() == to.Address.Is4() {
			from.Address = a
		}
	}

	denying := func(direction policy.Direction, own, peer policy.End) (names []string) {
		if own.Pod == nil || d.rules.Permits(direction, own.Pod, peer).Contains(schema.TCP, endpoint.Port()) {
			return nil
		}
		return lists.Map(d.rules.Isolating(direction, own.Pod), (*schema.NetworkPolicy).String)
	}

	if names = denying(policy.Egress, from, to); names != nil {
		return names, policy.Egress
	}
	return denying(policy.Ingress, to, from), policy.Ingress
}

// podAt returns the pod or container that has an address, or nil.
func (r lastRound) podAt(a netip.Addr) *schema.Pod {
	published := r.result.View.Self.Pods
	for _, peer := range r.result.View.Peers {
		if view.Owns(peer.Subnets, a) {
			published = peer.Pods
		}
	}

	var name schema.Name
	for _, pod := range published {
		if slices.Contains(pod.Addresses, a) {
			name = schema.Name{Namespace: pod.Namespace, Name: pod.Name}
		}
	}

	return lists.Search(r.config().Pods, name)
}
