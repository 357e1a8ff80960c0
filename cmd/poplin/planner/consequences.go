package planner

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Consequence is an effect of a revision on the cluster.
type Consequence struct {
	What string `json:"what"`
	// Names has the documents whose number is in What.
	Names []string `json:"names,omitempty"`
	// Setting is the field below spec of the Cluster that changes from Before to After, or "".
	Setting string `json:"setting,omitempty"`
	Before  string `json:"before,omitempty"`
	After   string `json:"after,omitempty"`
	// Access is set for effects of NetworkPolicy: "dns", "lost", "gained", "isolation" or "unmatched".
	Access string `json:"access,omitempty"`
	// Omitted is the number of consequences that this one stands for, or 0.
	Omitted int `json:"omitted,omitempty"`
	// Severity is "" if the daemon is of release 0.2.0 or older.
	Severity   Severity `json:"severity,omitempty"`
	importance importance
}

// Severity says how much attention a Consequence needs.
type Severity string

// The severities, the worst first.
const (
	Harmful Severity = "harmful" // an address, a port, access, a pod or a node goes away
	Warning Severity = "warning" // traffic takes another path, has fewer endpoints, or is newly allowed
	Info    Severity = "info"
)

// importance orders consequences.
type importance int

const (
	outage   importance = iota // connections that work now will fail
	topology                   // nodes, ranges or addresses change
	degraded                   // a service has fewer endpoints
	other
)

func (i importance) severity() Severity {
	switch i {
	case outage:
		return Harmful
	case other:
		return Info
	}
	return Warning
}

// comparison collects the consequences of a change.
type comparison struct {
	before, after Result
	// documentsOnly says that no node has computed the results; see CompareDocuments. hidesContainers
	// says that the cluster then has containers, which the results lack.
	documentsOnly, hidesContainers bool
	found                          []Consequence
}

// Consequences compares the cluster before and after a change, as seen from one
// node. The most important consequences come first.
func Consequences(oldConfig, newConfig *schema.Config, before, after Result) []Consequence {
	c := comparison{before: before, after: after}
	return c.compare(oldConfig, newConfig)
}

func (c *comparison) compare(before, after *schema.Config) []Consequence {
	c.compareAccess(before, after)
	c.compareFrontends()
	c.compareServices(before, after)
	c.compareHostPorts(before, after)
	c.compareNodes(before, after, c.compareEndpoints())
	c.compareTargets(before, after)
	c.compareCluster(before.Cluster, after.Cluster)
	c.comparePodAddresses(before, after)
	c.addDocuments(changedDocuments(before, after))
	c.listAddresses()

	for i, found := range c.found {
		c.found[i].Severity = found.importance.severity()
	}
	slices.SortStableFunc(c.found, func(a, b Consequence) int { return cmp.Compare(a.importance, b.importance) })
	return c.found
}

func (c *comparison) add(i importance, format string, args ...any) {
	c.found = append(c.found, Consequence{What: fmt.Sprintf(format, args...), importance: i})
}

// addNames adds a consequence that counts documents, unless there are none.
func (c *comparison) addNames(i importance, format string, names []string) {
	if len(names) > 0 {
		c.found = append(c.found, Consequence{What: fmt.Sprintf(format, len(names)), Names: names, importance: i})
	}
}

// addDocuments lists the changed documents, other than the Cluster and Nodes.
func (c *comparison) addDocuments(kinds []changes.Kind) {
	add := func(kind string, removal importance) {
		if i := slices.IndexFunc(kinds, func(k changes.Kind) bool { return k.Kind == kind }); i >= 0 {
			plural := either(kind == "NetworkPolicy", "NetworkPolicies", kind+"s")
			c.addNames(removal, plural+": %d removed", kinds[i].Removed)
			c.addNames(other, plural+": %d added", kinds[i].Added)
			c.addNames(other, plural+": %d changed", kinds[i].Changed)
		}
	}

	add("Service", outage)
	add("Subnet", topology)
	add("Pod", outage)
	add("EndpointSlice", degraded)
	add("NetworkPolicy", topology)
	add("Namespace", other)
}

