package rules

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// closedByUpgrade lists what an enforced firewall of 0.5.0 let pass. Nodes with the same consequence share a line.
func closedByUpgrade(c *schema.Config) []api.Consequence {
	names := []string{""} // without Node documents, "" stands for all
	if len(c.Nodes) > 0 {
		managed := lists.Filter(c.Nodes, func(n *schema.Node) bool { return !n.External })
		names = lists.Map(managed, func(n *schema.Node) string { return n.Meta.Name.Name })
	}

	var out []api.Consequence
	nodes := map[string][]string{}

	for _, name := range lists.Filter(names, func(name string) bool { return access.ModeOf(c, name) == schema.FirewallEnforce }) {
		for _, x := range closedOnHost(c, name) {
			if nodes[x.What] == nil {
				out = append(out, x)
			}
			nodes[x.What] = append(nodes[x.What], name)
		}
	}

	for i, x := range out {
		hosts := record.JoinNames(nodes[x.What])
		if len(nodes[x.What]) == len(names) {
			hosts = "all nodes"
		}
		out[i].What = fmt.Sprintf("firewall of %s: %s", hosts, x.What)
	}
	return out
}

// closedOnHost asks the rules of a node about sample packets, so that a line goes once the documents keep its way open.
func closedOnHost(c *schema.Config, node string) (out []api.Consequence) {
	const unusedPort, engine = 9, "docker0"

	h := access.AssumedHost(node)
	h.Engines = []string{engine}
	h.SSHPorts = lists.AppendNew(h.SSHPorts, possibleSSHPorts(c, node)...)
	r := access.Compile(c, nil, h)

	pod, container := c.Cluster.PodCIDRs[0].Addr().Next().Next(), netip.MustParseAddr("172.17.0.2")
	drops := func(link string, from netip.Addr, port uint16) bool {
		source, to := netip.AddrPortFrom(from, 0), netip.AddrPortFrom(netip.IPv4Unspecified(), port)
		return r.ForPrograms().Drops(access.Packet{Link: link, Protocol: schema.TCP, Source: source, Destination: to})
	}

	if len(c.Nodes) != 1 && drops("poplin-wg", pod, unusedPort) {
		out = append(out, consequence.Harmful("other nodes and their pods no longer reach the host's programs and "+
			"published ports through the tunnel; `{ports: [PORT], from: [nodes]}` in spec.firewall.allow keeps a port open, "+
			"and `{links: [poplin*, pop.*]}` all"))
	}

	for _, port := range h.SSHPorts {
		if drops("poplin-br0", pod, port) || drops(engine, container, port) {
			out = append(out, consequence.Harmful("pods and containers no longer reach SSH if it has the restricted port %d; "+
				"`{ports: [%[1]d], links: [poplin*, pop.*, docker0, br-*, podman*]}` in spec.firewall.allow keeps that open", port))
		}
	}
	return slices.Concat(out, closedNodePorts(c, r), changedRoutes(r))
}

// possibleSSHPorts returns the single TCP ports that a node restricts although no document needs that. restrict does not
// apply to a load balancer, whose grant stays open to everybody.
func possibleSSHPorts(c *schema.Config, node string) (ports []uint16) {
	restricted := slices.Clone(c.Cluster.Firewall.Restrict)
	if n := c.Node(node); n != nil {
		restricted = append(restricted, n.Firewall.Restrict...)
	}

	grants := access.Compile(c, nil, access.AssumedHost(node)).Grants
	for _, p := range restricted {
		isUser := func(g access.Grant) bool {
			return g.Kind != access.Entry && !g.Everybody && slices.Contains(g.Ports, p)
		}
		if p.Protocol == schema.TCP && p.First == p.Last && !slices.ContainsFunc(grants, isUser) {
			ports = append(ports, p.First)
		}
	}
	return ports
}

func closedNodePorts(c *schema.Config, r access.Ruleset) (out []api.Consequence) {
	for _, s := range c.Services {
		ports := lists.Map(s.Ports, func(p schema.ServicePort) schema.Ports { return access.Port(p.Protocol, p.NodePort) })

		for _, p := range append(ports, access.Port(schema.TCP, s.HealthCheckNodePort)) {
			stranger := access.Packet{Protocol: p.Protocol, Destination: netip.AddrPortFrom(netip.IPv4Unspecified(), p.First)}
			stranger.Source = stranger.Destination

			if s.IsSpareNodePort(p.Protocol, p.First) && r.Drops(stranger) {
				out = append(out, consequence.Harmful("the automatic node port %s of the Service %s (%s) closes; "+
					"`{ports: [%[1]s]}` in spec.firewall.allow keeps it open", p, s.Name, s.Place))
			}
		}
	}
	return out
}

// changedRoutes has only warnings, because the documents do not tell whether anybody routes through a host.
func changedRoutes(r access.Ruleset) []api.Consequence {
	lines := []string{
		"hosts on a VPN or another link than the underlay no longer route to pods and cluster IPs; " +
			"their addresses in spec.clientCIDRs, or `{links: [NAME]}` in spec.firewall.allow, keep that open",
		"no other host reaches a port that is published on 127.0.0.1; publish it on another address to keep it open",
	}

	if slices.ContainsFunc(r.Grants, func(g access.Grant) bool { return g.Kind == access.Entry && len(g.Ports) > 0 }) {
		lines = append(lines, "the ports in allow also open on containers, for clients that the host routes to a container's own address")
	}
	return lists.Map(lines, func(what string) api.Consequence {
		return api.Consequence{What: what, Severity: api.Warning}
	})
}
