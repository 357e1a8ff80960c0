package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxEffects limits the lines of a plan about the firewall.
const maxEffects = 30

// effect is a sentence about the firewall of a node.
type effect struct {
	importance consequence.Importance
	what       string
}

// compare adds what follows from the documents. Nodes with the same effect share a line.
func compare(c *consequence.Comparison) {
	before, after := c.Before.Config, c.After.Config
	names := nodeNames(after)

	if was, now := summary(before.Cluster.Firewall), summary(after.Cluster.Firewall); was != now {
		const what = "what hosts accept from outside the cluster, unless a Node has its own mode"
		c.AddSetting(consequence.Other, api.Consequence{Setting: "firewall", Before: was, After: now, What: what})
	}

	var isNew map[string]bool
	if enforces(before) {
		isNew = newApplications(before, after)
	}

	effects, nodesWith := collectEffects(names, before, after, isNew)
	slices.SortStableFunc(effects, func(a, b effect) int { return cmp.Compare(a.importance, b.importance) })

	for _, e := range effects[:min(len(effects), maxEffects)] {
		nodes := nodesWith(e)
		hosts := record.JoinNames(nodes)
		if len(nodes) == len(names) && (len(names) > 1 || names[0] == "") {
			hosts = "all nodes"
		}
		c.Add(e.importance, "firewall of %s: %s", hosts, e.what)
	}

	if omitted := len(effects) - maxEffects; omitted > 0 {
		what := "firewall: " + schema.Plural(omitted, "more change")
		c.Append(effects[maxEffects].importance, api.Consequence{What: what, Omitted: omitted})
	}
}

// collectEffects returns the effects on some nodes, and a function that returns the nodes with one of them.
// It compares the rules of only one node of each class, unless an effect names a pod of that node.
func collectEffects(names []string, before, after *schema.Config, isNew map[string]bool) (all []effect, nodesWith func(effect) []string) {
	was, now := access.HostKeys(before, names), access.HostKeys(after, names)
	mayShare := !access.NamesPeer(before) && !access.NamesPeer(after)
	namesPod := func(e effect) bool { return strings.Contains(e.what, access.ReasonHostPort) }

	classes := map[[2]string]int{} // a class has the index of its first node
	classOf := map[string]int{}
	classesWith := map[effect][]int{}

	for i, name := range names {
		key := [2]string{was[name], now[name]}
		if class, isKnown := classes[key]; isKnown {
			classOf[name] = class
			continue
		}

		effects := effectsOn(name, before, after, isNew)
		for _, e := range effects {
			if classesWith[e] == nil {
				all = append(all, e)
			}
			classesWith[e] = append(classesWith[e], i)
		}

		classOf[name] = i
		if mayShare && !slices.ContainsFunc(effects, namesPod) {
			classes[key] = i
		}
	}

	return all, func(e effect) []string {
		return lists.Filter(names, func(name string) bool {
			_, found := slices.BinarySearch(classesWith[e], classOf[name])
			return found
		})
	}
}

// summary returns the value of the setting, such as "enforce, 2 in allow".
func summary(f schema.Firewall) string {
	out := string(cmp.Or(f.Mode, schema.FirewallOff))
	if len(f.Allow) > 0 {
		out += fmt.Sprintf(", %d in allow", len(f.Allow))
	}
	if len(f.Restrict) > 0 {
		out += fmt.Sprintf(", %d in restrict", len(f.Restrict))
	}
	return out
}

// nodeNames returns the nodes with a daemon. Without Node documents, "" stands for all.
func nodeNames(c *schema.Config) []string {
	if len(c.Nodes) == 0 {
		return []string{""}
	}

	managed := lists.Filter(c.Nodes, func(n *schema.Node) bool { return !n.External })
	return lists.Map(managed, func(n *schema.Node) string { return n.Meta.Name.Name })
}

