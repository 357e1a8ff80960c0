package round

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// LocalPods returns the pods of this node that have an address, once a round has computed them.
func LocalPods(snap Snapshot) (pods []api.Pod) {
	documents := map[schema.Name]*schema.Pod{}
	for _, p := range snap.Inputs.Revision.Config.PodsOn(snap.Inputs.Node) {
		documents[p.Meta.Name] = p
	}

	for _, p := range snap.Result.View.Self.Pods {
		out := PodStatus(p, snap)
		if document := documents[schema.Name{Namespace: p.Namespace, Name: p.Name}]; document != nil {
			out.Probed, out.Origin = len(document.Probes) > 0, document.Place.String()
			if document.IsClient() {
				out.Netns, out.Client = "", &api.ClientSession{}
			}
		}
		pods = append(pods, out)
	}
	return pods
}

// PodStatus returns the status of a pod of this node.
func PodStatus(p record.Pod, snap Snapshot) api.Pod {
	out := api.Pod{Namespace: p.Namespace, Name: p.Name, Addresses: p.Addresses, Ready: p.Ready}
	if out.HostNetwork = len(p.Addresses) == 0; out.HostNetwork {
		out.Addresses, out.Up = snap.Result.Host.Underlay.Addresses, true
	} else {
		netns := object.NamespaceName(p.Namespace, p.Name)
		if out.Up = snap.Result.PodsUp[netns]; p.Engine != schema.Docker {
			out.Netns = netns
		}
	}
	outside := AddressOutsideSubnets(p, snap.Result.View.Self.Subnets)
	switch {
	case outside.IsValid():
		out.Ready, out.Reason = false, outside.String()+" is in no subnet of this node"
	case p.Ready:
	case !out.Up:
		out.Reason = "has no interface yet"
	default:
		name := schema.Name{Namespace: p.Namespace, Name: p.Name}
		out.Reason = cmp.Or(snap.Inputs.EngineHealth(name), snap.Inputs.Health[name].Reason, "not probed yet")
	}
	return out
}

// AddressOutsideSubnets returns an address of a pod that is in none of its node's
// subnets, if there is one.
func AddressOutsideSubnets(p record.Pod, subnets []netip.Prefix) netip.Addr {
	return lists.First(p.Addresses, func(a netip.Addr) bool { return !view.Owns(subnets, a) })
}

// ServiceList returns the status of some services, without their frontends.
func ServiceList(all []*services.Service, balancers []services.LoadBalancerAddress) []api.Service {
	announced := map[schema.Name][]api.Announced{}
	for _, b := range balancers {
		for _, service := range b.Services {
			name := service.Meta.Name
			announced[name] = append(announced[name], api.Announced{Address: b.Address, Node: b.Node})
		}
	}

	list := slices.Grow([]api.Service(nil), len(all))
	for _, svc := range all {
		d := svc.Document
		out := api.Service{Namespace: d.Namespace, Name: d.Meta.Name.Name, Type: string(d.Type), ClusterIPs: d.ClusterIPs,
			ExternalIPs: slices.Concat(d.LoadBalancerIPs, d.ExternalIPs), Announced: announced[d.Meta.Name]}
		for _, p := range d.Ports {
			text := fmt.Sprintf("%d/%s", p.Port, p.Protocol)
			if p.NodePort != 0 {
				text = fmt.Sprintf("%d:%d/%s", p.Port, p.NodePort, p.Protocol)
			}
			out.Ports = append(out.Ports, text)
		}
		out.EndpointsReady, out.Endpoints = svc.Counts()
		list = append(list, out)
	}
	return list
}

// CounterKey returns the element of the set traffic or connections that counts for a
// frontend.
func CounterKey(f services.Frontend, set object.SetName) object.Element {
	return object.Element{Family: f.Family, Set: set, Address: f.Address, Protocol: f.Protocol, Port: f.Port}
}

// OriginOf returns a place in the documents of a round.
func OriginOf(snap Snapshot, p schema.Place) api.Origin {
	if p == (schema.Place{}) {
		return api.Origin{}
	}
	return api.Origin{File: p.File, Line: p.Line, Revision: snap.Inputs.Revision.ID}
}

// PolicyReference names a policy, with the place of one of its parts.
func PolicyReference(snap Snapshot, p *schema.NetworkPolicy, place schema.Place) api.PolicyReference {
	return api.PolicyReference{Namespace: p.Namespace, Name: p.Meta.Name.Name, Origin: OriginOf(snap, place)}
}

// SelectedPods returns the pods that the selector of a service matches.
func SelectedPods(c *schema.Config, s *schema.Service) []*schema.Pod {
	first, _ := slices.BinarySearchFunc(c.Pods, s.Namespace, func(p *schema.Pod, n string) int { return cmp.Compare(p.Namespace, n) })

	var out []*schema.Pod
	for _, p := range c.Pods[first:] {
		if p.Namespace != s.Namespace || len(s.Selector) == 0 {
			break
		}
		if p.HasLabels(s.Selector) {
			out = append(out, p)
		}
	}
	return out
}
