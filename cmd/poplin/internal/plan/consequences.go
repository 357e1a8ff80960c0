package plan

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// The importances have short names, because the tables of settings repeat them.
const (
	outage   = consequence.Outage
	topology = consequence.Topology
	degraded = consequence.Degraded
	other    = consequence.Other
)

// comparison collects the consequences of a change.
type comparison struct {
	consequence.Comparison

	subjects      consequence.Subjects
	before, after round.Result
	// documentsOnly says that no node has computed the results; see CompareDocuments.
	documentsOnly bool
	// formerProjects and projects are those before and after the change.
	formerProjects, projects []*schema.Project
	// emptied has the services that are known to lose all their endpoints.
	emptied map[schema.Name]bool
}

// Consequences compares the cluster before and after a change, as seen from one
// node. The most important consequences come first.
func Consequences(subjects consequence.Subjects, oldConfig, newConfig *schema.Config, before, after round.Result) []api.Consequence {
	c := comparison{subjects: subjects, before: before, after: after, formerProjects: oldConfig.Projects, projects: newConfig.Projects}
	return c.compare(oldConfig, newConfig)
}

func (c *comparison) compare(before, after *schema.Config) []api.Consequence {
	c.emptied = map[schema.Name]bool{}
	c.Before = c.cluster(before, c.before)
	c.After = c.cluster(after, c.after)
	c.HasUnknownEndpoints = c.hasUnknownEndpoints

	c.askSubjects(consequence.Workloads)
	c.compareFrontends()
	c.compareServices(before, after)
	c.compareHostPorts(before, after)
	c.compareNodes(before, after, c.compareEndpoints())
	c.compareTargets(before, after)
	c.compareCluster(before, after)
	c.compareOutsideServers(before, after)
	c.comparePods(before, after)
	c.comparePodAddresses(before, after)
	c.askSubjects(consequence.Pods)
	c.addDocuments(changedDocuments(before, after))
	c.listAddresses()

	return c.Sorted()
}

// askSubjects adds the consequences that the subjects have in a section of the plan.
func (c *comparison) askSubjects(section consequence.Section) {
	for _, rules := range c.subjects.Rules {
		if compare := rules.Compare[section]; compare != nil {
			compare(&c.Comparison)
		}
	}
}

// cluster returns what the subjects know of one side of the comparison.
func (c *comparison) cluster(config *schema.Config, r round.Result) consequence.Cluster {
	return consequence.Cluster{Config: config, Services: r.Services, PodAddresses: func() map[schema.Name][]netip.Addr {
		if c.documentsOnly {
			return documentedAddresses(config)
		}
		return addressesByPod(r.View)
	}}
}

// addDocuments lists the changed documents, other than the Cluster and Nodes.
func (c *comparison) addDocuments(kinds []changes.Kind) {
	add := func(kind string, removal consequence.Importance) {
		if i := slices.IndexFunc(kinds, func(k changes.Kind) bool { return k.Kind == kind }); i >= 0 {
			plural := consequence.Either(kind == "NetworkPolicy", "NetworkPolicies", kind+consequence.Either(kind == "Ingress", "es", "s"))
			c.AddNames(removal, plural+": %d removed", kinds[i].Removed)
			c.AddNames(other, plural+": %d added", kinds[i].Added)
			if kind == "Pod" {
				c.addChangedPods()
			} else {
				c.AddNames(other, plural+": %d changed", kinds[i].Changed)
			}
		}
	}

	add("Service", outage)
	add("Subnet", topology)
	add("Pod", outage)
	add("EndpointSlice", degraded)
	add("NetworkPolicy", topology)
	add("Namespace", other)
	add("Ingress", other) // compareRoutes has the effects
}

// compareEndpoints finds services whose number of endpoints changes. It returns
// those that lose some of them.
func (c *comparison) compareEndpoints() []*services.Service {
	after := map[schema.Name]*services.Service{}
	for _, s := range c.after.Services {
		after[s.Document.Meta.Name] = s
	}
	endpoints := consequence.Either(c.HidesContainers, "documented endpoints", "endpoints")

	var losing []*services.Service
	for _, s := range c.before.Services {
		name := s.Document.Meta.Name
		if after[name] == nil {
			continue
		}
		was, _ := s.Counts()
		now, _ := after[name].Counts()
		switch {
		case now == 0 && was > 0:
			c.Add(outage, "%s loses all its %s", name, endpoints)
			c.emptied[name] = true
		case now < was:
			c.Add(degraded, "%s has %d %s instead of %d", name, now, endpoints, was)
		case now > was:
			c.Add(other, "%s has %d %s instead of %d", name, now, endpoints, was)
		}
		if now > 0 {
			c.comparePorts(s, after[name], endpoints)
		}
		if now < was {
			losing = append(losing, s)
		}
		delete(after, name)
	}
	for _, s := range c.after.Services {
		if c.hasUnknownEndpoints(s.Document) {
			continue
		}
		if now, _ := s.Counts(); now == 0 && after[s.Document.Meta.Name] != nil && s.Document.Type != schema.ExternalName {
			c.Add(degraded, "%s is new and has no endpoints", s.Document.Meta.Name)
		}
	}
	return losing
}

