package containers

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// OtherNetworks finds isolated containers that have a network beside Poplin's. Policies do not see their packets there.
// It reads the routes inside the containers, because only Docker tells about other networks, and not where they lead.
type OtherNetworks struct {
	Engines *Engines
	pods    atomic.Pointer[[]string] // found by the last call of Problems
}

// EgressPolicies tells whose egress is isolated, before a round has made a pod of the container.
type EgressPolicies struct {
	node     string
	mode     schema.PolicyMode
	policies []*schema.NetworkPolicy
}

func egressPoliciesOf(c *schema.Config, node string) EgressPolicies {
	return EgressPolicies{node: node, mode: c.PolicyMode(), policies: lists.Filter(c.Policies, limitsEgress)}
}

func limitsEgress(p *schema.NetworkPolicy) bool { return p.Egress.Restricts() }

// modeOf returns the mode of the policies if one limits the egress of a container, and otherwise "".
func (e EgressPolicies) modeOf(c docker.Container) schema.PolicyMode {
	pod := &schema.Pod{Meta: schema.Meta{Name: schema.Name{Namespace: Namespace(c.Labels)}, Labels: c.Labels}, NodeName: e.node}
	selects := func(p *schema.NetworkPolicy) bool { return p.Namespace == pod.Namespace && p.Pods.MatchesPod(pod) }

	if slices.ContainsFunc(e.policies, selects) {
		return e.mode
	}
	return ""
}

// sideRoute is a route of a container that does not use Poplin's network.
type sideRoute struct {
	link    string
	address netip.Addr // of the container on that link
	gateway net.IP     // nil if the route ends in the other network
	// isDefault says that it is a default route, and isLAN that the other network is a LAN, as with macvlan.
	isDefault, isLAN bool
}

// leadsOutside reports whether a container can use the route to reach other machines.
// The router takes the default routes of Docker's containers out of use.
func (r sideRoute) leadsOutside(engine string) bool {
	return r.isLAN || (r.gateway != nil && !(r.isDefault && engine == schema.Docker))
}

// Problems reports the containers that reach more than their other network, although a policy limits their egress.
// A private network without a gateway is usually intended, so only Describe names it.
func (o *OtherNetworks) Problems(snap round.Snapshot) []record.Problem {
	var pods []string
	defer o.pods.Store(&pods)

	c := snap.Inputs.Revision.Config
	if len(c.Policies) == 0 {
		return nil
	}

	var out []record.Problem
	rules := policy.NewRules(c)
	for _, pod := range c.PodsOn(snap.Inputs.Node) {
		egress := rules.Isolating(policy.Egress, pod)
		if pod.Engine == "" || (len(egress) == 0 && len(rules.Isolating(policy.Ingress, pod)) == 0) {
			continue
		}

		routes := o.sideRoutes(pod, snap.Result.PodAddresses[pod.Meta.Name])
		if len(routes) > 0 {
			pods = append(pods, pod.Meta.Name.String())
		}

		i := slices.IndexFunc(routes, func(r sideRoute) bool { return r.leadsOutside(pod.Engine) })
		egress = lists.Filter(egress, limitsEgress)
		if i < 0 || len(egress) == 0 {
			continue
		}

		out = append(out, record.Problem{
			Code: "container-bypasses-policy", Subject: "pod " + pod.Meta.Name.String(),
			What: fmt.Sprintf("container %s bypasses the egress policy %s: it reaches other machines through %s",
				pod.Meta.Name, egress[0].Meta.Name, o.networkOf(routes[i])),
			Remedy: "take the container off that network, or create it as a bridge with --internal (`internal: true` in compose)",
		})
	}
	return out
}

// Describe adds the isolated pods that have other networks.
func (o *OtherNetworks) Describe(s *api.Status, _ round.Snapshot) {
	if pods := o.pods.Load(); pods != nil {
		s.PartlyIsolated = *pods
	}
}

// sideRoutes returns nothing for a container that has just ended, or has no address yet.
func (o *OtherNetworks) sideRoutes(pod *schema.Pod, addresses []netip.Addr) (routes []sideRoute) {
	if len(addresses) == 0 {
		return nil
	}

	_ = o.Engines.Enter(round.NetnsName(pod), func() (err error) {
		routes, err = readSideRoutes(addresses)
		return err
	})
	return routes
}

// networkOf names the network of a route as Docker does, or else by its link.
func (o *OtherNetworks) networkOf(r sideRoute) string {
	for _, c := range o.Engines.o.Docker.client.Connected() {
		for _, e := range c.Endpoints {
			if slices.Contains(e.Addresses, r.address) {
				return "its other network " + e.Network
			}
		}
	}
	return "its other network on " + r.link
}

// readSideRoutes reads the main table of the calling thread's network namespace. own are the addresses of the pod.
func readSideRoutes(own []netip.Addr) ([]sideRoute, error) {
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, err
	}

	first := map[int]netip.Addr{} // by link
	ownLink := 0
	for _, a := range addresses {
		address := prefixOf(a.IPNet).Addr()
		first[a.LinkIndex] = cmp.Or(first[a.LinkIndex], address)
		if slices.Contains(own, address) {
			ownLink = a.LinkIndex
		}
	}

	routes, err := netlink.RouteList(nil, netlink.FAMILY_ALL)
	if err != nil || ownLink == 0 {
		return nil, err
	}

	var out []sideRoute
	for _, r := range routes {
		for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{LinkIndex: r.LinkIndex, Gw: r.Gw}) {
			if hop.LinkIndex == ownLink || hop.LinkIndex == 0 {
				continue
			}

			// Tunnels and bridges that the container has made itself send their packets through one of these.
			link, err := netlink.LinkByIndex(hop.LinkIndex)
			if err == nil && slices.Contains([]string{"veth", "macvlan", "ipvlan"}, link.Type()) {
				out = append(out, sideRoute{
					link: link.Attrs().Name, address: first[hop.LinkIndex], gateway: hop.Gw,
					isDefault: prefixOf(r.Dst).Bits() <= 0, isLAN: link.Type() != "veth",
				})
			}
		}
	}
	return out, nil
}
