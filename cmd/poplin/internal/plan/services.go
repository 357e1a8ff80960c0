package plan

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// compareServices finds the clients that a service loses or gains although it keeps its addresses.
func (c *comparison) compareServices(before, after *schema.Config) {
	oldPods, newPods := podSelector{pods: before.Pods}, podSelector{pods: after.Pods}

	for was, now := range keptServices(before, after) {
		c.compareSourceRanges(was, now)
		c.compareNames(after, was, now)
		if port := was.HealthCheckNodePort; port != 0 && port != now.HealthCheckNodePort {
			c.Add(consequence.HarmfulIf(!isAnnounced(was)), "%s no longer answers health checks on node port %d", now.Meta.Name, port)
		}

		if now.InternalLocal || now.ExternalLocal {
			had, has := endpointNodes(before, &oldPods, was), endpointNodes(after, &newPods, now)
			c.compareLocal(after, now, localPolicy{"connections from", was.InternalLocal, now.InternalLocal, outage}, had, has)

			external := localPolicy{"external connections on", was.ExternalLocal, now.ExternalLocal, outage}
			if isAnnounced(now) {
				external.drops, external.importance = "external connections to its node ports on", topology
				external.is = external.is && slices.ContainsFunc(now.Ports, func(p schema.ServicePort) bool { return p.NodePort != 0 })
			}
			c.compareLocal(after, now, external, had, has)
		}
	}
}

// isAnnounced reports whether clients use a service by addresses that Poplin announces, which it does from a node with endpoints.
func isAnnounced(s *schema.Service) bool {
	return len(s.PoolIPs) > 0 && len(s.PoolIPs) == len(s.LoadBalancerIPs) && len(s.ExternalIPs) == 0
}

// compareNames finds the DNS records that a service without a cluster IP loses.
func (c *comparison) compareNames(after *schema.Config, was, now *schema.Service) {
	name := now.Meta.Name

	switch {
	case was.ExternalName == now.ExternalName:
	case now.ExternalName != "":
		c.Add(topology, "%s now resolves to %s", name, now.ExternalName)
	default:
		c.Add(consequence.HarmfulIf(len(now.Selector) == 0 && !hasSlices(after, now)), "%s no longer resolves to %s", name,
			was.ExternalName)
	}

	if !was.Headless || now.ExternalName != "" {
		return
	}

	switch {
	case now.NamesContainers && !was.NamesContainers:
		c.Add(topology, "the SRV and PTR records of %s now have the names of containers, not their addresses", name)
	case was.NamesContainers && !now.NamesContainers:
		c.Add(topology, "the SRV and PTR records of %s now have the addresses of containers, not their names", name)
	}

	for _, family := range was.Families {
		if !slices.Contains(now.Families, family) {
			c.Add(outage, "%s no longer resolves to %s addresses", name, family)
		}
	}
	for _, port := range was.Ports {
		isKept := func(p schema.ServicePort) bool { return p.Name == port.Name && p.Protocol == port.Protocol }
		if port.Name != "" && !slices.ContainsFunc(now.Ports, isKept) {
			c.Add(outage, "%s no longer has the SRV record of its port %s", name, port.Name)
		}
	}
}

// keptServices yields both documents of each service that two revisions have.
func keptServices(before, after *schema.Config) iter.Seq2[*schema.Service, *schema.Service] {
	return func(yield func(was, now *schema.Service) bool) {
		old := make(map[schema.Name]*schema.Service, len(before.Services))
		for _, s := range before.Services {
			old[s.Meta.Name] = s
		}

		for _, s := range after.Services {
			if was := old[s.Meta.Name]; was != nil && !yield(was, s) {
				return
			}
		}
	}
}

