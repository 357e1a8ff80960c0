package nodekeys

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// CheckRekey returns an error if the commit with a new key could not reach all nodes. WireGuard connects two nodes only
// while both or neither have that commit, so it must not travel through the overlay.
func CheckRekey(c *schema.Config, configDir string) error {
	if !c.Cluster.NodeKeys || c.Cluster.Overlay.Backend != schema.BackendWireGuard || len(c.Nodes) < 2 {
		return nil
	}

	servers := runner.Servers{ConfigDir: configDir}
	for _, source := range servers.Resolve() {
		if leadsToPod(c, source.Address) || leadsToPod(c, atNamedNode(c, source.Name, source.Address)) {
			return fmt.Errorf("the source of the documents, %s, is inside the cluster: the first node with the new key's commit "+
				"would cut the others off from it", source.Name)
		}
	}
	return nil
}

// atNamedNode replaces the address of a server by loopback, which stands for any node, if a Node advertises its name.
func atNamedNode(c *schema.Config, hostPort string, server netip.AddrPort) netip.AddrPort {
	name, _, _ := strings.Cut(strings.ToLower(hostPort), ":")
	if name != "" && slices.ContainsFunc(c.Nodes, func(n *schema.Node) bool { return n.AdvertiseName == name }) {
		return netip.AddrPortFrom(netip.IPv6Loopback(), server.Port())
	}
	return server
}

// leadsToPod reports whether connections to a TCP server may pass through the overlay.
func leadsToPod(c *schema.Config, server netip.AddrPort) bool {
	address := server.Addr()
	if view.Owns(compile.ClusterRanges(c.Cluster, nil), address) {
		return true
	}

	isNode := address.IsLoopback() || slices.ContainsFunc(c.Nodes, func(n *schema.Node) bool {
		return n.Advertise.Addr() == address || slices.Contains(n.Addresses, address)
	})

	for _, s := range c.Services {
		hasAddress := slices.Contains(s.LoadBalancerIPs, address) || slices.Contains(s.ExternalIPs, address)
		for _, p := range s.Ports {
			if (hasAddress && p.Port == server.Port()) || (isNode && p.NodePort == server.Port()) {
				return true
			}
		}
	}

	// A host port stays on its node, unless it is that of a proxy.
	matches := func(p schema.HostPort) bool { return p.Port == server.Port() && (isNode || p.Address == address) }
	return slices.ContainsFunc(c.Pods, func(p *schema.Pod) bool {
		return slices.ContainsFunc(p.HostPorts, matches) && c.Cluster.Ingress.ClassOf(p) != nil
	})
}
