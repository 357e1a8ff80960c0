package containers

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// routeTable is the routing table that Poplin uses inside containers, and the priority of its rules.
const routeTable = 24400

// router sends the cluster's traffic of a container with several networks through Poplin's.
//
// Docker puts the default route on one of the networks. Through another, pods would not see the
// container's own address, and Docker would drop its packets to containers of this host. Docker
// rewrites the main table, so the routes have their own:
//
//	from OTHER-ADDRESS lookup main    the first query and other open connections; for strict rp_filter
//	from ADDRESS lookup 24400         replies
//	to RANGE lookup 24400             pods and Services
//
// Policies see only the packets on Poplin's network. If one isolates the egress of the container, it gets three more rules.
// It then lacks the first one, by which a program could choose the other gateway. An audit keeps that, and lacks the last.
//
//	lookup main suppress_prefixlength 0    its neighbours on the other networks
//	lookup 24400                           the LAN and the internet
//	unreachable                            a family that the pod lacks, and sockets that are bound to another link
type router struct {
	apply func(netns string, r routing) error
	done  map[string]routing // by the ID of the container
}

// routing is what a container needs.
type routing struct {
	endpoints []docker.Endpoint // a new one has no routes
	addresses []netip.Addr
	subnets   []netip.Prefix
	gateways  []netip.Addr // in the order of subnets
	ranges    []netip.Prefix
	// egress is the mode of the policies if one isolates its egress, and otherwise "".
	egress schema.PolicyMode
}

func newRouter() *router {
	return &router{apply: func(netns string, r routing) error { return linux.EnterPath(netns, r.install) }}
}

// update sets the routes of new and changed containers, and reports those for which that fails.
func (r *router) update(all []docker.Container, s DockerSettings) []record.Problem {
	var problems []record.Problem
	done := map[string]routing{}
	for _, c := range all {
		if s.Network == nil || len(c.Addresses) == 0 || len(c.Endpoints) == 1 {
			if r.removeRules(c, s.Network) {
				done[c.ID] = routing{endpoints: c.Endpoints}
			}
			continue
		}

		want := routing{c.Endpoints, c.Addresses, s.Network.Subnets, s.Network.Gateways, s.Ranges, s.Egress.modeOf(c)}
		if !reflect.DeepEqual(want, r.done[c.ID]) {
			if err := r.apply(c.Netns, want); err != nil {
				problems = append(problems, record.Problem{
					Code: "container-routes", Subject: "container " + c.Name,
					What:   fmt.Sprintf("container %s has several networks, and may miss pods and Services, or bypass policies: %v", c.Name, err),
					Remedy: fmt.Sprintf("restart it, or connect it only to the network %s", s.Network.Name),
				})
				continue
			}
		}
		done[c.ID] = want
	}

	r.done = done
	return problems
}

// removeRules removes the rules of a container that needs none, and reports whether they are gone. Those for isolated egress would
// leave it without a default route. An earlier daemon may have set them, so removeRules also enters containers that it has not seen.
func (r *router) removeRules(c docker.Container, network *docker.Network) bool {
	last := r.done[c.ID]
	if reflect.DeepEqual(last, routing{endpoints: c.Endpoints}) {
		return true
	}

	// Until the settings and the client both have the network, a pod looks like any other container. It must stay isolated.
	isOnNetwork := func(e docker.Endpoint) bool { return e.Network == network.Name }
	isUndecided := network == nil || len(c.Addresses) == 0 && slices.ContainsFunc(c.Endpoints, isOnNetwork)
	if isUndecided && last.egress == "" {
		return false
	}

	return r.apply(c.Netns, routing{endpoints: slices.Concat(last.endpoints, c.Endpoints)}) == nil // it may have ended
}

// install sets the routes and rules in the network namespace of the calling thread.
func (r routing) install() error {
	rules := map[int][]rule{}
	for _, e := range r.endpoints {
		for _, a := range e.Addresses {
			rules[familyOf(a)] = r.egressRules()
		}
	}

	for _, address := range r.addresses {
		i := slices.IndexFunc(r.subnets, func(p netip.Prefix) bool { return p.Contains(address) })
		if i < 0 {
			continue // the network has to be created again, which is a problem of its own
		}

		if err := setRoutes(address, r.subnets[i], r.gateways[i]); err != nil {
			return fmt.Errorf("routes from %s: %w", address, err)
		}
		rules[familyOf(address)] = append(r.rules(address), r.egressRules()...)
	}

	for family, want := range rules {
		if err := setRules(family, want); err != nil {
			return fmt.Errorf("routing rules: %w", err)
		}
	}
	return nil
}

