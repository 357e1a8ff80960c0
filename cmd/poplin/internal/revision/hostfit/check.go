package hostfit

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Finding is a way in which a revision does not fit the host.
type Finding struct {
	record.Problem
	// takes is what the revision takes away from the host, if anything.
	takes resource
	// onlyIfNew says that it holds a revision back, but is no problem once it has been accepted.
	onlyIfNew bool
}

// resource is a network, an address or a port that the host uses, or something that the host lacks.
type resource struct {
	addresses netip.Prefix
	port      uint16
	protocol  schema.Protocol // of the port; 0: any
	// missing names what the revision needs in vain. The node would lose its network.
	missing string
}

// includes reports whether taking r also takes another resource.
func (r resource) includes(o resource) bool {
	isSamePort := r.port == o.port && (r.protocol == o.protocol || r.protocol == 0 || o.protocol == 0)
	return r == o || (isSamePort && covers(r.addresses, o.addresses))
}

// checker collects the findings for one revision on one node.
type checker struct {
	Facts
	node    string
	config  *schema.Config
	cluster *schema.Cluster
	// underlay has the addresses of this node: those of its document, or else those in use, or else all of the host.
	underlay []netip.Addr
	// hasUnderlay says that the node has a document, and that underlay has only addresses of the node.
	hasUnderlay bool

	nodes    map[netip.Addr]string // the names of all nodes, by address
	findings []Finding

	listenersByPort map[uint16][]Listener // see listenersOn
}

func newChecker(config *schema.Config, node string, facts Facts) *checker {
	c := &checker{Facts: facts, node: node, config: config, cluster: config.Cluster, nodes: map[netip.Addr]string{}}
	for _, n := range config.Nodes {
		for _, a := range n.Addresses {
			if c.leadsTo(a, n) {
				c.nodes[a] = n.Meta.Name.Name
			}
		}
	}

	switch self := config.Node(node); {
	case self != nil && len(self.Addresses) > 0 && !c.hasRoamed(self):
		c.underlay = self.Addresses
		c.hasUnderlay = true
	case len(facts.Underlay) > 0:
		c.underlay = facts.Underlay
		c.hasUnderlay = self != nil
	default:
		c.underlay = facts.addresses()
	}
	return c
}

// Check returns the ways in which a revision does not fit the host of a node.
func Check(config *schema.Config, node string, facts Facts) []Finding {
	c := newChecker(config, node, facts)
	c.checkKernel()
	c.checkNodeAddresses()
	c.checkUnderlay()
	c.checkVRF()
	c.checkFamilies()
	c.checkProtected()
	c.checkRanges()
	c.checkDNSAddresses()
	c.checkFrontends()
	c.checkHostPorts()
	c.checkPorts()
	c.checkRules()
	c.checkRelayReplies()
	c.checkClientRoutes()
	c.checkLimits()
	return c.findings
}

// Problems returns the problems of findings.
func Problems(findings []Finding) []record.Problem {
	var out []record.Problem
	for _, f := range findings {
		if !f.onlyIfNew && !slices.Contains(out, f.Problem) { // a port may be taken on several addresses
			out = append(out, f.Problem)
		}
	}
	return out
}

// HoldBack returns why a node must not go from one revision to the next, or "": the next one
// takes something from the host, or needs something in vain, that the current one does not.
// current is nil at the first start. Then only certain damage counts, and none on a host that has
// Poplin's network already.
func HoldBack(current, next *schema.Config, node string, facts Facts) string {
	if current != nil {
		facts.Listeners = withoutDaemon(facts.Listeners, current)
	}

	taking := slices.DeleteFunc(Check(next, node, facts), func(f Finding) bool {
		return f.takes == resource{} || current == nil && (facts.Running || !f.Critical || f.takes.missing != "")
	})

	if len(taking) > 0 && current != nil {
		for _, old := range Check(current, node, facts) {
			taking = slices.DeleteFunc(taking, func(f Finding) bool { return old.takes.includes(f.takes) })
		}
	}

	taking = slices.CompactFunc(taking, func(a, b Finding) bool { return a.Problem == b.Problem })
	if len(taking) == 0 {
		return ""
	}
	reason := taking[0].What + " (" + taking[0].Remedy + ")"
	if len(taking) > 1 {
		reason += "; `poplin plan` lists " + schema.Plural(len(taking)-1, "more conflict")
	}
	return reason
}

// MayTake reports whether HoldBack needs to be asked. The parser keeps the pointers of unchanged
// documents, so that most changes of workloads need neither the facts nor a pass over all Services.
func MayTake(current, next *schema.Config) bool {
	if current == nil || current.Cluster != next.Cluster ||
		!slices.Equal(current.Nodes, next.Nodes) || !slices.Equal(current.Subnets, next.Subnets) {
		return true
	}

	for _, s := range changes.Pairs(current.Services, next.Services, func(s *schema.Service) schema.Name { return s.Meta.Name }) {
		if s != nil && (leavesServiceRanges(s) || s.ConsistentHash) { // the latter needs a module
			return true
		}
	}
	for _, p := range changes.Pairs(current.Pods, next.Pods, func(p *schema.Pod) schema.Name { return p.Meta.Name }) {
		if p != nil && (len(p.HostPorts) > 0 || len(current.PodsOn(p.NodeName)) == 0 || p.IsClient()) { // so do the first pod and a client
			return true
		}
	}
	return false
}

