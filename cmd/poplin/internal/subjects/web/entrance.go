package web

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// ClassProblems reports the classes whose routes some or all visitors cannot reach. No proxy sees those requests fail.
func ClassProblems(snap round.Snapshot) (out []record.Problem) {
	c := snap.Inputs.Revision.Config
	remains := func(pod *schema.Pod) bool {
		node := snap.Result.View.Peer(pod.NodeName)
		return node == nil || node.State != record.Failed || !node.Leaving
	}

	for i := range c.Cluster.Ingress.Classes {
		class := &c.Cluster.Ingress.Classes[i]
		if len(routesOf(c, class)) == 0 {
			continue
		}

		r := lastRound{in: snap.Inputs, result: snap.Result}
		out = append(out, r.familyProblems(class, ownAddresses(r.in))...)
		out = append(out, r.nodeClientProblems(class)...)

		port := uint16(80)
		if len(certificatesOf(c, class)) > 0 {
			port = 443
		}

		p := record.Problem{Code: "proxy-unreachable", Subject: "class " + class.Name}
		entrance, misdirected := misdirectedPort(c, class)
		switch closing := closingPolicy(c, class, port); {
		case len(podsOf(c, class)) == 0:
			p.What = fmt.Sprintf("the ingress class %s has no proxy, so its routes are not served", class.Name)
			p.Remedy = "add the Pod of the proxy, or correct its nodeSelector or the labels of the Nodes"
		case !slices.ContainsFunc(podsOf(c, class), remains): // the messages about those nodes wait for the end of a reboot
			p.What = fmt.Sprintf("all hosts with a proxy of the ingress class %s are shut down, so its routes are not served", class.Name)
			p.Remedy = "start one of them; with proxies on several hosts, one can reboot while the others serve"
		case closing != nil:
			p.What = fmt.Sprintf("NetworkPolicy %s lets no visitor reach port %d of the proxies of the ingress class %s",
				closing.Meta.Name, port, class.Name)
			p.Remedy = fmt.Sprintf("allow that port of the proxies for everybody, or for an ipBlock with the visitors (%s)", closing.Place)
		case entrance != nil:
			p.What = fmt.Sprintf("service %s sends the visitors of port %d to port %d, where the proxies of the ingress class %s do not listen",
				entrance.Meta.Name, misdirected.Port, misdirected.Target.Number, class.Name)
			p.Remedy = fmt.Sprintf("set targetPort to 80 for HTTP, and to 443 for HTTPS (%s)", misdirected.Place)
		default:
			continue
		}
		out = append(out, p)
	}
	return out
}

// familyProblems reports an address of this host that refuses visitors because of its family. It considers the public
// addresses and those of the Node, since DNS may name them. A hostIP shows that the limit is intended.
func (r lastRound) familyProblems(class *schema.IngressClass, addresses []netip.Addr) []record.Problem {
	c := r.config()
	addresses = slices.DeleteFunc(addresses, netip.Addr.IsPrivate)
	if node := c.Node(r.in.Node); node != nil {
		isStale := func(a netip.Addr) bool { return c.Roams(r.in.Node) && !slices.Contains(r.in.Underlay.Addresses, a) }
		addresses = append(addresses, slices.DeleteFunc(slices.Clone(node.Addresses), isStale)...)
	}

	pods := podsOf(c, class)
	i := slices.IndexFunc(pods, func(pod *schema.Pod) bool {
		return pod.NodeName == r.in.Node && slices.ContainsFunc(pod.HostPorts, func(p schema.HostPort) bool { return !p.Address.IsValid() })
	})
	if i < 0 {
		return nil
	}

	lacks := func(known []netip.Addr, a netip.Addr) bool { return len(known) > 0 && !hasFamilyOf(known, a) }
	for _, address := range addresses {
		family := schema.FamilyOf(address)

		var cause, remedy string
		switch {
		case lacks(r.result.PodAddresses[pods[i].Meta.Name], address):
			cause = fmt.Sprintf("pods have no %s", family)
			remedy = fmt.Sprintf("add %s ranges to the Cluster, and the address to the Node (docs/guides/dual-stack.md)", family)
		case c.Cluster.NodePortAddresses.Primary && lacks(r.in.Underlay.Addresses, address):
			cause = fmt.Sprintf("the Node lists no %s address of its host", family)
			remedy = "add the address to the Node"
		default:
			continue
		}

		limit := "no AAAA record, and give the proxy's ports hostIP: 0.0.0.0"
		if address.Is4() {
			limit = `no A record, and give the proxy's ports hostIP: "::"`
		}
		return []record.Problem{{
			Code: "proxy-lacks-family", Subject: "class " + class.Name,
			What:   fmt.Sprintf("the sites of the ingress class %s refuse visitors at %s, because %s", class.Name, address, cause),
			Remedy: fmt.Sprintf("%s; or publish %s (%s)", remedy, limit, pods[i].Place),
		}}
	}
	return nil
}

