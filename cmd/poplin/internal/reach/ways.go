package reach

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// WaysTo yields everything that a client can dial to get to a server, now or after a failover. With a path, it has only
// those URLs that lead to that path of the server. Each node port on each node is a way, so there can be millions.
func (n *Network) WaysTo(server Server, path string) iter.Seq[Target] {
	return func(yield func(Target) bool) {
		if !n.dialedFor(server, map[Server]bool{}, yield) {
			return
		}

		for _, r := range n.routesTo(server) {
			if !n.requestsFor(r, path, yield) {
				return
			}
		}
	}
}

// routesTo returns the routes whose backend leads to a server.
func (n *Network) routesTo(server Server) (out []*schema.Route) {
	for _, r := range n.config.Routes {
		if r.Backend.ExternalName == "" || r.Backend.Port.Number != server.Port {
			continue
		}

		a, err := netip.ParseAddr(r.Backend.ExternalName)
		if owner := n.ownerIndex().nodes[a]; err == nil && (a == server.Address || owner != nil && owner.name == server.Node) {
			out = append(out, r)
		}
	}

	for _, e := range n.entrancesOf(server) {
		if e.kind != ClusterIP {
			continue
		}

		for _, r := range n.config.Routes {
			if s, port := n.backendOf(r.Backend); s == e.service && port == e.port && r.Options.Location == nil {
				out = append(out, r)
			}
		}
	}
	return out
}

// dialedFor yields the addresses and ports that lead to a server, in each family and through each node. It returns false
// as soon as yield does.
func (n *Network) dialedFor(server Server, visited map[Server]bool, yield func(Target) bool) bool {
	visited[server] = true

	for _, e := range n.entrancesOf(server) {
		for _, t := range n.targetsAt(e) {
			for _, variant := range n.variantsOf(t) {
				if !yield(variant) {
					return false
				}
			}

			// The port of a node may itself be the endpoint of an EndpointSlice.
			next := Server{Node: t.Node, Protocol: t.Protocol, Port: t.Port}
			if t.Node != "" && !visited[next] && n.ways[next] != nil && !n.dialedFor(next, visited, yield) {
				return false
			}
		}
	}
	return true
}

// variantsOf returns a target in each family, at each address of its node, and on each node that may announce it.
func (n *Network) variantsOf(t Target) (out []Target) {
	if t.Address.IsValid() {
		out = []Target{t}
		if n.IsAnnounced(t.Address) {
			for _, host := range n.managedNodes() {
				t.Via = host.name
				out = append(out, t)
			}
		}
		return out
	}

	families := n.families()
	if host := n.node(t.Node); host != nil {
		families = schema.Families() // a host may have addresses that its document does not list
		for _, h := range n.hostPortsOf(host)[port{t.Protocol, t.Port}] {
			if h.HasAddress() {
				out = append(out, Target{Address: h.Address, Via: host.name, Protocol: t.Protocol, Port: t.Port})
			}
		}
	}

	for _, t.Family = range families {
		out = append(out, t)
		if t.Node != "" {
			out = append(out, n.otherAddresses(t)...)
		}
	}
	return out
}

// otherAddresses returns a port of a node at its further addresses. Routing to the one in the pod network through
// another node gains a client nothing, because nodes replace its address only on the way to pods.
func (n *Network) otherAddresses(t Target) (out []Target) {
	if schema.HasFamily(n.config.Cluster.NodePortAddresses.CIDRs, t.Family) {
		other := t
		other.IsOther = true
		out = append(out, other)
	}
	if slices.Contains(n.families(), t.Family) {
		t.IsInner = true
		out = append(out, t)
	}
	return out
}

// RequestsFor yields a URL at each entrance of the proxies of its route, with and without TLS.
func (n *Network) RequestsFor(u schema.URL) iter.Seq[Target] {
	return func(yield func(Target) bool) { n.requestsAt(n.RouteOf(u).Class, u, []string{u.Path}, yield) }
}

// requestsFor yields the requests that a route may send to a path of its backend, or to any. It returns false as soon as yield does.
func (n *Network) requestsFor(r *schema.Route, path string, yield func(Target) bool) bool {
	compiled := n.webIndex().compiled[r]
	u := n.ExampleURL(r)

	paths := lists.AppendNew([]string{u.Path}, lists.Map(compiled.Examples(), printablePath)...)
	if path != "" {
		paths = compiled.Sources(path)
	}
	return n.requestsAt(r.Class, u, paths, yield)
}

// requestsAt yields the requests for some paths of a host at each entrance of the proxies of a class. It returns false as
// soon as yield does.
func (n *Network) requestsAt(class string, u schema.URL, paths []string, yield func(Target) bool) bool {
	yieldPaths := func(t Target) bool {
		for _, u.Path = range paths {
			if t.URL = u; !yield(t) {
				return false
			}
		}
		return true
	}

	for _, proxy := range n.webIndex().proxies[class] {
		for _, number := range []uint16{ingress.HTTPSPort, ingress.HTTPPort} {
			u.TLS = number == ingress.HTTPSPort
			if !n.dialedFor(Server{Pod: proxy.Meta.Name, Protocol: schema.TCP, Port: number}, map[Server]bool{}, yieldPaths) {
				return false
			}
		}
	}
	return true
}
