package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// reason returns why a packet is not delivered, or may not be. It is "" if no
// problem is known.
func (p Tracer) reason(w ruleset.Path) string {
	switch w.Outcome {
	case ruleset.Unrouted:
		to := w.Destination.Addr()
		return cmp.Or(p.lossReason(to), fmt.Sprintf("%s cannot be reached: %s", to, w.Hop.Refused))
	case ruleset.Refused:
		return p.refusalReason(w)
	case ruleset.Dropped:
		return p.dropReason(w)
	case ruleset.Delivered:
		return p.deliveryReason(w)
	}

	for _, f := range p.Result.Outside.Forwards {
		if peer := p.Result.View.Peer(f.Node); f.At == w.Destination && peer != nil && peer.State == record.Alive {
			return ""
		}
	}
	return p.lossReason(w.Destination.Addr())
}

// lastElementTo returns the last element that sent the packet to a chain.
func lastElementTo(w ruleset.Path, chain string) (ruleset.Found, bool) {
	for _, s := range slices.Backward(w.Steps) {
		if s.Verdict == "goto "+chain && len(s.Found) > 0 {
			return s.Found[len(s.Found)-1], true
		}
	}
	return ruleset.Found{}, false
}

func (p Tracer) refusalReason(w ruleset.Path) string {
	if _, ok := lastElementTo(w, object.ChainNoFrontend); ok {
		return p.noFrontendReason(w.Destination)
	}
	isClientGuard := func(s ruleset.Step) bool {
		return strings.HasPrefix(s.Chain, string(object.MethodGuardClients)) && s.Verdict == "goto "+object.ChainRefuse
	}
	if slices.ContainsFunc(w.Steps, isClientGuard) {
		return fmt.Sprintf("a WireGuard client reaches only pods and DNS, and %s is not a pod's address", w.Destination.Addr())
	}

	f, ok := lastElementTo(w, object.ChainRefuse)
	if !ok {
		return "rejected by a rule"
	}
	if f.Element.Set == object.SetMetadataAddresses {
		return fmt.Sprintf("pods may not reach metadata services such as %s (metadataAccess of the Cluster)", w.Destination.Addr())
	}
	return f.Group.Name + " has no ready endpoints"
}

// noFrontendReason reports that no service has the requested port at an
// address, and lists the ports that exist there.
func (p Tracer) noFrontendReason(to netip.AddrPort) string {
	var available []string
	for _, s := range p.Result.Services {
		var ports []string
		for _, f := range s.Frontends {
			if f.Address != to.Addr() {
				continue
			}
			ports = append(ports, fmt.Sprintf("%d/%s", f.Port, strings.ToLower(f.Protocol.String())))
		}
		if len(ports) > 0 {
			available = append(available, fmt.Sprintf("%s has %s", s.Document.Meta.Name, strings.Join(ports, ", ")))
		}
	}
	if len(available) == 0 {
		return fmt.Sprintf("no service has the address %s", to.Addr())
	}
	return fmt.Sprintf("no service has port %d/%s at this address; %s", to.Port(), p.Query.To.Protocol, strings.Join(available, "; "))
}

func (p Tracer) dropReason(w ruleset.Path) string {
	if f, ok := lastElementTo(w, object.ChainDiscard); ok {
		policy := "internalTrafficPolicy"
		if f.Element.Set == object.SetOutsideServices {
			policy = "externalTrafficPolicy"
		}
		return fmt.Sprintf("%s of %s is Local, and no endpoint is on this node", policy, f.Group.Name)
	}
	if droppedByPolicy(w) {
		return "by NetworkPolicy"
	}
	last, _ := w.Last()
	if strings.HasPrefix(last.Chain, string(object.MethodGuardMesh)) {
		return "the addresses of the mesh are only for nodes, inside their tunnels"
	}
	if c, _ := ruleset.ParseChain(schema.FamilyOf(w.Source), last.Chain); c.Method == object.MethodSources {
		f, _ := lastElementTo(w, last.Chain)
		return fmt.Sprintf("source %s is not in loadBalancerSourceRanges of %s", w.Source, f.Group.Name)
	}
	switch last.Chain {
	case object.ChainGuardPort:
		return fmt.Sprintf("port %d is for the overlay, and no peer has the address %s", p.Query.To.Address.Port(), w.Source)
	case object.ChainOutside, object.ChainRouted, string(object.MethodBridgeRouted):
		return fmt.Sprintf("%s is outside the cluster, and not in its clientCIDRs", w.Source)
	case object.ChainGuardGossip, "prerouting", "output":
		return fmt.Sprintf("port %d of nodes is for nodes only", p.Query.To.Address.Port())
	case object.ChainGuardTunnel, object.ChainGuardPods:
		link := last.Found[len(last.Found)-1].Element.Link
		return fmt.Sprintf("source %s is not valid on link %s (possible spoofing)", w.Source, link)
	}
	return fmt.Sprintf("the service is being updated (chain %s); try again", last.Chain)
}

// deliveryReason explains why the host itself gets a packet.
func (p Tracer) deliveryReason(w ruleset.Path) string {
	if w.Translated || p.Query.To.Protocol == "icmp" {
		return ""
	}
	to := w.Destination
	if p.Query.To.Protocol == "tcp" {
		for _, l := range p.Result.Outside.LocalPorts {
			if l.At == to {
				return fmt.Sprintf("the daemon forwards the connection to %s of service %s (localhostNodePorts)", l.Target, l.Service.Meta.Name)
			}
		}
		for _, h := range p.Result.Outside.HealthChecks {
			if h.Port == to.Port() {
				return fmt.Sprintf("health check of service %s, answered by the daemon", h.Service.Meta.Name)
			}
		}
	}
	for _, s := range p.Result.Services {
		for _, f := range s.Frontends {
			if f.Kind == services.NodePort && f.Port == to.Port() && strings.EqualFold(f.Protocol.String(), p.Query.To.Protocol) {
				return fmt.Sprintf("node port %d of service %s does not answer on %s (nodePortAddresses of the Cluster): delivered to the host", f.Port, s.Document.Meta.Name, to.Addr())
			}
		}
	}
	for _, h := range p.Result.HostPorts {
		for _, f := range h.Frontends {
			if f.Port == to.Port() && strings.EqualFold(f.Protocol.String(), p.Query.To.Protocol) {
				return fmt.Sprintf("host port %d of pod %s does not answer on %s (hostIP, or nodePortAddresses of the Cluster): "+
					"delivered to the host", f.Port, h.Pod.Meta.Name, to.Addr())
			}
		}
	}
	return "not the address and port of a service: delivered to the host"
}

// lossReason explains why a packet that leaves this node may not arrive.
func (p Tracer) lossReason(to netip.Addr) string {
	end := p.addressOwner(to)
	peer := p.Result.View.Peer(end.Node)
	if peer != nil && peer.State == record.Failed {
		return fmt.Sprintf("node %s has failed", end.Node)
	}
	if end.Node == p.Inputs.Node && end.Pod != "" && !p.podUp(end.Pod) {
		return fmt.Sprintf("pod %s has no interface yet", end.Pod)
	}
	inPods := view.Owns(p.Result.View.PodRanges(p.Inputs.Revision.Config.Cluster.PodCIDRs), to)
	switch {
	case inPods && end.Node == "":
		return fmt.Sprintf("no node has a subnet with %s", to)
	case peer != nil && slices.Contains(peer.Inner, to): // the address of its host
	case inPods && end.Pod == "" && (peer == nil || peer.HasHostPods): // an external node does not publish its pods
		return fmt.Sprintf("no pod has the address %s", to)
	}
	return ""
}