// setRoutes fills the table for the family of an address.
func setRoutes(address netip.Addr, subnet netip.Prefix, gateway netip.Addr) error {
	assigned, err := netlink.AddrList(nil, familyOf(address))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(assigned, func(a netlink.Addr) bool { return a.IP.Equal(address.AsSlice()) })
	if i < 0 {
		return errors.New("no interface has the address")
	}

	link := assigned[i].LinkIndex
	direct := &netlink.Route{Table: routeTable, LinkIndex: link, Dst: ipNet(subnet), Scope: netlink.SCOPE_LINK}
	if err := netlink.RouteReplace(direct); err != nil {
		return err
	}
	return netlink.RouteReplace(&netlink.Route{Table: routeTable, LinkIndex: link, Gw: gateway.AsSlice()})
}

// The priorities of the rules for isolated egress. Each has its own, because the kernel deletes the first rule that has all given fields.
const (
	priorityNeighbours = routeTable + 1 + iota
	priorityOutside
	priorityUnreachable
)

// rule is a routing rule with a source, a destination or neither.
type rule struct {
	priority, table int
	from, to        netip.Prefix
}

// rules returns the rules for the family of the pod's address, in the order in which they must be added.
func (r routing) rules(address netip.Addr) []rule {
	var out []rule
	for _, e := range r.endpoints {
		for _, other := range e.Addresses {
			if other != address && other.Is4() == address.Is4() && r.egress != schema.PolicyEnforce {
				out = append(out, rule{priority: routeTable - 1, table: unix.RT_TABLE_MAIN, from: netip.PrefixFrom(other, other.BitLen())})
			}
		}
	}

	out = append(out, rule{priority: routeTable, table: routeTable, from: netip.PrefixFrom(address, address.BitLen())})
	for _, p := range r.ranges {
		if p.Addr().Is4() == address.Is4() {
			out = append(out, rule{priority: routeTable, table: routeTable, to: p.Masked()})
		}
	}
	return out
}

// egressRules returns the rules that lead to the outside through Poplin's network. They are the same for both families.
func (r routing) egressRules() []rule {
	if r.egress == "" {
		return nil
	}

	out := []rule{{priority: priorityNeighbours, table: unix.RT_TABLE_MAIN}, {priority: priorityOutside, table: routeTable}}
	if r.egress == schema.PolicyEnforce {
		out = append(out, rule{priority: priorityUnreachable})
	}
	return out
}

// setRules replaces Poplin's rules of a family.
func setRules(family int, want []rule) error {
	all, err := netlink.RuleList(family)
	if err != nil {
		return err
	}

	var have []rule
	for _, r := range all {
		if r.Priority >= routeTable-1 && r.Priority <= priorityUnreachable {
			have = append(have, rule{r.Priority, r.Table, prefixOf(r.Src), prefixOf(r.Dst)})
		}
	}

	for _, r := range want {
		if !slices.Contains(have, r) {
			err = errors.Join(err, netlink.RuleAdd(r.encode(family)))
		}
	}
	for _, r := range have {
		if !slices.Contains(want, r) {
			err = errors.Join(err, netlink.RuleDel(r.encode(family)))
		}
	}
	return err
}

func (r rule) encode(family int) *netlink.Rule {
	out := netlink.NewRule()
	out.Family, out.Priority, out.Table = family, r.priority, r.table
	out.Src, out.Dst = ipNet(r.from), ipNet(r.to)

	switch r.priority {
	case priorityNeighbours:
		out.SuppressPrefixlen = 0
	case priorityUnreachable:
		out.Type = unix.FR_ACT_UNREACHABLE
	}
	return out
}

func familyOf(a netip.Addr) int {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

func ipNet(p netip.Prefix) *net.IPNet {
	if !p.IsValid() {
		return nil
	}
	return &net.IPNet{IP: p.Masked().Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}

	address, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(address.Unmap(), bits)
}
