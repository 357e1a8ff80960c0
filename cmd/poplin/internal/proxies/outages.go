package proxies

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// RequestProblems reports the routes that have endpoints, but fail at a proxy of this node, once for each document.
// The last report of a silent proxy stays in effect. A lack of endpoints, or a broken path to them, explains the problem.
func (p *Proxies) RequestProblems(snap rounds.Snapshot) []view.Problem {
	type outage struct {
		fault ingress.Fault
		netns string
	}

	outages := map[classRoute]outage{}
	all := p.snapshot()
	for _, netns := range slices.Sorted(maps.Keys(all)) {
		for _, s := range all[netns].report.Routes {
			if s.Outage.Cause != "" {
				outages[classRoute{all[netns].table.Class, s.RouteKey}] = outage{s.Outage, netns}
			}
		}
	}
	if len(outages) == 0 {
		return nil
	}

	r := round{in: snap.Inputs, result: snap.Result}
	d := &diagnosis{round: r}
	sharing := routesByBackend(r.config())
	reported := map[schema.Name]bool{}

	var out []view.Problem
	for _, route := range r.config().Routes {
		o, found := outages[keyOf(route)]
		if !found {
			continue
		}

		// No route gets a connection that one of them cannot get, so the first document stands for all.
		affected := []*schema.Route{route}
		if failsToConnect(o.fault) && route.Refusal == "" {
			affected = sharing[classBackend{route.Class, route.Backend}]
		}

		if first := affected[0].Document; !reported[first] {
			problem := d.problem(affected, o.netns, o.fault)
			lacksEndpoints := r.describeRoute(route).Failure != "" || rounds.IsUnsteady(snap, route.Backend.Service)
			problem.Unsure = lacksEndpoints || p.isFaultOfPath(r, o.fault)
			reported[first] = !problem.Unsure
			out = append(out, problem)
		}
	}
	return out
}

type classBackend struct {
	class   string
	backend schema.RouteBackend
}

func routesByBackend(c *schema.Config) map[classBackend][]*schema.Route {
	out := map[classBackend][]*schema.Route{}
	for _, route := range c.Routes {
		if route.Refusal == "" {
			key := classBackend{route.Class, route.Backend}
			out[key] = append(out[key], route)
		}
	}
	return out
}

func failsToConnect(f ingress.Fault) bool {
	return f.Cause == ingress.ConnectionRefused || f.Cause == ingress.ConnectTimeout || f.Cause == ingress.ConnectFailed
}

// isFaultOfPath reports whether the way to an endpoint has a problem that explains a fault.
func (p *Proxies) isFaultOfPath(r round, f ingress.Fault) bool {
	node := r.in.Node
	for _, peer := range r.result.View.Peers {
		if view.Owns(peer.Subnets, f.Endpoint.Addr()) {
			node = peer.Name
		}
	}
	if slices.Contains(r.result.View.Self.Broken, node) {
		return true
	}

	isLost := f.Cause == ingress.ConnectTimeout || f.Cause == ingress.ConnectFailed
	return isLost && p.o.HasHostFault != nil && (p.o.HasHostFault(node) || p.o.HasHostFault(r.in.Node))
}

// classRoute identifies a route in the cluster.
type classRoute struct {
	Class string `json:"class"`
	ingress.RouteKey
}

func keyOf(r *schema.Route) classRoute {
	return classRoute{r.Class, ingress.RouteKey{Document: r.Document.String(), Host: r.Host, Match: ingress.Match(r.Match), Path: r.Path}}
}

// diagnosis adds what the documents know to the faults that the proxies of this node see.
type diagnosis struct {
	round
	// rules and proxies are set when they are first needed. proxies is by the name of the network namespace.
	rules   *policy.Rules
	proxies map[string]*schema.Pod
}

// problem words a fault that some routes share.
func (d *diagnosis) problem(routes []*schema.Route, netns string, f ingress.Fault) view.Problem {
	route := routes[0]
	subject := "route " + route.Document.String()
	if f.Cause == ingress.ServerError {
		what := fmt.Sprintf("answers nearly all requests with %d, and has worked before", f.Status)
		if f.IsOfUpstream() {
			what = fmt.Sprintf("answers %d where it has worked: the endpoint gets no answer from the server behind it", f.Status)
		}

		return view.Problem{
			Code: "route-failing", Subject: subject,
			What:   fmt.Sprintf("%s %s (backend %s)", route.URL(), what, backendName(route.Backend)),
			Remedy: "read the log of the application, or go back to its last version; `poplin status routes` names the endpoints",
		}.WithSeverity()
	}

	var others []string
	for _, other := range routes[1:] {
		others = append(others, other.URL())
	}

	backend := backendName(route.Backend)
	if len(others) > 0 {
		backend += ", also of " + view.JoinNames(others)
	}

	cause, remedy := d.explain(netns, f)
	return view.Problem{
		Code: "route-unreachable", Subject: subject,
		What:   fmt.Sprintf("%s fails: %s (backend %s)", route.URL(), cause, backend),
		Remedy: remedy,
	}.WithSeverity()
}