// compareEndpoints finds services whose number of endpoints changes. It returns
// those that lose some of them.
func (c *comparison) compareEndpoints() []*services.Service {
	after := map[schema.Name]*services.Service{}
	for _, s := range c.after.Services {
		after[s.Document.Meta.Name] = s
	}
	endpoints := either(c.hidesContainers, "documented endpoints", "endpoints")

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
			c.add(outage, "%s loses all its %s", name, endpoints)
		case now < was:
			c.add(degraded, "%s has %d %s instead of %d", name, now, endpoints, was)
		case now > was:
			c.add(other, "%s has %d %s instead of %d", name, now, endpoints, was)
		}
		if now < was {
			losing = append(losing, s)
		}
		delete(after, name)
	}
	for _, s := range c.after.Services {
		if c.hidesContainers && len(s.Document.Selector) > 0 {
			continue
		}
		if now, _ := s.Counts(); now == 0 && after[s.Document.Meta.Name] != nil && s.Document.Type != schema.ExternalName {
			c.add(degraded, "%s is new and has no endpoints", s.Document.Meta.Name)
		}
	}
	return losing
}

// compareNodes finds changes of the Node documents. losing are the services that
// lose endpoints.
func (c *comparison) compareNodes(before, after *schema.Config, losing []*services.Service) {
	d := changes.Nodes(before, after)
	for _, name := range c.leavingNodes(before, after) {
		leaving := Consequence{What: name + " leaves", importance: outage}
		for _, s := range losing {
			if c.hadEndpointOn(s, name) {
				leaving.Names = append(leaving.Names, s.Document.Meta.Name.String())
			}
		}
		switch len(leaving.Names) {
		case 0:
		case 1:
			leaving.What += ": 1 service loses an endpoint"
		default:
			leaving.What += fmt.Sprintf(": %d services lose an endpoint", len(leaving.Names))
		}
		c.found = append(c.found, leaving)
	}
	c.compareTrust(before, after)
	d.Changed = slices.DeleteFunc(d.Changed, func(name string) bool {
		was, now := UnderlayAddresses(before.Node(name)), UnderlayAddresses(after.Node(name))
		moves := !slices.Equal(was, now)
		if moves {
			c.add(topology, "%s moves from %v to %v", name, was, now)
		}

		drain := after.Node(name).Drain
		drains := drain != before.Node(name).Drain
		if drains {
			c.add(topology, "%s %s", name, either(drain, "is drained: new connections go to other nodes", "is no longer drained"))
		}
		return moves || drains
	})
	if len(after.Nodes) == 0 {
		c.addNames(topology, "Nodes: %d removed", d.Removed)
	}
	c.addNames(topology, "Nodes: %d added", d.Added)
	c.addNames(topology, "Nodes: %d changed", d.Changed)
	c.compareSubnets(before, after)
}

// compareTrust finds the nodes and keys that a revision revokes.
func (c *comparison) compareTrust(before, after *schema.Config) {
	const final = "at once, and no rollback undoes that"

	revoked := rollout.Revoked(before, after)
	for _, name := range slices.Sorted(maps.Keys(revoked)) {
		switch {
		case revoked[name].Removed:
			c.add(outage, "%s is revoked: other nodes refuse its gossip and packets %s", name, final)
		case before.Node(name).PublicKey != "":
			c.add(outage, "the WireGuard key of %s is revoked: other nodes refuse it %s", name, final)
		default:
			c.add(topology, "every WireGuard key of %s but that of its document is revoked %s", name, final)
		}
	}
}

