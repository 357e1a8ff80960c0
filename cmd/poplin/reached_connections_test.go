//go:build linux

package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// labTarget is what a client dials. With a URL and a Pod or a Node, it is a request to that one proxy.
type labTarget struct {
	api.Dialed
	// via is the node through which an outside client routes, or "" for the usual one.
	via string
	// isInner says that a Node is dialed at the gateway of its pods.
	isInner bool
}

// labConnection has a client, which is a pod (NAMESPACE/NAME), a node or an address.
type labConnection struct {
	from string
	to   labTarget
}

func (c labConnection) String() string { return c.from + " > " + c.to.String() }

func (t labTarget) String() string {
	text := strings.TrimSpace(t.URL + " " + destinationText(t.Dialed))
	if t.via != "" {
		text += " via " + t.via
	}
	if t.isInner {
		text += " at its gateway"
	}
	return text
}

// destinationText names a port as `explain packet` and Expectations take it.
func destinationText(to api.Dialed) string {
	switch {
	case to.Port == 0:
		return ""
	case to.Pod != "":
		return "pod/" + serverName(to)
	case to.Service != "":
		return "service/" + serverName(to)
	}
	return serverName(to)
}

// serverName returns what the server at a port answers.
func serverName(to api.Dialed) string {
	return fmt.Sprintf("%s:%d/%s", cmp.Or(to.Pod, to.Service, to.Node, to.Address.String()), to.Port, to.Protocol)
}

// verdict returns what the packets have shown.
func (o dialOutcome) verdict() api.Verdict {
	switch {
	case len(o.Servers) == 0:
		return api.Fails
	case o.Failed:
		return api.Partly
	}
	return api.Passes
}

func (o *dialOutcome) add(other dialOutcome) {
	o.Servers, o.Failed, o.Tries = lists.AppendNew(o.Servers, other.Servers...), o.Failed || other.Failed, o.Tries+other.Tries
}

func podPort(p *schema.Pod, protocol schema.Protocol, port uint16) api.Dialed {
	if p.HostNetwork {
		return api.Dialed{Node: p.NodeName, Protocol: protocol.NFT(), Port: port}
	}
	return api.Dialed{Pod: p.Meta.Name.String(), Protocol: protocol.NFT(), Port: port}
}

func nameOf(text string) schema.Name {
	namespace, name, _ := strings.Cut(text, "/")
	return schema.Name{Namespace: namespace, Name: name}
}

func isPodName(client string) bool { return strings.Contains(client, "/") }

func isOutside(client string) bool { return slices.Contains(outsideClients, client) }

// clientsOf returns all clients of a revision.
func clientsOf(c *schema.Config) []string {
	return slices.Concat(lists.Map(isolatedPods(c), func(p *schema.Pod) string { return p.Meta.Name.String() }), reachedNodes, outsideClients)
}

// targetsOf returns each port and route of a revision, with the servers to which it may lead.
func targetsOf(c *schema.Config) map[api.Dialed][]api.Dialed {
	out := map[api.Dialed][]api.Dialed{}
	for _, to := range outsideServers {
		out[to] = []api.Dialed{to}
	}
	for _, to := range hostPrograms {
		for _, to.Node = range reachedNodes {
			out[to] = []api.Dialed{to}
		}
	}

	for _, p := range isolatedPods(c) {
		for _, port := range p.Ports {
			to := podPort(p, port.Protocol, port.Port)
			out[to] = []api.Dialed{to}
		}
		for _, h := range p.HostPorts {
			out[api.Dialed{Node: p.NodeName, Protocol: h.Protocol.NFT(), Port: h.Port}] = []api.Dialed{podPort(p, h.Protocol, h.ContainerPort)}
		}
	}

	for _, s := range c.Services {
		for _, port := range s.Ports {
			servers, protocol := endpointsOf(c, s, port), port.Protocol.NFT()
			out[api.Dialed{Service: s.Meta.Name.String(), Protocol: protocol, Port: port.Port}] = servers

			for _, a := range slices.Concat(s.LoadBalancerIPs, s.ExternalIPs) {
				out[api.Dialed{Address: a, Protocol: protocol, Port: port.Port}] = servers
			}
			for _, node := range reachedNodes {
				if port.NodePort != 0 {
					out[api.Dialed{Node: node, Protocol: protocol, Port: port.NodePort}] = servers
				}
			}
		}
	}

	for _, r := range c.Routes {
		url := "http://" + r.Host + r.Path
		out[api.Dialed{URL: url}] = out[backendOf(c, url)]
	}
	return out
}

