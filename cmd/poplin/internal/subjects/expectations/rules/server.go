package rules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// destination is what the field to stands for.
type destination struct {
	// named has the ways that the field names. public has those that outside hosts use instead, or is empty.
	named, public []reach.Target
	// needsDNS says that pods look the name up.
	needsDNS bool

	servers  []reach.Server
	isServer map[reach.Server]bool
	// path is what the servers get for a URL, or "".
	path string
	// isOnlyURL says that the route of a URL redirects, or leads out of the cluster. The URL is then the only way.
	isOnlyURL bool
}

// findDestination resolves the field to of an Expectation. Names mean what they mean for `poplin explain packet`.
func (w *world) findDestination(e *schema.Expectation) (d destination, err error) {
	to := e.To
	name := schema.Name{Namespace: cmp.Or(to.Namespace, e.Namespace), Name: to.Name}

	switch service := lists.Search(w.config.Services, name); {
	case to.URL != nil && w.network.RouteOf(*to.URL) == nil:
		return d, errors.New("no route takes that URL")
	case to.URL != nil:
		d.named = []reach.Target{{URL: *to.URL}}
		if route := w.network.RouteOf(*to.URL); route.Options.Location != nil || route.Backend.ExternalName != "" {
			d.isOnlyURL = true
			return d, nil
		}
	case to.Address.IsValid():
		d.named, err = numbered(reach.Target{Address: to.Address}, to)
	case to.Labels != nil:
		d.named, err = w.podTargets(w.podsWith(name.Namespace, to.Labels), to)
	case service != nil && to.Kind != "pod":
		d, err = w.serviceDestination(service, to)
	case w.pods[name] != nil && to.Kind != "service":
		d.named, err = w.podTargets([]*schema.Pod{w.pods[name]}, to)
	case to.Kind == "" && to.Namespace == "" && w.network.HasNode(to.Name):
		d.named, err = numbered(reach.Target{Node: to.Name}, to)
	default:
		return d, fmt.Errorf("there is no %s %s; for a server outside of the cluster, write its address",
			cmp.Or(to.Kind, "Service, pod or node"), name)
	}
	if err != nil {
		return d, err
	}

	d.isServer = map[reach.Server]bool{}
	for _, t := range d.named {
		var servers []reach.Server
		servers, d.path = w.network.Servers(t)
		for _, s := range servers {
			if !d.isServer[s] {
				d.servers, d.isServer[s] = append(d.servers, s), true
			}
		}
	}
	if len(d.servers) == 0 {
		return d, errors.New("it leads to no server that the documents know")
	}

	for _, s := range d.servers {
		if entry := w.unknownPorts[s.Pod]; entry != "" && (e.Only || len(e.Deny) > 0) {
			return d, fmt.Errorf("%s may publish that port by the entry %s, whose variable only hosts know; give it a default", s.Pod, entry)
		}
	}
	return d, cmp.Or(lists.Map(d.servers, w.checkServer)...)
}

// checkServer refuses a port that is most likely a typo, or only a guess.
func (w *world) checkServer(s reach.Server) error {
	isPort := func(p schema.ContainerPort) bool { return p.Protocol == s.Protocol && p.Port == s.Port }
	isDeclaredBy := func(p *schema.Pod) bool { return slices.ContainsFunc(p.Ports, isPort) }

	if s.Node != "" && w.config.Cluster.NodePortRange.Contains(s.Port) && !slices.ContainsFunc(w.hostPods[s.Node], isDeclaredBy) {
		opens := func(e schema.FirewallEntry) bool {
			return slices.ContainsFunc(e.Ports, func(p schema.Ports) bool { return p.Contains(s.Port) })
		}
		if !slices.ContainsFunc(w.network.FirewallEntries(), opens) {
			return fmt.Errorf("no Service has the node port %d", s.Port)
		}
	}

	container := w.pods[s.Pod]
	if container == nil || container.NodeName != "" {
		return nil
	}

	for _, p := range w.config.Projects {
		service := container.Labels[serviceLabel]
		if isOf(p, container) && service != "" && len(p.Pods) > 0 && !slices.Contains(p.Pods, service) {
			return fmt.Errorf("%s is not in spec.pods of the Project %s (%s), so no policy applies to it", service, p.Meta.Name, p.Meta.Place)
		}
	}

	var numbered []schema.PolicyPort
	for _, p := range w.rules.Isolating(policy.Ingress, container) {
		for _, rule := range p.Ingress.Rules {
			numbered = append(numbered, lists.Filter(rule.Ports, func(p schema.PolicyPort) bool { return p.Name == "" })...)
		}
	}

	isOpened := slices.ContainsFunc(numbered, func(p schema.PolicyPort) bool { return p.Range.Contains(s.Port) })
	switch declared := lists.First(container.Ports, isPort); {
	case declared.Name != "" && len(numbered) > 0:
		return fmt.Errorf("the documents do not say which number the port %s has in %s; write that number in targetPort", declared.Name, s.Pod)
	case declared.Port == 0 && len(container.Ports) > 0 && !isOpened:
		return lacksPort(s.Pod, container.Ports)
	}
	return nil
}

