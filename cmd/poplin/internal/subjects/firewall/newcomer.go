package firewall

import (
	"context"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/schema"
)

// Newcomer is a host before its first firewall.
type Newcomer struct {
	Node, DockerSocket string
	// Missing has the features that its kernel lacks.
	Missing []hostfit.Feature
}

// Inspect returns what the Node of this host needs in some documents, so that the firewall cuts off no client of its programs.
func (n Newcomer) Inspect(ctx context.Context, c *schema.Config) (access.Needs, error) {
	inventory, err := host.Inspect(ctx, n.Node)
	if err != nil {
		return access.Needs{}, err
	}
	n.nameContainers(ctx, inventory.Served)

	needs := needsOf(c, inventory)
	for _, f := range n.Missing {
		if f.IsForFirewall() {
			needs.Doubts = append(needs.Doubts, "its kernel lacks the module "+f.Module+" (CONFIG_"+f.Option+")")
		}
	}
	return needs, nil
}

// nameContainers replaces the processes of Docker, which have a socket for each published port, by the containers.
func (n Newcomer) nameContainers(ctx context.Context, served []host.Served) {
	isDocker := func(s host.Served) bool { return host.Process{Name: s.Program}.IsDocker() }
	if !slices.ContainsFunc(served, isDocker) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	published, _ := docker.PublishedPorts(ctx, n.DockerSocket) // the names are only for comments
	for i, s := range served {
		isSame := func(p docker.PublishedPort) bool { return p.At.Port() == s.First && p.Protocol == s.Protocol.NFT() }
		if j := slices.IndexFunc(published, isSame); j >= 0 && isDocker(s) {
			served[i].Program = "container " + published[j].Container
		}
	}
}

// needsOf opens no port for which the Cluster has chosen the clients.
func needsOf(c *schema.Config, inventory host.Inventory) access.Needs {
	rules := access.Compile(c, nil, inventory.Host).ForPrograms()
	needs := access.Needs{Doubts: inventory.Doubts}

	chosen := slices.Clone(c.Cluster.Firewall.Restrict)
	for _, e := range c.Cluster.Firewall.Allow {
		chosen = append(chosen, e.Ports...)
	}

	for _, s := range inventory.Served {
		isTunnel := func(g access.Grant) bool {
			return s.Program == "" && g.Kind == access.Cluster && g.Opens(s.Protocol, netip.AddrPortFrom(s.Address, s.First))
		}
		isChosen := func(p schema.Ports) bool { return p.Protocol == s.Protocol && p.First <= s.Last && s.First <= p.Last }
		stranger := access.PacketOf(hostfit.Client{Protocol: s.Protocol, Port: s.First, To: s.Address})

		switch {
		case rules.Check(stranger).Passes, slices.ContainsFunc(rules.Grants, isTunnel):
		case slices.ContainsFunc(chosen, isChosen):
			needs.Limited = addPorts(needs.Limited, s)
		default:
			needs.Open = addPorts(needs.Open, s)
		}
	}
	return needs
}

// addPorts adds a range to a sorted list, and joins it with the last one where it can.
func addPorts(list []access.ProgramPorts, s host.Served) []access.ProgramPorts {
	if len(list) > 0 {
		switch last := &list[len(list)-1]; {
		case last.Protocol != s.Protocol:
		case last.Contains(s.First) && last.Contains(s.Last): // on another address
			return list
		case last.Program == s.Program && int(last.Last)+1 == int(s.First):
			last.Last = s.Last
			return list
		}
	}
	return append(list, access.ProgramPorts{Ports: s.Ports, Program: s.Program})
}

// rulesOf compiles a revision. A new host starts before the commit with its Node, which has the entries for its programs.
// So a host begins to enforce only when the documents list it. One that was removed goes on enforcing.
func (f *Firewall) rulesOf(c, fallback *schema.Config, h hostfit.Access) access.Ruleset {
	rules := access.Compile(c, fallback, h)
	if rules.Enforces() && !rollout.IsMember(c, f.o.Node) && !f.state.Rules.Enforces() {
		rules.Mode = schema.FirewallAudit
	}
	return rules
}
