package hostfit

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// This file checks the routes of clients outside the cluster. The kernel routes a request after it
// has translated the destination, and a reply before it translates the source back. Routing rules
// therefore see the address of the endpoint in both, and never that of the frontend.

// maxDestinations limits the routes for which the way back is checked. A table may have a million.
const maxDestinations = 64

// checkClientRoutes finds routing rules that misroute the packets of clients at frontends.
func (c *checker) checkClientRoutes() {
	if !slices.ContainsFunc(c.Routes, func(r Route) bool { return r.Table != MainTable }) {
		return
	}

	frontends := c.outsideFrontends()
	seen := map[string]bool{}
	for _, frontend := range frontends {
		link, network := c.clientsAt(frontend)
		for _, pods := range c.cluster.PodCIDRs {
			if pods.Addr().Is4() != frontend.Is4() {
				continue
			}

			// The addresses of a pool usually have the same rules.
			key := fmt.Sprint(pods, network, c.rulesFor(single(frontend), "lo"))
			if seen[key] {
				continue
			}
			seen[key] = true

			if p, ok := c.findDetour(frontend, pods, c.destinations(frontend)); ok && !c.hasRemedy(p.Remedy) {
				c.report(p)
			}
			if rule, ok := c.divertingRule(link, network, pods); ok && c.isUnreported(rule) {
				c.report(divertedRequests(rule, link, pods))
			}
		}
	}

	for _, pool := range c.cluster.LoadBalancerCIDRs {
		if p, ok := c.findUnansweredARP(Enclosing(pool)); ok && slices.ContainsFunc(frontends, pool.Contains) {
			c.report(p)
		}
	}
}

// hasRemedy reports whether a finding has a remedy already.
func (c *checker) hasRemedy(remedy string) bool {
	return slices.ContainsFunc(c.findings, func(f Finding) bool { return f.Remedy == remedy })
}

// PathProblems returns how routing rules misroute the connection of a client outside the cluster,
// if a frontend translates it to an endpoint in the network pods.
func (f Facts) PathProblems(client, frontend netip.Addr, pods netip.Prefix) []record.Problem {
	var out []record.Problem

	link, _ := f.linkWith(frontend)
	if rule, ok := f.divertingRule(link, single(client), pods); ok {
		out = append(out, divertedRequests(rule, link, pods))
	}
	if p, ok := f.findDetour(frontend, pods, []netip.Prefix{single(client)}); ok {
		out = append(out, p)
	}
	return out
}

// ClientLink returns the link by which routing rules say that a frontend reaches a client, or "" if
// they leave that to the main table. The client's packets are assumed to arrive there.
func (f Facts) ClientLink(client, frontend netip.Addr) string {
	for _, source := range f.sourcesLike(frontend) {
		if route, _ := f.follow(f.rulesFor(single(source), "lo"), single(client)); route.Table != MainTable && route.Link != "" {
			return route.Link
		}
	}
	return ""
}

// HasRouteBack reports whether any routing table that is in use has a route for replies to a client.
func (f Facts) HasRouteBack(client netip.Addr) bool {
	return slices.ContainsFunc(slices.Concat(f.Rules, f.SpecialRules), func(r Rule) bool {
		return f.lookUp(r.Table, single(client)).Link != ""
	})
}

// outsideFrontends returns the addresses at which clients outside the cluster connect to this node.
func (c *checker) outsideFrontends() []netip.Addr {
	var out []netip.Addr
	hasNodePorts := false
	for _, s := range c.config.Services {
		out = append(append(out, s.LoadBalancerIPs...), s.ExternalIPs...)
		hasNodePorts = hasNodePorts || slices.ContainsFunc(s.Ports, func(p schema.ServicePort) bool { return p.NodePort != 0 })
	}

	for _, pod := range c.config.PodsOn(c.node) {
		for _, port := range pod.HostPorts {
			switch {
			case !port.HasAddress():
				hasNodePorts = true
			case port.Address.IsUnspecified():
				out = append(out, c.addresses()...)
			default:
				out = append(out, port.Address)
			}
		}
	}

	if hasNodePorts {
		out = append(out, c.nodePortAddresses()...)
	}
	return out
}

// linkWith returns the link with the smallest network that contains an address, and that network.
// A link that has the address itself comes first.
func (f Facts) linkWith(a netip.Addr) (link Link, network netip.Prefix) {
	for _, l := range f.Links {
		for _, p := range l.Addresses {
			switch {
			case l.Down:
			case p.Addr() == a:
				return l, p.Masked()
			case p.Contains(a) && p.Bits() > network.Bits():
				link, network = l, p.Masked()
			}
		}
	}
	return link, network
}