// leavesServiceRanges reports whether a Service has other frontends than its cluster IPs.
func leavesServiceRanges(s *schema.Service) bool {
	hasNodePort := func(p schema.ServicePort) bool { return p.NodePort != 0 }
	return len(s.LoadBalancerIPs) > 0 || len(s.ExternalIPs) > 0 || slices.ContainsFunc(s.Ports, hasNodePort)
}

func (c *checker) report(p record.Problem) { c.reportTaking(resource{}, p) }

func (c *checker) reportTaking(r resource, p record.Problem) { c.add(Finding{Problem: p, takes: r}) }

func (c *checker) add(finding Finding) {
	finding.Problem = finding.WithSeverity()
	c.findings = lists.AppendNew(c.findings, finding)
}

// checkUnderlay checks the links that have the addresses of this node.
func (c *checker) checkUnderlay() {
	hasIPv4 := slices.ContainsFunc(c.cluster.PodCIDRs, func(p netip.Prefix) bool { return p.Addr().Is4() })

	for _, l := range c.Links {
		if !c.hasUnderlay || !c.isUnderlay(l.Name) {
			continue
		}

		if l.Down || l.NoCarrier && len(c.config.Nodes) > 1 {
			c.report(record.Problem{
				Code: "underlay-down", Subject: "link " + l.Name,
				What:   fmt.Sprintf("link %s, which has the address of this node, is down", l.Name),
				Remedy: text.Command("ip link set %s up  # or check its cable or VPN", l.Name),
			})
		}
		if l.NoForwarding && hasIPv4 {
			c.report(record.Problem{
				Code: "forwarding-off", Subject: "link " + l.Name,
				What:   fmt.Sprintf("link %s does not forward packets to pods", l.Name),
				Remedy: text.Command("sysctl -w net/ipv4/conf/%s/forwarding=1  # and correct the program that switched it off", l.Name),
			})
		}
	}
}

// checkLimits checks settings of the kernel that Poplin does not or cannot change.
func (c *checker) checkLimits() {
	if c.IgnoresPings && len(c.config.Nodes) != 1 {
		ranges := lists.Map(c.cluster.InnerRanges(), netip.Prefix.String)

		c.report(record.Problem{
			Code: "pings-ignored", Subject: "host",
			What:   "this host ignores pings, so other nodes cannot test the MTU of their paths to it, nor choose a path in a mesh",
			Remedy: "sysctl -w net.ipv4.icmp_echo_ignore_all=0  # a firewall may drop pings from outside " + strings.Join(ranges, ", "),
		})
	}

	for _, t := range c.NeighbourTables {
		if t.Max > 0 && t.Entries >= t.Max-t.Max/20 {
			c.report(record.Problem{
				Code: "neighbour-table-full", Subject: "host",
				What: fmt.Sprintf("the %s neighbour table is full (%d entries): packets to further neighbours are dropped", t.Family, t.Max),
				Remedy: fmt.Sprintf("sysctl -w net.%s.neigh.default.gc_thresh3=%d  # outside of any container",
					strings.ToLower(t.Family.String()), 8*t.Max),
			})
		}
	}
}

// rulesForNodes returns the commands that bring packets for the network of the nodes back to its
// link. Such a detour is not a problem by itself, because it may lead there too.
func (c *checker) rulesForNodes() []string {
	var out []string
	for _, l := range c.Links {
		for _, p := range l.Addresses {
			if !c.usesAddress(p.Addr()) {
				continue
			}
			if rule, diverted := c.findDivertingRule(single(p.Addr()), p.Masked()); diverted && c.lookUp(rule.Table, p.Masked()).Link != l.Name {
				out = append(out, ruleToMain(p.Masked(), rule))
			}
		}
	}
	return out
}

// ruleToMain returns the command that exempts a network from a rule.
func ruleToMain(to netip.Prefix, rule Rule) string {
	command := "ip"
	if to.Addr().Is6() {
		command = "ip -6"
	}
	return fmt.Sprintf("%s rule add to %s lookup main priority %d", command, to, max(rule.Priority-1, 0))
}

// findDivertingRule returns the rule by which packets get a route of another table than main.
func (f Facts) findDivertingRule(from, to netip.Prefix) (Rule, bool) {
	for _, rule := range f.Rules {
		switch {
		case !rule.From.Overlaps(from) || !rule.To.Overlaps(to):
		case rule.Table == MainTable:
			if covers(rule.From, from) && covers(rule.To, to) && rule.MinLength <= to.Bits() {
				return Rule{}, false
			}
		default:
			if r := f.lookUp(rule.Table, to); !r.Throw && r.Destination.Bits() >= rule.MinLength {
				return rule, true
			}
		}
	}
	return Rule{}, false
}

// lookUp returns the most specific route of a table for a whole range. Without one, the length
// of the destination is -1.
func (f Facts) lookUp(table int, to netip.Prefix) (best Route) {
	for _, r := range f.Routes {
		if r.Table == table && covers(r.Destination, to) && r.Destination.Bits() > best.Destination.Bits() {
			best = r
		}
	}
	return best
}

func covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