// explain words a fault of the proxy in a network namespace.
func (d *diagnosis) explain(netns string, f ingress.Fault) (cause, remedy string) {
	const readLog = "read the log of the application, and restart it if necessary"
	const checkProtocol = "check the Service's targetPort, and the annotation backend-protocol of the Ingress"
	endpoint := "the endpoint " + f.Endpoint.String()

	if failsToConnect(f) {
		return d.explainConnect(netns, f)
	}

	switch f.Cause {
	case ingress.HandshakeFailed:
		return "the TLS handshake with " + endpoint + " fails", checkProtocol
	case ingress.ConnectionClosed:
		return endpoint + " closes or resets the connection without an answer", "read the log of the application; " + checkProtocol
	case ingress.InvalidResponse:
		return endpoint + " gives no valid HTTP answer", checkProtocol
	case ingress.NoResponse:
		return endpoint + " hangs: it accepts connections, but does not answer", readLog
	case ingress.ServerError:
		return fmt.Sprintf("%s answers %d", endpoint, f.Status), readLog
	case ingress.NotForwarded:
		return "503 from the proxy: the route had no ready endpoint, or was not served", "poplin status routes"
	}
	return "requests to " + endpoint + " fail", text.Command("journalctl -u %s", unitName(netns))
}

func (d *diagnosis) explainConnect(netns string, f ingress.Fault) (cause, remedy string) {
	if d.rules == nil {
		d.rules = policy.NewRules(d.config())
		d.proxies = map[string]*schema.Pod{}
		for _, pod := range d.config().PodsOn(d.in.Node) {
			d.proxies[planner.NetnsName(pod)] = pod
		}
	}

	trace := "poplin status routes"
	if pod := d.proxies[netns]; pod != nil {
		trace = text.Command("poplin explain packet --from %s --to %s", pod.Meta.Name.String(), f.Endpoint.String())

		if names, direction := d.denyingPolicies(pod, f.Endpoint); len(names) > 0 {
			cause = fmt.Sprintf("NetworkPolicy %s denies the proxy's connections to %s, at %s", view.JoinNames(names), f.Endpoint, direction)
			return cause, "allow them; `" + trace + "` names the rule to add"
		}
	}

	remedy = "check that the endpoint runs, and the path to it: `" + trace + "`"
	switch f.Cause {
	case ingress.ConnectionRefused:
		cause = fmt.Sprintf("connection refused on port %d of the endpoint %s", f.Endpoint.Port(), f.Endpoint.Addr())
		return cause, "check that the application listens on that port, and not only on localhost; or correct the port in the documents"
	case ingress.ConnectTimeout:
		return fmt.Sprintf("timeout when connecting to the endpoint %s", f.Endpoint), remedy
	}
	return fmt.Sprintf("the endpoint %s is unreachable", f.Endpoint), remedy
}

// denyingPolicies returns the policies that keep a proxy from connecting to an endpoint, and their direction.
func (d *diagnosis) denyingPolicies(proxy *schema.Pod, endpoint netip.AddrPort) (names []string, _ policy.Direction) {
	if d.config().Cluster.NetworkPolicy != schema.PolicyEnforce {
		return nil, 0
	}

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
		for _, p := range d.rules.Isolating(direction, own.Pod) {
			names = append(names, p.Meta.Name.String())
		}
		return names
	}

	if names = denying(policy.Egress, from, to); names != nil {
		return names, policy.Egress
	}
	return denying(policy.Ingress, to, from), policy.Ingress
}

// podAt returns the pod or container that has an address, or nil.
func (r round) podAt(a netip.Addr) *schema.Pod {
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

	pods := r.config().Pods
	i, found := slices.BinarySearchFunc(pods, name, func(p *schema.Pod, n schema.Name) int { return p.Meta.Name.Compare(n) })
	if !found {
		return nil
	}
	return pods[i]
}