// numbered returns a target whose ports no document declares.
func numbered(t reach.Target, to schema.Destination) ([]reach.Target, error) {
	if to.Port.Number == 0 {
		return nil, errors.New("it needs the number of a port")
	}

	t.Protocol, t.Port = cmp.Or(to.Protocol, schema.TCP), to.Port.Number
	return []reach.Target{t}, nil
}

// meansPort reports whether a destination means a declared port. One without a port means all.
func meansPort(to schema.Destination, p schema.ContainerPort) bool {
	isPort := to.Port == schema.PortRef{} || to.Port.Number == p.Port || to.Port.Name != "" && to.Port.Name == p.Name
	return isPort && cmp.Or(to.Protocol, p.Protocol) == p.Protocol
}

func lacksPort(owner schema.Name, declared []schema.ContainerPort) error {
	if len(declared) == 0 {
		return fmt.Errorf("%s declares no ports, so it needs the number of one", owner)
	}

	texts := lists.Map(declared, func(p schema.ContainerPort) string { return fmt.Sprintf("%d/%s", p.Port, p.Protocol.NFT()) })
	return fmt.Errorf("%s has no such port, only %s", owner, record.JoinNames(texts))
}

func (w *world) serviceDestination(s *schema.Service, to schema.Destination) (d destination, err error) {
	if s.Type == schema.ExternalName {
		return d, fmt.Errorf("%s is an alias of %s, whose address the documents do not know", s.Meta.Name, s.ExternalName)
	}

	var declared []schema.ContainerPort
	for _, p := range s.Ports {
		port := schema.ContainerPort{Name: p.Name, Port: p.Port, Protocol: p.Protocol}
		if declared = append(declared, port); !meansPort(to, port) {
			continue
		}

		t := reach.Target{Service: s.Meta.Name, Protocol: p.Protocol, Port: p.Port}
		for _, t.Port = range w.network.DialedPorts(s, p) {
			d.named = append(d.named, t)
		}
		d.public = append(d.public, w.network.PublicTargets(s, p)...)
	}

	if len(d.named) == 0 && s.Headless && len(declared) == 0 {
		d.named, err = numbered(reach.Target{Service: s.Meta.Name}, to)
	} else if len(d.named) == 0 {
		err = lacksPort(s.Meta.Name, declared)
	}

	d.needsDNS = true
	return d, err
}

// podTargets returns the ports of some pods. If all declare ports, one must declare this one, so that a typo is an error.
func (w *world) podTargets(pods []*schema.Pod, to schema.Destination) (out []reach.Target, err error) {
	if len(pods) == 0 {
		return nil, errors.New("it matches no pod; containers are known only from selectors, and from spec.pods of Projects")
	}

	isMeant := func(port schema.ContainerPort) bool { return meansPort(to, port) }
	mayListen := func(p *schema.Pod) bool {
		return len(p.Ports) == 0 || p.NodeName == "" || slices.ContainsFunc(p.Ports, isMeant)
	}
	isPlausible := to.Port.Number != 0 && slices.ContainsFunc(pods, mayListen)

	for _, p := range pods {
		t := reach.Target{Pod: p.Meta.Name}
		for _, port := range lists.Filter(p.Ports, isMeant) {
			t.Protocol, t.Port = port.Protocol, port.Port
			out = append(out, t)
		}

		if !slices.ContainsFunc(p.Ports, isMeant) && isPlausible {
			t.Protocol, t.Port = cmp.Or(to.Protocol, schema.TCP), to.Port.Number
			out = append(out, t)
		}
	}

	if len(out) == 0 {
		return nil, lacksPort(pods[0].Meta.Name, pods[0].Ports)
	}
	return out, nil
}