// endpointsOf returns the endpoints of a port of a Service, ready or not.
func endpointsOf(c *schema.Config, s *schema.Service, port schema.ServicePort) (out []api.Dialed) {
	if labels := strings.Split(s.ExternalName, "."); len(labels) > 1 {
		if s = lists.Search(c.Services, schema.Name{Namespace: labels[1], Name: labels[0]}); s == nil {
			return nil
		}
		port = s.Ports[0]
	}

	for _, p := range c.Pods {
		number := port.Target.Number
		if port.Target.Name != "" {
			number = lists.First(p.Ports, func(own schema.ContainerPort) bool { return own.Name == port.Target.Name }).Port
		}
		if len(s.Selector) > 0 && p.Namespace == s.Namespace && hasLabels(p, s.Selector) && number != 0 {
			out = append(out, podPort(p, port.Protocol, number))
		}
	}

	for _, slice := range c.Slices {
		for _, e := range slice.Endpoints {
			to := api.Dialed{Address: e.Address, Protocol: "tcp", Port: slice.Ports[0].Port}
			if node := lists.First(c.Nodes, func(n *schema.Node) bool { return n.Addresses[0] == e.Address }); node != nil {
				to.Address, to.Node = netip.Addr{}, node.Meta.Name.Name
			}
			if slice.Service == s.Meta.Name.Name && slice.Ports[0].Name == port.Name {
				out = append(out, to)
			}
		}
	}
	return out
}

func hasLabels(p *schema.Pod, labels map[string]string) bool {
	for key, want := range labels {
		if value, _ := p.Label(key); value != want {
			return false
		}
	}
	return true
}

func splitURL(url string) (host, path string) {
	host, path, _ = strings.Cut(strings.TrimPrefix(url, "http://"), "/")
	return host, "/" + path
}

// backendOf returns the Service of the route with the longest prefix of a URL.
func backendOf(c *schema.Config, url string) (backend api.Dialed) {
	host, path := splitURL(url)
	for _, r := range c.Routes { // they are sorted by path
		if r.Host == host && strings.HasPrefix(path, r.Path) {
			backend = api.Dialed{Service: r.Backend.Service.String(), Protocol: "tcp", Port: r.Backend.Port.Number}
		}
	}
	return backend
}

// isNameOnly reports whether a target is a Service without a cluster IP, which only the clients of the cluster's DNS can dial.
func isNameOnly(c *schema.Config, to api.Dialed) bool {
	s := lists.Search(c.Services, nameOf(to.Service))
	return s != nil && len(s.ClusterIPs) == 0
}

func isAlias(c *schema.Config, to api.Dialed) bool {
	s := lists.Search(c.Services, nameOf(to.Service))
	return s != nil && s.Type == schema.ExternalName
}

// connectionsOf returns the connections from the clients of a revision to its targets, sorted.
func connectionsOf(c *schema.Config) (out []labConnection) {
	for to := range targetsOf(c) {
		for _, from := range clientsOf(c) {
			if !isOutside(from) || !isNameOnly(c, to) && !slices.Contains(outsideServers, to) {
				out = append(out, labConnection{from, labTarget{Dialed: to}})
			}
		}
	}

	slices.SortFunc(out, func(a, b labConnection) int { return strings.Compare(a.String(), b.String()) })
	return out
}

// try finds the outcomes of connections in the revision that the nodes run. It returns the number of attempts.
func (l *reachedLab) try(r *labRevision, connections []labConnection) (attempts int) {
	var plain, requests []labConnection
	for _, c := range connections {
		if _, isKnown := r.outcomes[c]; isKnown {
			continue
		}

		if c.to.URL == "" {
			plain = append(plain, c)
		} else {
			requests = append(requests, c)
		}
	}
	return l.dial(r, plain) + l.dial(r, requests) // a request is judged by the connections of its proxy, too
}

