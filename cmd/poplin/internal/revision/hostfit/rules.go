package hostfit

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// flow stands for the packets from one range to another.
type flow struct{ from, to netip.Prefix }

// checkRules finds routing rules that keep packets of the cluster from the main table. It reports one problem
// for all ranges, so that one remedy repairs the host.
func (c *checker) checkRules() {
	if c.cluster.Overlay.Backend == schema.BackendNone {
		return // another program routes the pod ranges, with any table
	}

	problem := record.Problem{Code: "routing-rule"}
	var commands []string

	for _, inner := range c.cluster.InnerRanges() {
		name, flows := c.flowsTo(inner)
		rule, from := c.firstDivertingRule(flows)
		if !from.IsValid() {
			continue
		}

		if len(commands) == 0 {
			problem.Subject = "range " + inner.String()
			problem.What = fmt.Sprintf("routing rule %d sends packets from %s to %s %s to table %d, past Poplin's routes",
				rule.Priority, from, name, inner, rule.Table)
		}
		commands = append(commands, ruleToMain(inner, rule))
	}

	if len(commands) > 0 {
		problem.Remedy = strings.Join(append(commands, c.rulesForNodes()...), " && ") + "  # also in the network configuration of the host"
		c.report(problem)
	}
}

// flowsTo returns the name of an inner range, and the packets that this host routes there.
func (c *checker) flowsTo(inner netip.Prefix) (name string, flows []flow) {
	if slices.Contains(c.cluster.PodCIDRs, inner) {
		flows = append(flows, flow{inner, inner})
		for _, a := range c.underlay {
			flows = append(flows, flow{single(a), inner})
		}
		return "the pod range", flows
	}

	// Each path has a host route, which suppress_prefixlength does not hide.
	for _, n := range c.config.Nodes {
		for _, a := range c.config.PathAddresses(n.Meta.Name.Name) {
			flows = append(flows, flow{inner, single(a)})
		}
	}
	return "the mesh's range", flows
}

// firstDivertingRule returns the earliest rule that diverts one of the flows, and the source of that flow, which is invalid if none does.
func (c *checker) firstDivertingRule(flows []flow) (first Rule, from netip.Prefix) {
	for _, f := range flows {
		if rule, diverted := c.findDivertingRule(f.from, f.to); diverted && (!from.IsValid() || rule.Priority < first.Priority) {
			first = rule
			from = f.from
		}
	}
	return first, from
}

// usesAddress reports whether an address is one of this node. Its document may have an earlier DHCP lease.
func (c *checker) usesAddress(a netip.Addr) bool {
	return slices.Contains(c.underlay, a) || slices.Contains(c.Underlay, a)
}

// checkRelayReplies finds a VPN that takes the replies of a relay to other sites. It only warns, because Facts
// lack the rules that exempt single ports.
func (c *checker) checkRelayReplies() {
	if !slices.Contains(c.config.Relays(), c.node) {
		return
	}

	for _, l := range c.Links {
		for _, p := range l.Addresses {
			if c.usesAddress(p.Addr()) {
				c.checkRepliesFrom(p.Addr(), l.Name)
			}
		}
	}
}

func (c *checker) checkRepliesFrom(own netip.Addr, link string) {
	command := "ip"
	site := netip.MustParsePrefix("192.88.99.1/32") // unused (RFC 7526), so only routes for the whole internet lead there
	if own.Is6() {
		command = "ip -6"
		site = netip.MustParsePrefix("3ffe::1/128") // RFC 3701
	}

	uplink := slices.IndexFunc(c.Routes, func(r Route) bool {
		return r.Table == MainTable && r.Link == link && r.Destination.Bits() == 0 && covers(r.Destination, site)
	})
	route, rule := c.follow(c.rulesFor(single(own), "lo"), site)
	isSecondUplink := rule.Table == MainTable && route.Destination.Bits() == 0
	if uplink < 0 || route.Link == "" || route.Link == link || isSecondUplink {
		return
	}

	// The main table may have the VPN's routes, so the replies get a table of their own.
	table := 100
	for slices.ContainsFunc(c.Routes, func(r Route) bool { return r.Table == table }) {
		table++
	}

	via := text.Command("dev %s", link)
	if gateway := c.Routes[uplink].Gateway; gateway.IsValid() {
		via = fmt.Sprintf("via %s %s onlink", gateway, via)
	}

	// WireGuard may leave the source address to the route, so its port needs the rules too.
	commands := []string{fmt.Sprintf("%s route add default %s table %d", command, via, table)}
	for _, selector := range []string{"from " + own.String(), fmt.Sprint("ipproto udp sport ", c.cluster.Overlay.Port)} {
		add := command + " rule add " + selector
		commands = append(commands,
			fmt.Sprintf("%s lookup main suppress_prefixlength %d priority %d", add, vpnBits, max(rule.Priority-2, 0)),
			fmt.Sprintf("%s lookup %d priority %d", add, table, max(rule.Priority-1, 0)))
	}

	what := fmt.Sprintf("other sites call this relay at %s on %s, but its replies leave by %s", own, link, route.Link)
	c.report(clientProblem(link, what, strings.Join(commands, " && ")))
}

// vpnBits is the longest prefix by which OpenVPN overrides a default route: 0.0.0.0/1, or 2000::/4.
const vpnBits = 4
