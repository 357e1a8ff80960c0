package monitor

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxProbedPorts is enough for several pods, because one may have just ended.
const maxProbedPorts = 5

// probedPods returns ports of some ready pods of a target to which a connection gets through. It leaves out laptops and
// phones, and the namespaces in which a policy may deny the connection.
//
// A closed port answers even if the pod's server is overloaded, and that of the server even if the pod has a firewall.
func probedPods(snap round.Snapshot, t probe.Target) []netip.AddrPort {
	peer := snap.Result.View.Peer(t.Node)
	if peer == nil {
		return nil
	}

	c := snap.Inputs.Revision.Config
	closed := map[string]bool{}
	for _, p := range c.Policies {
		closed[p.Namespace] = closed[p.Namespace] || p.Ingress.Isolates
	}

	isRouted := func(a netip.Addr) bool { return a.Is4() == t.Address.Is4() && view.Owns(peer.Subnets, a) }

	var out []netip.AddrPort
	for _, pod := range peer.Pods {
		i := slices.IndexFunc(pod.Addresses, isRouted)
		if len(out) >= maxProbedPorts || i < 0 || !pod.Ready || closed[pod.Namespace] {
			continue
		}

		document := documentOf(c, t.Node, pod)
		if document.IsClient() {
			continue
		}

		out = append(out, netip.AddrPortFrom(pod.Addresses[i], t.RefusedPort))
		if port := serverPort(c, document); port != 0 {
			out = append(out, netip.AddrPortFrom(pod.Addresses[i], port))
		}
	}
	return out
}

// documentOf returns the document of a pod. For a container, it makes one with its labels.
func documentOf(c *schema.Config, node string, pod record.Pod) *schema.Pod {
	name := schema.Name{Namespace: pod.Namespace, Name: pod.Name}
	for _, document := range c.PodsOn(node) {
		if document.Meta.Name == name {
			return document
		}
	}
	return &schema.Pod{Meta: schema.Meta{Name: name, Labels: pod.Labels}, NodeName: node}
}

// serverPort returns a TCP port of a pod that a Service or the pod itself names, or 0.
func serverPort(c *schema.Config, pod *schema.Pod) uint16 {
	for _, s := range c.Services {
		if s.Namespace != pod.Namespace || len(s.Selector) == 0 || !pod.HasLabels(s.Selector) {
			continue
		}

		for _, port := range s.Ports {
			if port.Protocol == schema.TCP && port.Target.Number != 0 {
				return port.Target.Number
			}
		}
	}

	return lists.First(pod.Ports, func(p schema.ContainerPort) bool { return p.Protocol == schema.TCP }).Port
}
