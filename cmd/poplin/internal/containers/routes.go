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

	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/view"
)

// routeTable is the routing table that Poplin uses inside containers, and the priority of its rules.
const routeTable = 24400

// router sends the cluster's traffic of a container with several networks through Poplin's.
//
// Docker puts the default route on one of the networks. Through another, pods would not see the
// container's own address, and Docker would drop its packets to containers of this host. Docker
// rewrites the main table, so the routes have their own:
//
//	from ADDRESS lookup 24400      replies
//	to RANGE lookup 24400          pods and Services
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
}

func newRouter() *router {
	return &router{apply: func(netns string, r routing) error { return linux.EnterPath(netns, r.install) }}
}

// update sets the routes of new and changed containers, and reports those for which that fails.
func (r *router) update(all []docker.Container, s DockerSettings) []view.Problem {
	var problems []view.Problem
	done := map[string]routing{}
	for _, c := range all {
		if s.Network == nil || len(c.Addresses) == 0 || len(c.Endpoints) == 1 {
			continue
		}

		want := routing{c.Endpoints, c.Addresses, s.Network.Subnets, s.Network.Gateways, s.Ranges}
		if !reflect.DeepEqual(want, r.done[c.ID]) {
			if err := r.apply(c.Netns, want); err != nil {
				problems = append(problems, view.Problem{
					Code: "container-routes", Subject: "container " + c.Name,
					What:   fmt.Sprintf("container %s has several networks, and may not reach pods and Services: %v", c.Name, err),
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

// install sets the routes and rules in the network namespace of the calling thread.
func (r routing) install() error {
	for _, address := range r.addresses {
		i := slices.IndexFunc(r.subnets, func(p netip.Prefix) bool { return p.Contains(address) })
		if i < 0 {
			continue // the network has to be created again, which is a problem of its own
		}

		if err := setRoutes(address, r.subnets[i], r.gateways[i]); err != nil {
			return fmt.Errorf("routes from %s: %w", address, err)
		}
		if err := setRules(address, r.ranges); err != nil {
			return fmt.Errorf("routing rules for %s: %w", address, err)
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

// setRules makes the rules for the family of an address lead to the table.
func setRules(address netip.Addr, ranges []netip.Prefix) error {
	newRule := func(from, to *net.IPNet) netlink.Rule {
		rule := netlink.NewRule()
		rule.Family, rule.Table, rule.Priority, rule.Src, rule.Dst = familyOf(address), routeTable, routeTable, from, to
		return *rule
	}
	want := []netlink.Rule{newRule(ipNet(netip.PrefixFrom(address, address.BitLen())), nil)}
	for _, p := range ranges {
		if p.Addr().Is4() == address.Is4() {
			want = append(want, newRule(nil, ipNet(p)))
		}
	}

	have, err := netlink.RuleListFiltered(familyOf(address), &netlink.Rule{Table: routeTable}, netlink.RT_FILTER_TABLE)
	if err != nil {
		return err
	}

	for _, rule := range missingRules(want, have) {
		err = errors.Join(err, netlink.RuleAdd(&rule))
	}
	for _, rule := range missingRules(have, want) {
		err = errors.Join(err, netlink.RuleDel(new(newRule(rule.Src, rule.Dst))))
	}
	return err
}

// missingRules returns the rules that others lack.
func missingRules(rules, others []netlink.Rule) []netlink.Rule {
	return slices.DeleteFunc(slices.Clone(rules), func(r netlink.Rule) bool {
		return slices.ContainsFunc(others, func(o netlink.Rule) bool {
			return o.Src.String() == r.Src.String() && o.Dst.String() == r.Dst.String()
		})
	})
}

func familyOf(a netip.Addr) int {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Masked().Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
