package reach

import (
	"math"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// affected has the parts of a cluster at which a change can alter an answer. All other pairs of a client and a target
// have the same answer in both revisions, so that a small change costs few questions.
type affected struct {
	// isAll says that the Cluster, a Node, a Subnet or a Namespace has changed.
	isAll bool
	// servers and clients are pods, by the direction in which they have changed.
	servers, clients map[schema.Name]bool
	services         map[schema.Name]bool
	// hosts says that a firewall may have other grants for the endpoints on its host.
	hosts bool
	// proxies says that the way to some proxy has changed, and routes that some route has.
	proxies, routes bool
}

func findAffected(before, after *Network) affected {
	a := affected{servers: map[schema.Name]bool{}, clients: map[schema.Name]bool{}, services: map[schema.Name]bool{}}
	a.isAll = before.config.PolicyMode() != after.config.PolicyMode()

	var policies []*schema.NetworkPolicy
	for _, kind := range changes.Between(before.config, after.config) {
		for _, text := range slices.Concat(kind.Added, kind.Removed, kind.Changed) {
			name, _ := schema.ParseName(text) // the names of documents are valid

			switch kind.Kind {
			case "Cluster", "Node", "Subnet", "Namespace":
				a.isAll = true
			case "Service":
				a.services[name] = true
			case "NetworkPolicy":
				policies = append(policies, lists.Search(before.config.Policies, name), lists.Search(after.config.Policies, name))
			case "EndpointSlice":
				a.addSlices(lists.Search(before.config.Slices, name), lists.Search(after.config.Slices, name))
			case "Ingress", "Secret":
				a.routes = true
			}
		}
	}

	a.addPods(before, after, lists.Filter(policies, func(p *schema.NetworkPolicy) bool { return p != nil }))
	a.addServices(before)
	a.addServices(after)
	return a
}

func (a *affected) addSlices(versions ...*schema.EndpointSlice) {
	for _, s := range versions {
		if s != nil {
			a.services[schema.Name{Namespace: s.Namespace, Name: s.Service}], a.hosts = true, true
		}
	}
}

// addPods adds the pods that have changed, and those that one of some changed policies selects.
func (a *affected) addPods(before, after *Network, policies []*schema.NetworkPolicy) {
	for _, pair := range [][2]*Network{{before, after}, {after, before}} {
		for name, p := range pair[0].pods {
			other := pair[1].pods[name]
			if other == nil || !slices.Equal(p.addresses, other.addresses) || p.Pod != other.Pod && !changes.Same(p.Pod, other.Pod) {
				a.servers[name], a.clients[name] = true, true
				a.hosts = a.hosts || p.HostNetwork
			}
		}
	}

	for name, p := range after.pods {
		for _, changed := range policies {
			if changed.Namespace == p.Namespace && changed.Pods.MatchesPod(p.Pod) {
				a.servers[name] = a.servers[name] || changed.Ingress.Isolates
				a.clients[name] = a.clients[name] || changed.Egress.Isolates
			}
		}
	}
}

// addServices adds the Services that lead to affected pods, and finds out whether a proxy is among those.
func (a *affected) addServices(n *Network) {
	c := n.config
	closesGuests := len(a.servers) > 0
	for _, s := range c.Slices {
		isInPodRanges := func(e schema.SliceEndpoint) bool { return view.Owns(c.Cluster.PodCIDRs, e.Address) }
		isNode := func(e schema.SliceEndpoint) bool { return n.ownerIndex().nodes[e.Address] != nil }

		if closesGuests && slices.ContainsFunc(s.Endpoints, isInPodRanges) || len(a.services) > 0 && slices.ContainsFunc(s.Endpoints, isNode) {
			a.services[schema.Name{Namespace: s.Namespace, Name: s.Service}] = true
		}
	}

	for _, s := range c.Services {
		for _, name := range n.selected(s) {
			a.services[s.Meta.Name] = a.services[s.Meta.Name] || a.servers[name]
		}
		for _, name := range n.selected(s) {
			p := n.pods[name]
			a.hosts = a.hosts || a.services[s.Meta.Name] && p.HostNetwork
			a.proxies = a.proxies || a.services[s.Meta.Name] && c.Cluster.Ingress.ClassOf(p.Pod) != nil
		}
	}

	for _, proxies := range n.webIndex().proxies {
		a.proxies = a.proxies || slices.ContainsFunc(proxies, func(p *pod) bool { return a.servers[p.Meta.Name] || a.clients[p.Meta.Name] })
	}
}

// selected returns the pods that the selector of a Service matches.
func (n *Network) selected(s *schema.Service) []schema.Name {
	for key, value := range s.Selector { // any of the labels narrows the search
		return lists.Filter(n.labelIndex()[[2]string{key, value}], func(name schema.Name) bool {
			return name.Namespace == s.Namespace && n.pods[name].HasLabels(s.Selector)
		})
	}
	return nil
}

// dialed is a target with what a comparison needs to know about it.
type dialed struct {
	Target
	// isProgram says that the target is a port of a program of the host.
	isProgram bool
	// isResolver says that the target is the cluster's DNS.
	isResolver bool
	// outside is the range of outside hosts for which Address stands, if any. lastPort is set if Port stands for a range.
	outside  schema.AddrRange
	lastPort uint16
	// isUnused says that no document needs the target, as with a port of a host on which nothing is known to listen.
	isUnused bool
	// isAffected says that it may have other answers for any client.
	isAffected bool
}

// dialedIn yields what clients can dial in one revision, other than the programs of hosts. Unless isComplete, it yields only
// what the change affects.
func (a affected) dialedIn(n, other *Network, isComplete bool, yield func(dialed)) {
	add := func(isAffected bool, e entrance) {
		if isAffected = isAffected || a.isAll; isAffected || isComplete {
			isSpare := e.kind == NodePort && e.service.IsSpareNodePort(e.port.Protocol, e.port.NodePort)
			for _, t := range n.targetsAt(e) {
				yield(dialed{Target: t, isUnused: isSpare, isAffected: isAffected})
			}
		}
	}

	for _, p := range n.config.Pods {
		for _, h := range p.HostPorts {
			add(a.servers[p.Meta.Name], hostPortOf(p, h))
		}
		for _, port := range p.Ports {
			add(a.servers[p.Meta.Name], entrance{target: Target{Pod: p.Meta.Name, Protocol: port.Protocol, Port: port.Port}})
		}
	}

	for _, s := range n.config.Services {
		aliased, isAlias := n.aliased(s)
		for _, port := range s.Ports {
			for _, port.Port = range n.DialedPorts(s, port) {
				for _, e := range frontendsOf(s, port) {
					add(a.services[s.Meta.Name] || isAlias && a.services[aliased], e)
				}
			}
		}
	}

	for _, r := range n.config.Routes {
		u := n.ExampleURL(r)
		isSame := !a.routes || reflect.DeepEqual(withoutPlace(r), withoutPlace(other.RouteOf(u)))
		add(!isSame || a.proxies || a.services[r.Backend.Service], entrance{target: Target{URL: u}})
	}
}

// resolverPorts returns the ports of the cluster's DNS. Only the policies of its clients matter there.
func (n *Network) resolverPorts() (out []dialed) {
	if dns := n.config.Cluster.DNS; dns.Enabled {
		for _, a := range dns.Addresses {
			for _, protocol := range []schema.Protocol{schema.UDP, schema.TCP} {
				out = append(out, dialed{Target: Target{Address: a, Protocol: protocol, Port: dnsPort}, isResolver: true})
			}
		}
	}
	return out
}

func withoutPlace(r *schema.Route) (out schema.Route) {
	if r != nil {
		out = *r
		out.Place = schema.Place{}
	}
	return out
}

// hostPorts yields the ports of a host's own programs, as ranges that no document tells apart. It leaves out those that are
// node ports or host ports in one of the revisions.
func (a affected) hostPorts(before, after *Network, host string, yield func(dialed)) {
	used, taken := slices.Concat(before.usedPorts(host), after.usedPorts(host)), map[port]bool{}
	cuts := slices.Concat(used, before.namedPorts(), after.namedPorts())
	for _, n := range []*Network{before, after} {
		for _, at := range n.frontendPorts(host) {
			cuts, taken[at] = append(cuts, portRange(at)), true
		}
	}

	for _, r := range splitPorts(cuts) {
		isUsed := slices.ContainsFunc(used, func(p schema.Ports) bool { return p.Protocol == r.Protocol && p.Contains(r.First) })
		d := dialed{isProgram: true, isUnused: !isUsed, isAffected: a.isAll || a.hosts}
		d.Target = Target{Node: host, Protocol: r.Protocol, Port: r.First}
		if r.Last > r.First {
			d.lastPort = r.Last
		}
		if !taken[port{r.Protocol, r.First}] {
			yield(d)
		}
	}
}

func portRange(p port) schema.Ports {
	return schema.Ports{Protocol: p.protocol, PortRange: schema.PortRange{First: p.number, Last: p.number}}
}

// frontendPorts returns the node ports and the host ports of a node.
func (n *Network) frontendPorts(name string) (out []port) {
	for at := range n.ownerIndex().nodePorts {
		out = append(out, at)
	}
	for at := range n.hostPortsOf(n.node(name)) {
		out = append(out, at)
	}
	return out
}

// usedPorts returns the ports of a host on which a document expects a program.
func (n *Network) usedPorts(name string) (out []schema.Ports) {
	for _, p := range n.config.PodsOn(name) {
		for _, declared := range p.Ports {
			if p.HostNetwork {
				out = append(out, portRange(port{declared.Protocol, declared.Port}))
			}
		}
	}

	isHere := func(e schema.SliceEndpoint) bool { return slices.Contains(n.node(name).addresses, e.Address) }
	for _, s := range n.config.Slices {
		for _, p := range s.Ports {
			if slices.ContainsFunc(s.Endpoints, isHere) {
				out = append(out, portRange(port{p.Protocol, p.Port}))
			}
		}
	}
	return out
}

// namedPorts returns the ports that the firewalls tell apart, and those that policies allow pods at the addresses of hosts.
func (n *Network) namedPorts() []schema.Ports {
	const sshPort = 22

	c := n.config
	out := slices.Clone(c.Cluster.Firewall.Restrict)
	for _, document := range c.Nodes {
		out = append(out, document.Firewall.Restrict...)
	}
	for _, e := range n.FirewallEntries() {
		out = append(out, e.Ports...)
	}

	for _, number := range []uint16{sshPort, c.Cluster.Gossip.Port, c.Cluster.Metrics.Port} {
		out = append(out, portRange(port{schema.TCP, number}))
	}
	for _, number := range []uint16{c.Cluster.Gossip.Port, c.Cluster.Overlay.Port} {
		out = append(out, portRange(port{schema.UDP, number}))
	}

	isBlock := func(p schema.PolicyPeer) bool { return p.Block != nil }
	for _, p := range c.Policies {
		for _, rule := range p.Egress.Rules {
			if len(rule.Peers) == 0 || slices.ContainsFunc(rule.Peers, isBlock) {
				out = append(out, lists.Map(policy.RulePorts(&rule, nil), func(r policy.PortRange) schema.Ports { return schema.Ports(r) })...)
			}
		}
	}
	return out
}

// splitPorts cuts the ports of TCP and UDP at both ends of each range.
func splitPorts(cuts []schema.Ports) (out []schema.Ports) {
	for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
		starts := []int{1, math.MaxUint16 + 1}
		for _, r := range cuts {
			if r.Protocol == protocol {
				starts = append(starts, max(int(r.First), 1), int(r.Last)+1)
			}
		}

		slices.Sort(starts)
		starts = slices.Compact(starts)
		for i, first := range starts[:len(starts)-1] {
			out = append(out, schema.Ports{Protocol: protocol, PortRange: schema.PortRange{First: uint16(first), Last: uint16(starts[i+1] - 1)}})
		}
	}
	return out
}
