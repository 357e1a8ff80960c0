package planner

import (
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// frontend is a frontend with its service.
type frontend struct {
	services.Frontend
	service string
}

// indexFrontends returns the frontends by address, and the names of the services.
func indexFrontends(r Result) (frontends map[string]frontend, names map[string]bool) {
	frontends, names = map[string]frontend{}, map[string]bool{}
	for _, s := range r.Services {
		name := s.Document.Meta.Name.String()
		names[name] = true
		for _, f := range s.Frontends {
			frontends[frontendText(f)] = frontend{f, name}
		}
	}
	return frontends, names
}

// frontendText returns the address of a frontend. For a node port it returns only
// the port, which is the same for IPv4 and IPv6.
func frontendText(f services.Frontend) string {
	text := netip.AddrPortFrom(f.Address, f.Port).String()
	if f.Kind == services.NodePort {
		text = fmt.Sprintf("node port %d", f.Port)
	}
	if f.Protocol != schema.TCP {
		text += "/" + f.Protocol.String()
	}
	return text
}

// compareFrontends finds addresses that no longer answer, or lead to another
// service.
func (c *comparison) compareFrontends() {
	before, _ := indexFrontends(c.before)
	after, kept := indexFrontends(c.after)
	for _, address := range slices.Sorted(maps.Keys(before)) {
		was, now := before[address], after[address]
		switch {
		case now.service == "" && kept[was.service]:
			c.add(outage, "%s no longer answers on %s", was.service, address)
		case now.service == "": // the service was removed, which listAddresses reports
		case now.service != was.service:
			c.add(outage, "%s now leads to %s", address, now.service)
		case c.documentsOnly: // there is no own node, and compareServices covers the others
		case now.NoLocalEndpoints && !was.NoLocalEndpoints:
			c.add(outage, "%s drops connections from %s, where %s has no endpoint", address, c.after.Host.Node, now.service)
		case now.dropsExternal() && !was.dropsExternal():
			c.add(outage, "%s drops external connections on %s, where %s has no endpoint", address, c.after.Host.Node, now.service)
		}
	}
}

// dropsExternal reports whether connections of external clients are dropped only
// because all endpoints are on other nodes.
func (f frontend) dropsExternal() bool {
	return f.ExternalLocal && len(f.Local) == 0 && len(f.Endpoints) > 0
}

// listAddresses names the addresses of removed services, and those that no service had before.
func (c *comparison) listAddresses() {
	before, _ := indexFrontends(c.before)
	after, kept := indexFrontends(c.after)

	for _, s := range c.before.Services {
		if name := s.Document.Meta.Name; !kept[name.String()] {
			if gone := addressesNotIn(s, after); gone != "" {
				c.add(outage, "%s no longer answers on %s", name, gone)
			}
		}
	}

	for _, s := range c.after.Services {
		if added := addressesNotIn(s, before); added != "" {
			c.add(other, "%s now answers on %s", s.Document.Meta.Name, added)
		}
	}
}

// addressesNotIn lists the addresses of a service that an index lacks.
func addressesNotIn(s *services.Service, index map[string]frontend) string {
	var out []string
	for _, f := range s.Frontends {
		if address := frontendText(f); index[address].service == "" && !slices.Contains(out, address) {
			out = append(out, address)
		}
	}
	return strings.Join(out, ", ")
}

// compareServices finds the clients that a service loses or gains although it keeps its addresses.
func (c *comparison) compareServices(before, after *schema.Config) {
	oldPods, newPods := podSelector{pods: before.Pods}, podSelector{pods: after.Pods}

	for was, now := range keptServices(before, after) {
		c.compareSourceRanges(was, now)
		if was.ExternalName != now.ExternalName && now.ExternalName != "" {
			c.add(topology, "%s now resolves to %s", now.Meta.Name, now.ExternalName)
		}

		if now.InternalLocal || now.ExternalLocal {
			had, has := endpointNodes(before, &oldPods, was), endpointNodes(after, &newPods, now)
			c.compareLocal("connections from", was.InternalLocal, now.InternalLocal, now, had, has)
			c.compareLocal("external connections on", was.ExternalLocal, now.ExternalLocal, now, had, has)
		}
	}
}

// keptServices yields both documents of each service that two revisions have.
func keptServices(before, after *schema.Config) iter.Seq2[*schema.Service, *schema.Service] {
	return func(yield func(was, now *schema.Service) bool) {
		old := make(map[schema.Name]*schema.Service, len(before.Services))
		for _, s := range before.Services {
			old[s.Meta.Name] = s
		}

		for _, s := range after.Services {
			if was := old[s.Meta.Name]; was != nil && !yield(was, s) {
				return
			}
		}
	}
}

func (c *comparison) compareSourceRanges(was, now *schema.Service) {
	switch name := now.Meta.Name; {
	case slices.Equal(was.SourceRanges, now.SourceRanges) || !hasOutsidePorts(was) || !hasOutsidePorts(now):
	case len(now.SourceRanges) == 0:
		c.add(topology, "%s now accepts all clients, not only those in %s", name, listText(was.SourceRanges))
	case len(was.SourceRanges) == 0 || !covers(now.SourceRanges, was.SourceRanges):
		c.add(outage, "%s now accepts only clients in %s on its node ports and load balancer", name, listText(now.SourceRanges))
	default:
		c.add(topology, "%s now accepts clients in %s, not only in %s", name, listText(now.SourceRanges), listText(was.SourceRanges))
	}
}

func hasOutsidePorts(s *schema.Service) bool {
	return s.Type == schema.NodePort || s.Type == schema.LoadBalancer
}

// covers reports whether each of the inner ranges is within one of the outer ones.
func covers(outer, inner []netip.Prefix) bool {
	return !slices.ContainsFunc(inner, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(outer, func(o netip.Prefix) bool { return o.Bits() <= p.Bits() && o.Contains(p.Addr()) })
	})
}

// compareLocal finds the other nodes that begin to drop connections, because a traffic policy of a service
// is Local and they have no endpoint. had and has are the nodes with endpoints.
func (c *comparison) compareLocal(what string, wasLocal, isLocal bool, s *schema.Service, had, has map[string]bool) {
	if isLocal && !wasLocal && c.hidesContainers {
		c.add(topology, "%s drops %s nodes that have no pod or container of it", s.Meta.Name, what)
	}
	if !isLocal || len(has) == 0 || c.hidesContainers {
		return
	}

	var dropping []string
	for _, p := range c.after.View.Peers {
		if !has[p.Name] && (!wasLocal || had[p.Name]) && c.before.View.Peer(p.Name) != nil {
			dropping = append(dropping, p.Name)
		}
	}
	if len(dropping) > 0 {
		c.add(outage, "%s drops %s %s, where it has no endpoint", s.Meta.Name, what, view.JoinNames(dropping))
	}
}

// endpointNodes returns the nodes on which a service has endpoints, ready or not.
func endpointNodes(c *schema.Config, pods *podSelector, s *schema.Service) map[string]bool {
	out := map[string]bool{}
	for _, p := range pods.selectFor(s) {
		out[p.NodeName] = true
	}

	for _, slice := range c.Slices {
		if len(s.Selector) == 0 && slice.Namespace == s.Namespace && slice.Service == s.Meta.Name.Name {
			for _, e := range slice.Endpoints {
				out[e.NodeName] = true
			}
		}
	}
	return out
}