func (c *comparison) compareSourceRanges(was, now *schema.Service) {
	isOpen := func(s *schema.Service) bool { return len(s.SourceRanges) == 0 || coversAll(s.SourceRanges, s.Families) }

	switch name := now.Meta.Name; {
	case slices.Equal(was.SourceRanges, now.SourceRanges) || !hasOutsidePorts(was) || !hasOutsidePorts(now) || isOpen(was) && isOpen(now):
	case isOpen(now):
		c.Add(outage, "%s now accepts all clients, not only those in %s", name, consequence.ListText(was.SourceRanges))
	case len(was.SourceRanges) == 0 || !changes.Covers(now.SourceRanges, was.SourceRanges):
		c.Add(outage, "%s now accepts only clients in %s on its node ports and load balancer", name, consequence.ListText(now.SourceRanges))
	default:
		c.Add(consequence.HarmfulIf(changes.OpensWide(was.SourceRanges, now.SourceRanges)), "%s now accepts clients in %s, not only in %s",
			name, consequence.ListText(now.SourceRanges), consequence.ListText(was.SourceRanges))
	}
}

func hasOutsidePorts(s *schema.Service) bool { return hasNodePorts(s) || len(s.ExternalIPs) > 0 }

func hasNodePorts(s *schema.Service) bool {
	return s.Type == schema.NodePort || s.Type == schema.LoadBalancer
}

// coversAll reports whether ranges have all addresses of some families.
func coversAll(ranges []netip.Prefix, families []schema.Family) bool {
	return !slices.ContainsFunc(families, func(f schema.Family) bool {
		return !slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Bits() == 0 && schema.FamilyOf(p.Addr()) == f })
	})
}

// localPolicy is the internal or the external traffic policy of a service.
type localPolicy struct {
	drops      string // the words for what a node without endpoints drops
	was, is    bool   // Local
	importance consequence.Importance
}

// compareLocal finds the other nodes that begin to drop connections, because a traffic policy of a service
// is Local and they have no endpoint. had and has are the nodes with endpoints.
func (c *comparison) compareLocal(after *schema.Config, s *schema.Service, policy localPolicy, had, has map[string]bool) {
	if !policy.is {
		return
	}

	var dropping []string
	for _, p := range c.after.View.Peers {
		if !has[p.Name] && (!policy.was || had[p.Name]) && c.before.View.Peer(p.Name) != nil && !round.IsExternal(after, p.Name) {
			dropping = append(dropping, p.Name)
		}
	}

	switch {
	case len(dropping) > 0 && len(has) > 0 && !c.HidesContainers:
		c.Add(policy.importance, "%s drops %s %s, where it has no endpoint", s.Meta.Name, policy.drops, record.JoinNames(dropping))
	case !policy.was && (c.HidesContainers || c.documentsOnly && len(after.Nodes) == 0):
		c.Add(topology, "%s drops %s nodes that have no pod or container of it", s.Meta.Name, policy.drops)
	}
}

func isSliceOf(slice *schema.EndpointSlice, s *schema.Service) bool {
	return len(s.Selector) == 0 && slice.Namespace == s.Namespace && slice.Service == s.Meta.Name.Name
}

func hasSlices(c *schema.Config, s *schema.Service) bool {
	return slices.ContainsFunc(c.Slices, func(slice *schema.EndpointSlice) bool { return isSliceOf(slice, s) })
}

// endpointNodes returns the nodes on which a service has endpoints, ready or not.
func endpointNodes(c *schema.Config, pods *podSelector, s *schema.Service) map[string]bool {
	out := map[string]bool{}
	for _, p := range pods.selectFor(s) {
		out[p.NodeName] = true
	}

	for _, slice := range c.Slices {
		if isSliceOf(slice, s) {
			for _, e := range slice.Endpoints {
				out[e.NodeName] = true
			}
		}
	}
	return out
}

// hasUnknownEndpoints reports whether a Service selects containers that the comparison lacks, or that the change itself starts.
func (c *comparison) hasUnknownEndpoints(s *schema.Service) bool {
	serves := func(p *schema.Project) bool {
		return p.Meta.Name.Namespace == s.Meta.Name.Namespace && len(p.Nodes) > 0 &&
			p.NameOnHost() == s.Selector["com.docker.compose.project"] && slices.Contains(p.Pods, s.Selector["com.docker.compose.service"])
	}

	isStarted := slices.ContainsFunc(c.projects, serves) && !slices.ContainsFunc(c.formerProjects, serves)
	return isStarted || (c.HidesContainers && len(s.Selector) > 0)
}