func effectsOn(node string, before, after *schema.Config, isNewUser map[string]bool) []effect {
	was, now := access.ModeOf(before, node), access.ModeOf(after, node)
	if before == after || (was == schema.FirewallOff && now == schema.FirewallOff) {
		return nil
	}

	h := access.AssumedHost(node)
	step := Step{access.Compile(before, nil, h), access.Compile(after, nil, h)}
	isNew := len(before.Nodes) > 0 && before.Node(node) == nil

	switch {
	case was == now && now == schema.FirewallEnforce && !isNew:
		return step.changes(isNewUser)
	case was == now && now == schema.FirewallAudit:
		return step.auditedChanges()
	case now == schema.FirewallEnforce && isNew:
		return append(step.entries(), step.automaticPorts(after)...)
	case now == schema.FirewallEnforce:
		closes := fmt.Sprintf("%s → enforce: it closes all ports but SSH, those of the documents, and those in allow", was)
		return slices.Concat([]effect{{consequence.Topology, closes}}, step.entries(), step.automaticPorts(after))
	case was == schema.FirewallEnforce && !isNew:
		return []effect{{consequence.Outage, fmt.Sprintf("enforce → %s: it opens all ports to everybody", now)}}
	case now == schema.FirewallAudit:
		return []effect{{consequence.Other, "audit: it records the clients that enforce would deny"}}
	}
	return []effect{{consequence.Other, "off: it records no clients"}}
}

// changes lists what an enforced firewall opens and closes. The ports of a new application lift no restriction.
func (s Step) changes(isNew map[string]bool) []effect {
	var out []effect
	for _, g := range s.After.Beyond(s.Before) {
		what := fmt.Sprintf("it opens %s to %s: %s", g.What(), g.Who(), g)
		out = append(out, effect{consequence.HarmfulIf(isForOutside(g) && !isNew[g.User]), what})
	}
	for _, g := range s.closed() {
		out = append(out, effect{consequence.Outage, s.describeClosed(g)})
	}
	return append(out, s.routedChanges()...)
}

// newApplications returns the new Pods, and the new Services that select nothing which the first revision knows, as Grant.User
// names them.
func newApplications(before, after *schema.Config) map[string]bool {
	out := map[string]bool{}
	for was, now := range changes.Pairs(before.Pods, after.Pods, func(p *schema.Pod) schema.Name { return p.Meta.Name }) {
		if was == nil && !now.HostNetwork {
			out["pod "+now.Meta.Name.String()] = true
		}
	}

	for was, now := range changes.Pairs(before.Services, after.Services, func(s *schema.Service) schema.Name { return s.Meta.Name }) {
		if was != nil || len(now.Selector) == 0 {
			continue
		}

		isSelected := func(p *schema.Pod) bool { return p.Namespace == now.Namespace && p.HasLabels(now.Selector) }
		isAlike := func(s *schema.Service) bool {
			return s.Namespace == now.Namespace && maps.Equal(s.Selector, now.Selector)
		}
		out["service "+now.Meta.Name.String()] = !slices.ContainsFunc(before.Pods, isSelected) && !slices.ContainsFunc(before.Services, isAlike)
	}
	return out
}

// isForOutside reports whether a grant admits more than named networks.
func isForOutside(g access.Grant) bool {
	return g.IsForAll() || slices.ContainsFunc(g.From, changes.IsWide)
}

// routedChanges lists the entries that change nothing for the host's ports, but do for clients with a route to a container or a pod.
func (s Step) routedChanges() []effect {
	var out []effect
	add := func(format string, r, other access.Ruleset, isHarmful func(access.Grant) bool) {
		isListed := map[string]bool{}
		for _, g := range r.Beyond(other) {
			isListed[g.String()] = true
		}

		for _, reach := range []access.Reach{access.ReachesContainers, access.ReachesPods} {
			for _, g := range r.Reaching(reach).Beyond(other.Reaching(reach)) {
				if !isListed[g.String()] {
					isListed[g.String()] = true
					what := fmt.Sprintf(format, g.Who(), g.What(), routedNames[reach])
					out = append(out, effect{consequence.HarmfulIf(isHarmful(g)), what})
				}
			}
		}
	}

	add("it lets %s route to %s of %s", s.After, s.Before, isForOutside)
	add("it no longer lets %s route to %s of %s", s.Before, s.After, func(access.Grant) bool { return false })
	return out
}