// entrancesOf returns the Services that bring visitors from outside to the proxies of a class.
func entrancesOf(c *schema.Config, class *schema.IngressClass) (out []*schema.Service) {
	pods := podsOf(c, class)
	for _, s := range c.Services {
		isExternal := s.Type == schema.NodePort || s.Type == schema.LoadBalancer || len(s.ExternalIPs) > 0
		isSelected := func(p *schema.Pod) bool { return p.Namespace == s.Namespace && p.HasLabels(s.Selector) }
		if isExternal && len(s.Selector) > 0 && slices.ContainsFunc(pods, isSelected) {
			out = append(out, s)
		}
	}
	return out
}

// misdirectedPort returns a Service that sends visitors to a closed port of the proxies, or nil. Beside a port that works,
// only 80 and 443 count: others may be left over from another ingress controller.
func misdirectedPort(c *schema.Config, class *schema.IngressClass) (*schema.Service, schema.ServicePort) {
	isWeb := func(port uint16) bool { return port == ingress.HTTPPort || port == ingress.HTTPSPort }
	arrives := func(p schema.ServicePort) bool { return p.Target.Name != "" || isWeb(p.Target.Number) }

	for _, s := range entrancesOf(c, class) {
		for _, p := range s.Ports {
			if p.Protocol == schema.TCP && !arrives(p) && (isWeb(p.Port) || !slices.ContainsFunc(s.Ports, arrives)) {
				return s, p
			}
		}
	}
	return nil, schema.ServicePort{}
}

// closingPolicy returns a policy that isolates the proxies of a class, unless visitors may reach a port of one of them.
func closingPolicy(c *schema.Config, class *schema.IngressClass, port uint16) (closing *schema.NetworkPolicy) {
	// A trusted proxy in front may run in a pod, or on the node, which always reaches its own pods.
	if len(c.Policies) == 0 || c.PolicyMode() != schema.PolicyEnforce || len(class.TrustedProxies) > 0 {
		return nil
	}

	rules := policy.NewRules(c)
	for _, pod := range podsOf(c, class) {
		// The visitors of a proxy without a host port may be pods, such as WireGuard clients.
		isVisitor := func(peer schema.PolicyPeer) bool { return peer.Block != nil || len(pod.HostPorts) == 0 }
		admits := func(rule schema.PolicyRule) bool {
			hasPort := policy.RulePorts(&rule, pod).Contains(schema.TCP, port)
			return hasPort && (len(rule.Peers) == 0 || slices.ContainsFunc(rule.Peers, isVisitor))
		}
		isOpen := func(p *schema.NetworkPolicy) bool { return slices.ContainsFunc(p.Ingress.Rules, admits) }

		isolating := rules.Isolating(policy.Ingress, pod)
		if len(isolating) == 0 || slices.ContainsFunc(isolating, isOpen) {
			return nil
		}
		closing = isolating[0]
	}
	return closing
}