// compareSubnets finds the nodes that stay, but lose all their subnets or a pinned one.
func (c *comparison) compareSubnets(before, after *schema.Config) {
	reported := map[string]bool{}
	compare := func(node string, was, now []netip.Prefix) {
		if reported[node] = len(was) > 0 && len(now) == 0; reported[node] {
			c.add(outage, "%s loses its subnets %v", node, was)
		}
	}

	for _, p := range c.before.View.Peers {
		if now := c.after.View.Peer(p.Name); now != nil {
			compare(p.Name, p.Subnets, now.Subnets)
		}
	}
	compare(c.before.View.Self.Name, c.before.View.Self.Subnets, c.after.View.Self.Subnets)

	pinned := pinnedSubnets(after)
	for _, s := range before.Subnets {
		if s.Node != "" && isMember(after, s.Node) && !reported[s.Node] && !covers(pinned[s.Node], s.CIDRs) {
			c.add(outage, "%s no longer has the subnet %s, so pods there get other addresses", s.Node, listText(s.CIDRs))
		}
	}
}

// pinnedSubnets returns the subnets that the documents give to each node.
func pinnedSubnets(c *schema.Config) map[string][]netip.Prefix {
	out := map[string][]netip.Prefix{}
	for _, s := range c.Subnets {
		if s.Node != "" {
			out[s.Node] = append(out[s.Node], s.CIDRs...)
		}
	}
	return out
}

// leavingNodes returns the nodes that are members before the change only. Without
// any Node document, every node may be a member.
func (c *comparison) leavingNodes(before, after *schema.Config) []string {
	names := map[string]bool{c.before.View.Self.Name: true}
	delete(names, "") // there is no view without a current revision
	for _, n := range before.Nodes {
		names[n.Meta.Name.Name] = true
	}
	for _, p := range c.before.View.Peers {
		names[p.Name] = true
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool { return !isMember(before, name) || isMember(after, name) })
	return slices.Sorted(maps.Keys(names))
}

// hadEndpointOn reports whether a service had an endpoint on a node.
func (c *comparison) hadEndpointOn(s *services.Service, node string) bool {
	subnets, underlay := c.before.View.Self.Subnets, c.before.Host.Underlay.Addresses
	if p := c.before.View.Peer(node); p != nil {
		subnets, underlay = p.Subnets, p.Underlay
	}
	isThere := func(a netip.Addr) bool { return view.Owns(subnets, a) || slices.Contains(underlay, a) }
	return slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool {
		return slices.ContainsFunc(f.Endpoints, func(e services.Endpoint) bool { return isThere(e.Target.Addr()) })
	}) || slices.ContainsFunc(s.Headless, func(e services.HeadlessEndpoint) bool { return isThere(e.Address) })
}

// comparePodAddresses finds pods that get another address. Clients may depend on a static one.
func (c *comparison) comparePodAddresses(oldConfig, newConfig *schema.Config) {
	for was, now := range changes.Pairs(oldConfig.Pods, newConfig.Pods, func(p *schema.Pod) schema.Name { return p.Meta.Name }) {
		if was == nil || now == nil || was.Engine != "" || len(now.StaticIPs) == 0 && was.NodeName == now.NodeName && !now.HostNetwork {
			continue // a pod keeps an address that is no longer static
		}

		for _, a := range was.StaticIPs {
			if !slices.Contains(now.StaticIPs, a) {
				c.add(outage, "pod %s no longer has the address %s", was.Meta.Name, a)
			}
		}
	}

	before := podAddresses(c.before.View)
	var names []string
	for name, now := range podAddresses(c.after.View) {
		if was := before[name]; len(was) > 0 && !slices.Equal(was, now) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	c.addNames(topology, "Pods: %d moved to another address", names)
}

// podAddresses returns the addresses of all pods by name.
func podAddresses(v view.View) map[string][]netip.Addr {
	out := map[string][]netip.Addr{}
	add := func(pods []record.Pod) {
		for _, p := range pods {
			out[p.Namespace+"/"+p.Name] = p.Addresses
		}
	}
	add(v.Self.Pods)
	for _, p := range v.Peers {
		add(p.Pods)
	}
	return out
}
