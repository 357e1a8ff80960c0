package planner

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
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
	Omitted    int `json:"omitted,omitempty"`
	importance importance
}

// importance orders consequences.
type importance int

const (
	outage   importance = iota // connections that work now will fail
	topology                   // nodes, ranges or addresses change
	degraded                   // a service has fewer endpoints
	other
)

// comparison collects the consequences of a change.
type comparison struct {
	before, after Result
	found         []Consequence
}

// Consequences compares the cluster before and after a change, as seen from one
// node. The most important consequences come first.
func Consequences(oldConfig, newConfig *schema.Config, before, after Result) []Consequence {
	c := comparison{before: before, after: after}
	c.compareAccess(oldConfig, newConfig)
	c.compareFrontends()
	c.compareHostPorts(newConfig)
	c.compareNodes(oldConfig, newConfig, c.compareEndpoints())
	c.compareTargets(oldConfig, newConfig)
	c.compareCluster(oldConfig.Cluster, newConfig.Cluster)
	c.comparePodAddresses()
	c.addDocuments(changedDocuments(oldConfig, newConfig))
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
	add("Pod", degraded)
	add("EndpointSlice", degraded)
	add("NetworkPolicy", topology)
	add("Namespace", other)
}

// frontend is a frontend with its service.
type frontend struct {
	services.Frontend
	service string
}

// indexFrontends returns the frontends by address, and the names of the services.
func indexFrontends(r Result) (frontends map[string]frontend, names map[string]bool) {
	frontends, names = map[string]frontend{}, map[string]bool{}
	for _, s := range r.Services {
		name := s.Document.Meta.Name.String()
		names[name] = true
		for _, f := range s.Frontends {
			frontends[frontendText(f)] = frontend{f, name}
		}
	}
	return frontends, names
}

// frontendText returns the address of a frontend. For a node port it returns only
// the port, which is the same for IPv4 and IPv6.
func frontendText(f services.Frontend) string {
	text := netip.AddrPortFrom(f.Address, f.Port).String()
	if f.Kind == services.NodePort {
		text = fmt.Sprintf("node port %d", f.Port)
	}
	if f.Protocol != schema.TCP {
		text += "/" + f.Protocol.String()
	}
	return text
}

// compareFrontends finds addresses that no longer answer, or lead to another
// service.
func (c *comparison) compareFrontends() {
	before, _ := indexFrontends(c.before)
	after, kept := indexFrontends(c.after)
	for _, address := range slices.Sorted(maps.Keys(before)) {
		was, now := before[address], after[address]
		switch {
		case now.service == "" && kept[was.service]:
			c.add(outage, "%s no longer answers on %s", was.service, address)
		case now.service == "": // the service was removed, which addDocuments reports
		case now.service != was.service:
			c.add(outage, "%s now leads to %s", address, now.service)
		case now.NoLocalEndpoints && !was.NoLocalEndpoints:
			c.add(outage, "%s drops connections from %s, where %s has no endpoint", address, c.after.Host.Node, now.service)
		case now.dropsExternal() && !was.dropsExternal():
			c.add(outage, "%s drops external connections on %s, where %s has no endpoint", address, c.after.Host.Node, now.service)
		}
	}
}

// dropsExternal reports whether connections of external clients are dropped only
// because all endpoints are on other nodes.
func (f frontend) dropsExternal() bool {
	return f.ExternalLocal && len(f.Local) == 0 && len(f.Endpoints) > 0
}

// compareEndpoints finds services whose number of endpoints changes. It returns
// those that lose some of them.
func (c *comparison) compareEndpoints() []*services.Service {
	after := map[schema.Name]*services.Service{}
	for _, s := range c.after.Services {
		after[s.Document.Meta.Name] = s
	}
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
			c.add(outage, "%s loses all its endpoints", name)
		case now < was:
			c.add(degraded, "%s has %d endpoints instead of %d", name, now, was)
		case now > was:
			c.add(other, "%s has %d endpoints instead of %d", name, now, was)
		}
		if now < was {
			losing = append(losing, s)
		}
		delete(after, name)
	}
	for _, s := range c.after.Services {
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
		leaving := Consequence{What: name + " leaves", importance: topology}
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
	for _, p := range c.before.View.Peers {
		if now := c.after.View.Peer(p.Name); now != nil && len(now.Subnets) == 0 && len(p.Subnets) > 0 {
			c.add(topology, "%s loses its subnets %v", p.Name, p.Subnets)
		}
	}
	if own := c.before.View.Self; len(own.Subnets) > 0 && len(c.after.View.Self.Subnets) == 0 {
		c.add(topology, "%s loses its subnets %v", own.Name, own.Subnets)
	}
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

// comparePodAddresses finds pods that get another address.
func (c *comparison) comparePodAddresses() {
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