var routedNames = map[access.Reach]string{access.ReachesContainers: "containers", access.ReachesPods: "pods"}

// closed leaves out the ports of Services and pods that go away, which the plan has already.
func (s Step) closed() []access.Grant {
	isInUse := map[string]bool{}
	for _, g := range s.After.Grants {
		isInUse[g.What()] = isInUse[g.What()] || g.Kind == access.Frontend
	}

	return lists.Filter(s.Before.Beyond(s.After), func(g access.Grant) bool { return g.Kind != access.Frontend || isInUse[g.What()] })
}

func (s Step) describeClosed(g access.Grant) string {
	if g.Kind == access.Entry {
		return fmt.Sprintf("it no longer opens %s to %s", g.What(), g.Who())
	}
	return fmt.Sprintf("it opens %s (%s) only to the clients in allow", g.What(), g.Reason)
}

// entries lists how a firewall that begins to enforce departs from its defaults. It opens nothing that was closed.
func (s Step) entries() []effect {
	var out []effect
	for _, g := range s.After.Grants {
		switch {
		case g.Kind == access.Entry:
			out = append(out, effect{consequence.Other, fmt.Sprintf("it keeps %s open to %s: %s", g.What(), g.Who(), g)})
		case g.Kind != access.Cluster && !g.Everybody:
			out = append(out, effect{consequence.Outage, s.describeClosed(g)})
		}
	}
	return out
}

// automaticPorts lists the node ports that stay open to everybody although no document has their numbers.
// entries has those that close.
func (s Step) automaticPorts(c *schema.Config) []effect {
	isOpen := map[schema.Ports]bool{}
	for _, g := range s.After.Grants {
		if g.Kind == access.Frontend && g.Everybody && len(g.To) == 0 {
			isOpen[g.Ports[0]] = true
		}
	}

	var out []effect
	for _, service := range c.Services {
		for _, p := range service.Ports {
			port := access.Port(p.Protocol, p.NodePort)
			if isOpen[port] && slices.Contains(service.Automatic, fmt.Sprintf("%d/%s", p.NodePort, p.Protocol)) {
				what := fmt.Sprintf("it keeps %s open to everybody: the automatic node port of service %s", port, service.Meta.Name)
				out = append(out, effect{consequence.Topology, what})
			}
		}
	}
	return out
}

// auditedChanges lists the changes of allow and restrict while they have no effect on traffic.
func (s Step) auditedChanges() []effect {
	var out []effect
	for _, g := range s.After.Beyond(s.Before) {
		if g.Kind != access.Frontend {
			out = append(out, effect{consequence.Other, fmt.Sprintf("once enforced, it opens %s to %s: %s", g.What(), g.Who(), g)})
		}
	}
	for _, g := range s.closed() {
		out = append(out, effect{consequence.Other, "once enforced, " + s.describeClosed(g)})
	}
	return out
}

// Opened describes what a step opens, or returns nil.
func (s Step) Opened() []string {
	switch {
	case !s.Before.Enforces():
		return nil
	case !s.After.Enforces():
		return []string{"all ports to everybody"}
	}
	return lists.Map(s.After.Beyond(s.Before), func(g access.Grant) string { return g.What() + " to " + g.Who() })
}

// MayChangeAccess reports whether a step changes the Cluster or a Node while some node enforces before or after it.
func MayChangeAccess(before, after *schema.Config) bool {
	return (enforces(before) || enforces(after)) && !rollout.SameNetwork(before, after)
}

// enforces reports whether the firewall of any node may be enforced.
func enforces(c *schema.Config) bool {
	isEnforcing := func(n *schema.Node) bool { return n.Firewall.Mode == schema.FirewallEnforce }
	return c.Cluster.Firewall.Mode == schema.FirewallEnforce || slices.ContainsFunc(c.Nodes, isEnforcing)
}

// noteClients implements consequence.Rules.NoteWithoutDaemon.
func noteClients(before, after *schema.Config, _ []api.Consequence) string {
	if before == nil || !MayChangeAccess(before, after) {
		return ""
	}
	return "only a running daemon lists the clients that the firewalls of the hosts would deny"
}