// clientsAt is linkWith for the clients of an address. An address without neighbours has clients anywhere.
func (f Facts) clientsAt(a netip.Addr) (link Link, clients netip.Prefix) {
	link, clients = f.linkWith(a)
	if clients.IsSingleIP() {
		clients = netip.PrefixFrom(schema.FamilyOf(a).Wildcard(), 0)
	}
	return link, clients
}

// rulesFor returns the rules for unmarked packets from a network that arrive on a link, by priority.
// Packets of the host itself arrive on lo.
func (f Facts) rulesFor(from netip.Prefix, link string) []Rule {
	rules := slices.DeleteFunc(slices.Concat(f.Rules, f.SpecialRules), func(r Rule) bool {
		return r.Mark != 0 || r.Link != "" && r.Link != link || !covers(r.From, from)
	})
	slices.SortStableFunc(rules, func(a, b Rule) int { return cmp.Compare(a.Priority, b.Priority) })
	return rules
}

// follow returns the route that rules select for a network, and the rule that selects it.
func (f Facts) follow(rules []Rule, to netip.Prefix) (Route, Rule) {
	for _, rule := range rules {
		if r := f.lookUp(rule.Table, to); covers(rule.To, to) && !r.Throw && r.Destination.Bits() >= rule.MinLength {
			return r, rule
		}
	}
	return Route{}, Rule{}
}

// destinations returns networks that stand for the clients of a frontend: the whole family, and
// those that other tables than main have routes or rules for.
func (f Facts) destinations(frontend netip.Addr) []netip.Prefix {
	out := []netip.Prefix{netip.PrefixFrom(schema.FamilyOf(frontend).Wildcard(), 0)}
	add := func(table int, to netip.Prefix) {
		if table != MainTable && to.Addr().Is4() == frontend.Is4() && len(out) < maxDestinations && !slices.Contains(out, to) {
			out = append(out, to)
		}
	}

	for _, r := range f.Rules {
		add(r.Table, r.To)
	}
	for _, r := range f.Routes {
		add(r.Table, r.Destination)
	}
	return out
}

// sourcesLike returns the addresses whose routing rules show how a frontend should reply: its own and,
// unless the host has that, those of the host in the same network.
func (f Facts) sourcesLike(frontend netip.Addr) []netip.Addr {
	sources := []netip.Addr{frontend}
	if link, network := f.linkWith(frontend); !slices.Contains(f.addresses(), frontend) {
		for _, p := range link.Addresses {
			if network.Contains(p.Addr()) {
				sources = append(sources, p.Addr())
			}
		}
	}
	return sources
}

// findDetour reports the first of the clients to which pods reply by another route than the frontend should.
func (f Facts) findDetour(frontend netip.Addr, pods netip.Prefix, clients []netip.Prefix) (record.Problem, bool) {
	podRules := f.rulesFor(pods, "")
	for _, source := range f.sourcesLike(frontend) {
		hostRules := f.rulesFor(single(source), "lo")
		if slices.Equal(hostRules, podRules) {
			continue
		}

		for _, client := range clients {
			d := detour{frontend: frontend, client: client}
			d.wanted, d.wantedBy = f.follow(hostRules, client)
			d.taken, d.takenBy = f.follow(podRules, client)
			if p, ok := f.describeDetour(d); ok {
				return p, true
			}
		}
	}
	return record.Problem{}, false
}

// detour compares the route that replies to a client should take with the one that they take.
type detour struct {
	frontend          netip.Addr
	client            netip.Prefix
	wanted, taken     Route
	wantedBy, takenBy Rule
}

// isHarmless reports whether replies take the wanted path, or reach a client that is a neighbour.
func (d detour) isHarmless() bool {
	wanted, taken := d.wanted.Gateway, d.taken.Gateway
	// An IPv6 router has a link-local and a global address, which cannot be compared.
	otherRouter := wanted.IsValid() && taken.IsValid() && wanted != taken && wanted.IsLinkLocalUnicast() == taken.IsLinkLocalUnicast()
	isNeighbour := d.taken.Link != "" && !taken.IsValid() && d.taken.Destination.Bits() > d.wanted.Destination.Bits()

	return d.wanted.Link == "" || d.wanted.Link == d.taken.Link && !otherRouter || isNeighbour
}