// dial tries connections, of which each may need several dials.
func (l *reachedLab) dial(r *labRevision, connections []labConnection) (attempts int) {
	var dials []labDial
	var owners []labConnection
	var backends []dialOutcome
	targets, resolved := targetsOf(r.Config), map[string][]netip.Addr{}

	for _, c := range connections {
		r.outcomes[c] = dialOutcome{}
		for _, to := range entrancesOf(c.to) {
			for _, address := range l.addressesOf(r, to, resolved) {
				d, backend := r.newDial(c.from, to, address, len(targets[to.Dialed]))
				dials, owners, backends = append(dials, d), append(owners, c), append(backends, backend)
			}
		}
	}
	if len(dials) == 0 {
		return 0
	}

	for i, o := range l.ask(r.Config, dialerRequest{Dials: dials}).Outcomes {
		// A proxy hides that some endpoints fail, because it tries others after a timeout.
		if !o.Failed {
			o.add(dialOutcome{Servers: backends[i].Servers, Failed: backends[i].Failed && len(backends[i].Servers) > 0})
		}

		sum := r.outcomes[owners[i]]
		sum.add(o)
		r.outcomes[owners[i]] = sum
		attempts += o.Tries
	}
	return attempts
}

// entrancesOf returns the host ports of the proxies for a plain URL, and else the target itself.
func entrancesOf(to labTarget) (out []labTarget) {
	if to.Port != 0 {
		return []labTarget{to}
	}

	for node := range reachedProxies {
		out = append(out, labTarget{Dialed: api.Dialed{URL: to.URL, Node: node, Protocol: "tcp", Port: 80}})
	}
	return out
}

// addressesOf returns the addresses of a target. There is none for a pod or a Service that does not exist.
func (l *reachedLab) addressesOf(r *labRevision, to labTarget, resolved map[string][]netip.Addr) []netip.Addr {
	switch {
	case to.Address.IsValid():
		return []netip.Addr{to.Address}
	case to.isInner:
		return []netip.Addr{gatewayOf(to.Node)}
	case to.Node != "":
		return r.Node(to.Node).Addresses
	case to.Pod != "":
		return lists.Filter([]netip.Addr{r.addresses[to.Pod]}, netip.Addr.IsValid)
	}

	if _, isKnown := resolved[to.Service]; !isKnown {
		name := nameOf(to.Service)
		lookup := dialerRequest{Lookups: []string{name.Name + "." + name.Namespace + ".svc.cluster.local."}}
		resolved[to.Service] = l.ask(r.Config, lookup).Addresses[0]
	}
	return resolved[to.Service]
}

func nodeNumber(node string) int { return slices.Index(reachedNodes, node) + 1 }

func gatewayOf(node string) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 244, byte(nodeNumber(node)), 1})
}

// newDial also returns the outcome of the connections from the proxy to the backend, if the target is a request.
func (r *labRevision) newDial(from string, to labTarget, address netip.Addr, endpoints int) (d labDial, backend dialOutcome) {
	d = labDial{Place: from, To: netip.AddrPortFrom(address, to.Port), UDP: to.Protocol == "udp", Endpoints: endpoints}
	if s := lists.Search(r.Services, nameOf(to.Service)); s != nil && s.Headless {
		d.Endpoints = 1
	}

	if isOutside(from) {
		d.Place, d.Source = lab.ClientName, netip.MustParseAddr(from)
		if to.via != "" || to.Address.IsValid() {
			d.Mark = nodeNumber(r.routerOf(to))
		}
	}

	if to.URL != "" {
		backend = r.outcomes[labConnection{cmp.Or(to.Pod, reachedProxies[to.Node]), labTarget{Dialed: backendOf(r.Config, to.URL)}}]
		d.Host, d.Path = splitURL(to.URL)
		d.Unawaited = len(backend.Servers) == 0
	}
	return d, backend
}

// routerOf returns the node that gets the packets of an outside client for a pod, a Service or an address. See openReachedLab.
func (r *labRevision) routerOf(to labTarget) string {
	if p := lists.Search(r.Pods, nameOf(to.Pod)); p != nil {
		return cmp.Or(to.via, p.NodeName)
	}
	if to.Address.IsValid() {
		return cmp.Or(to.via, r.announcers[to.Address], "node-2")
	}
	return cmp.Or(to.via, "node-1")
}