// comparePorts finds the ports and families of a service that lose all endpoints while others keep some, and those whose
// connections go to other ports or to other addresses of EndpointSlices.
func (c *comparison) comparePorts(before, after *services.Service, endpoints string) {
	name := after.Document.Meta.Name

	for _, was := range before.Frontends {
		i := slices.IndexFunc(after.Frontends, func(f services.Frontend) bool {
			return f.Address == was.Address && f.Port == was.Port && f.Protocol == was.Protocol
		})
		if i < 0 || was.Kind != services.ClusterIP || was.Ready == 0 {
			continue
		}

		target := func(e services.Endpoint) string { return fmt.Sprint("port ", e.Target.Port()) }
		if len(before.Document.Selector)+len(after.Document.Selector) == 0 {
			target = func(e services.Endpoint) string { return e.Target.String() }
		}

		now := after.Frontends[i]
		gone, added := targetsNotIn(was, now, target), targetsNotIn(now, was, target)
		switch {
		case now.Ready == 0:
			c.Add(outage, "%s loses all its %s on %s", name, endpoints, frontendText(now))
		case len(gone) > 0 && len(added) > 0:
			c.Add(topology, "%s sends %s to %s instead of %s", name, frontendText(now), record.JoinNames(added), record.JoinNames(gone))
		}
	}
}

// targetsNotIn returns the texts for the endpoints of a frontend that another one lacks.
func targetsNotIn(f, other services.Frontend, text func(services.Endpoint) string) (out []string) {
	if slices.Equal(f.Endpoints, other.Endpoints) {
		return nil
	}

	seen := map[string]bool{}
	for _, e := range other.Endpoints {
		seen[text(e)] = true
	}
	for _, e := range f.Endpoints {
		if t := text(e); !seen[t] {
			out, seen[t] = append(out, t), true
		}
	}
	return out
}

// comparePodAddresses finds pods that get another address, name or DNS server. Clients may depend on a static address.
func (c *comparison) comparePodAddresses(oldConfig, newConfig *schema.Config) {
	for was, now := range changes.Pairs(oldConfig.Pods, newConfig.Pods, func(p *schema.Pod) schema.Name { return p.Meta.Name }) {
		if was == nil || now == nil || was.Engine != "" {
			continue
		}

		if was.Subdomain != "" && (was.Subdomain != now.Subdomain || was.Hostname != now.Hostname) {
			c.Add(outage, "pod %s no longer has the DNS name %s.%s", was.Meta.Name, cmp.Or(was.Hostname, was.Meta.Name.Name), was.Subdomain)
		}
		if newConfig.Cluster.ResolvesFor(was) && !newConfig.Cluster.ResolvesFor(now) {
			c.Add(outage, "pod %s can no longer look up Services: it does not use the cluster's DNS", was.Meta.Name)
		}
		if len(now.StaticIPs) == 0 && was.NodeName == now.NodeName && !now.HostNetwork {
			continue // a pod keeps an address that is no longer static
		}

		for _, a := range was.StaticIPs {
			if !slices.Contains(now.StaticIPs, a) {
				c.Add(outage, "pod %s no longer has the address %s", was.Meta.Name, a)
			}
		}
	}

	before := addressesByPod(c.before.View)
	var names []string
	for name, now := range addressesByPod(c.after.View) {
		if was := before[name]; len(was) > 0 && !slices.Equal(was, now) {
			names = append(names, name.String())
		}
	}
	slices.Sort(names)
	c.AddNames(topology, "Pods: %d moved to another address", names)
}

// changedDocuments is changes.Between. Documents that only one of the revisions reads are neither added nor removed.
func changedDocuments(before, after *schema.Config) []changes.Kind {
	kinds := changes.Between(before, after)
	if (len(before.Cluster.Ingress.Classes) == 0) != (len(after.Cluster.Ingress.Classes) == 0) {
		kinds = slices.DeleteFunc(kinds, func(k changes.Kind) bool { return k.Kind == "Ingress" })
	}
	if before.PolicyMode().Active() == after.PolicyMode().Active() {
		return kinds
	}
	return slices.DeleteFunc(kinds, func(k changes.Kind) bool { return k.Kind == "NetworkPolicy" })
}