// describeDetour returns the problem of a detour, unless it is harmless or the host's owner has
// corrected it. A rule that sends marked packets to the wanted table counts as a correction.
func (f Facts) describeDetour(d detour) (record.Problem, bool) {
	if d.isHarmless() {
		return record.Problem{}, false
	}

	link := d.wanted.Link
	isMarked := slices.ContainsFunc(f.SpecialRules, func(r Rule) bool {
		isForVPN := r.Table == MainTable && r.Mark != MainTable // a VPN sends its own packets there
		return r.Mark != 0 && !isForVPN && r.Table == d.wanted.Table && r.From.Addr().Is4() == d.frontend.Is4()
	})
	isStrict := d.frontend.Is4() && link != d.taken.Link &&
		slices.ContainsFunc(f.Links, func(l Link) bool { return l.Name == link && l.StrictReversePath })
	loosen := text.Command("sysctl -w net/ipv4/conf/%s/rp_filter=2", link)

	cause := fmt.Sprintf("routing rule %d (from %s lookup %d) does not match the addresses of pods",
		d.wantedBy.Priority, d.wantedBy.From, d.wantedBy.Table)
	if d.wantedBy.From.Bits() == 0 && d.wantedBy.Link == "" {
		cause = fmt.Sprintf("routing rule %d (from %s lookup %d) matches the addresses of pods",
			d.takenBy.Priority, d.takenBy.From, d.takenBy.Table)
	}

	what := fmt.Sprintf("replies from %s to %s should leave by %s, but %s: %s",
		d.frontend, d.client, pathText(d.wanted), takenText(d.taken), cause)
	switch {
	case isMarked && isStrict:
		what = fmt.Sprintf("strict rp_filter on %s drops requests from %s to %s: %s", link, d.client, d.frontend, cause)
		return clientProblem(link, what, loosen), true
	case isMarked:
		return record.Problem{}, false
	case isStrict:
		return clientProblem(link, what+"; strict rp_filter drops the requests already", markReplies(d)+" && "+loosen), true
	}
	return clientProblem(link, what, markReplies(d)), true
}

func takenText(r Route) string {
	if r.Link == "" {
		return "have no route"
	}
	return "leave by " + pathText(r)
}

func pathText(r Route) string {
	if r.Gateway.IsValid() {
		return fmt.Sprintf("%s via %s", r.Link, r.Gateway)
	}
	return r.Link
}

// markReplies returns the commands that route the replies of translated connections from a link by
// the wanted table. The mark is the number of that table.
func markReplies(d detour) string {
	rules := fmt.Sprintf("add table inet replies; add chain inet replies prerouting { type filter hook prerouting priority mangle; }; "+
		"add rule inet replies prerouting iifname %q ct state new ct mark set %[2]d; "+
		"add rule inet replies prerouting ct direction reply ct status dnat ct mark %[2]d meta mark set %[2]d", d.wanted.Link, d.wanted.Table)

	ip := "ip"
	if d.frontend.Is6() {
		ip = "ip -6"
	}
	priority := min(d.wantedBy.Priority, cmp.Or(d.takenBy.Priority, d.wantedBy.Priority))
	return text.Command("nft %s", rules) +
		fmt.Sprintf(" && %s rule add fwmark %d lookup %[2]d priority %d", ip, d.wanted.Table, max(priority-1, 0))
}

// divertingRule returns the rule that keeps packets from clients on a link from the main table.
func (f Facts) divertingRule(link Link, clients, to netip.Prefix) (Rule, bool) {
	f.Rules = f.rulesFor(clients, link.Name)
	return f.findDivertingRule(clients, to)
}

// isUnreported reports whether checkRules misses a rule that diverts packets to pods.
func (c *checker) isUnreported(rule Rule) bool {
	isForNode := rule.Link == "" && (rule.From.Bits() == 0 || slices.ContainsFunc(c.underlay, rule.From.Contains))
	return !isForNode && c.cluster.Overlay.Backend != schema.BackendNone
}

func divertedRequests(rule Rule, link Link, pods netip.Prefix) record.Problem {
	return clientProblem(link.Name, fmt.Sprintf("routing rule %d sends requests of clients for pods in %s to table %d, past Poplin's routes",
		rule.Priority, pods, rule.Table), ruleToMain(pods, rule))
}

// findUnansweredARP reports a rule that hides the routes to the addresses of a pool. The kernel
// answers ARP for them only if it would forward their packets to another link.
func (f Facts) findUnansweredARP(pool netip.Prefix) (record.Problem, bool) {
	link, network := f.clientsAt(pool.Addr())
	rule, diverted := f.divertingRule(link, network, pool)
	if !diverted || !pool.Addr().Is4() || !slices.Contains([]string{link.Name, ""}, f.lookUp(rule.Table, pool).Link) {
		return record.Problem{}, false
	}

	return clientProblem(link.Name, fmt.Sprintf("this node does not answer ARP for the load-balancer addresses in %s: "+
		"routing rule %d selects table %d, past Poplin's routes", pool, rule.Priority, rule.Table), ruleToMain(pool, rule)), true
}

// Enclosing returns the smallest network that contains a range.
func Enclosing(r schema.AddrRange) netip.Prefix {
	p := single(r.First)
	for !p.Contains(r.Last) && p.Bits() > 0 {
		p = netip.PrefixFrom(r.First, p.Bits()-1).Masked()
	}
	return p
}

func clientProblem(link, what, commands string) record.Problem {
	return record.Problem{
		Code: "client-route", Subject: "link " + link,
		What: what, Remedy: commands + "  # also in the network configuration of the host",
	}
}
