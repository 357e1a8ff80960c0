package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// destination is what a name stands for.
type destination struct {
	title     string // such as "service shop/web"
	addresses []netip.Addr
	// ports returns those that are declared at one of the addresses.
	ports func(netip.Addr) []schema.ContainerPort
	// isHost says that it gets a ping if the query has no port.
	isHost bool
	// node is set if the addresses are those of a node.
	node  string
	notes []string
}

// addNamed adds the addresses that the query's name stands for.
func (p Tracer) addNamed(q *question) error {
	name := p.Query.ToName
	d, err := p.findDestination(name.Name)
	if err != nil {
		return err
	}
	if len(d.addresses) == 0 {
		return unknownTarget("%s has no address yet", d.title)
	}

	q.notes = slices.Concat(q.notes, []string{fmt.Sprintf("%s is %s", name.Name, d.title)}, d.notes)
	err = p.addAddresses(q, d, name)
	if len(q.targets) > 1 {
		q.title = name.String()
		q.notes = append(q.notes, fmt.Sprintf("the client chooses one of its %d endpoints", len(q.targets)))
	}
	return err
}

// addAddresses adds the addresses of a destination. Like a client, the sender takes the first family that it has.
func (p Tracer) addAddresses(q *question, d destination, name api.PacketName) error {
	first := d.addresses[max(slices.IndexFunc(d.addresses, p.canSendTo), 0)]
	for _, a := range d.addresses {
		if a.Is4() != first.Is4() {
			continue
		}

		target, err := d.target(a, name)
		if err != nil {
			return err
		}
		q.add(target, d.node)
	}
	return nil
}

func (p Tracer) canSendTo(a netip.Addr) bool {
	p.Query.To.Address = netip.AddrPortFrom(a, 0)
	_, _, err := p.sender()
	return err == nil
}

func unknownTarget(format string, args ...any) error {
	return &api.UnknownError{Message: "--to: " + fmt.Sprintf(format, args...)}
}

// findDestination looks a name up. One without a namespace is in that of the sender, or else in default.
func (p Tracer) findDestination(text string) (destination, error) {
	kind, parts := "", strings.Split(text, "/")
	if len(parts) == 3 {
		if kind, parts = parts[0], parts[1:]; kind != "service" && kind != "pod" {
			return destination{}, unknownTarget("%q must start with service/ or pod/, or be NAMESPACE/NAME", text)
		}
	}

	home := p.home()
	name := parts[len(parts)-1]
	namespaces := []string{home, "default"}
	if len(parts) == 2 {
		namespaces = parts[:1]
	}
	for _, namespace := range namespaces {
		if d, found, err := p.findObject(kind, schema.Name{Namespace: namespace, Name: name}); found {
			return d, err
		}
	}

	if len(parts) == 1 {
		if addresses, found := p.nodeAddresses(name); found {
			return destination{title: "node " + name, node: name, addresses: addresses, ports: p.podPorts, isHost: true}, nil
		}
		if d, found, err := p.findDNSName(name, home); found {
			return d, err
		}
	}
	return destination{}, p.unknownName(text, name)
}

// home returns the namespace of the sender, or else default.
func (p Tracer) home() string {
	from := p.Query.From
	if a, err := netip.ParseAddr(from); err == nil {
		from = p.addressOwner(a.Unmap()).Pod
	}

	if sender, err := schema.ParseName(from); err == nil {
		return sender.Namespace
	}
	return "default"
}

// findObject returns the Service with a name, or else the pod. kind is "service", "pod" or "".
func (p Tracer) findObject(kind string, name schema.Name) (d destination, found bool, err error) {
	pods := p.allPods()
	i := slices.IndexFunc(pods, func(pod nodePod) bool { return pod.Namespace == name.Namespace && pod.Name == name.Name })
	documented := p.documentOf(name)

	if s := p.findService(name); s != nil && kind != "pod" {
		d, err = serviceDestination(s)
		if i >= 0 && kind == "" {
			d.notes = append(d.notes, fmt.Sprintf("a pod has the same name; for that, write pod/%s", name))
		}
		return d, true, err
	}
	if kind == "service" || i < 0 && documented == nil {
		return destination{}, false, nil
	}

	d = destination{title: "pod " + name.String(), isHost: true}
	d.ports = func(netip.Addr) []schema.ContainerPort { return portsOf(documented) }
	if i >= 0 {
		d.addresses = pods[i].Addresses
	}
	if documented != nil && documented.HostNetwork {
		d.addresses, _ = p.nodeAddresses(documented.NodeName)
		d.node = documented.NodeName
	}
	return d, true, nil
}

func (p Tracer) findService(name schema.Name) *services.Service {
	return lists.First(p.Result.Services, func(s *services.Service) bool { return s.Document.Meta.Name == name })
}

// documentOf returns the pod with a name, which may be a container, or nil.
func (p Tracer) documentOf(name schema.Name) *schema.Pod {
	return lists.First(p.Inputs.Revision.Config.Pods, func(pod *schema.Pod) bool { return pod.Meta.Name == name })
}

func portsOf(pod *schema.Pod) []schema.ContainerPort {
	if pod == nil {
		return nil
	}
	return pod.Ports
}

// podPorts returns the ports of the pod with an address.
func (p Tracer) podPorts(a netip.Addr) []schema.ContainerPort {
	name, _ := schema.ParseName(p.addressOwner(a).Pod) // no pod has the zero name
	return portsOf(p.documentOf(name))
}

func (p Tracer) nodeAddresses(name string) (_ []netip.Addr, found bool) {
	if peer := p.Result.View.Peer(name); peer != nil {
		return peer.HostAddresses(), true
	}
	if name == p.Inputs.Node {
		return p.Result.Host.Underlay.Addresses, true
	}
	return nil, false
}

func serviceDestination(s *services.Service) (destination, error) {
	doc := s.Document
	d := destination{title: "service " + doc.Meta.Name.String(), addresses: doc.ClusterIPs}

	switch {
	case doc.Type == schema.ExternalName:
		return d, unknownTarget("%s is an alias of %s; use an address of that host", d.title, doc.ExternalName)
	case doc.Headless && len(s.Headless) == 0:
		return d, unknownTarget("headless %s has no ready endpoint; `poplin explain service %s` says why", d.title, doc.Meta.Name.String())
	case doc.Headless:
		d.title, d.addresses = "headless "+d.title, nil
		for _, e := range s.Headless {
			d.addresses = append(d.addresses, e.Address)
		}
		d.addresses = slices.Compact(d.addresses)
	}

	d.ports = func(a netip.Addr) (ports []schema.ContainerPort) {
		for _, e := range s.Headless { // nothing translates the ports of a headless service
			for _, port := range e.Ports {
				if e.Address == a {
					ports = append(ports, schema.ContainerPort{Name: port.Name, Port: port.Port, Protocol: port.Protocol})
				}
			}
		}
		for _, port := range doc.Ports {
			if !doc.Headless {
				ports = append(ports, schema.ContainerPort{Name: port.Name, Port: port.Port, Protocol: port.Protocol})
			}
		}
		return ports
	}
	return d, nil
}

// findDNSName looks up a name of the cluster's zone, as a pod of a namespace would.
func (p Tracer) findDNSName(text, namespace string) (d destination, found bool, err error) {
	domain := "." + strings.ToLower(strings.TrimSuffix(p.Inputs.Revision.Config.Cluster.DNS.Domain, "."))
	name := strings.TrimSuffix(strings.ToLower(strings.TrimSuffix(text, ".")), domain)

	// Services are found in the documents, because a headless one without endpoints has no name in the zone.
	labels := strings.Split(strings.TrimSuffix(name, ".svc"), ".")
	var service *services.Service
	if n := len(labels); n >= 2 {
		service = p.findService(schema.Name{Namespace: labels[n-1], Name: labels[n-2]})
		if n == 2 && service != nil {
			d, err = serviceDestination(service)
			return d, true, err
		}
		if n == 2 {
			service = p.findService(schema.Name{Namespace: namespace, Name: labels[1]})
		}
	}

	if p.Zone == nil {
		return destination{}, false, nil
	}
	full := p.Zone.Search(name, namespace)
	addresses := p.Zone.Addresses(full)
	if len(addresses) == 0 {
		return destination{}, false, nil
	}

	d = destination{ports: p.podPorts, isHost: true}
	if service != nil { // an endpoint has the ports of its headless service
		d, err = serviceDestination(service)
	}

	d.title, d.addresses = strings.TrimSuffix(full, "."), addresses
	if pod := p.addressOwner(addresses[0]).Pod; pod != "" {
		d.title = "pod " + pod
	}
	return d, true, err
}

// unknownName returns the error for a text that names nothing, with the Services and pods that it may mean.
func (p Tracer) unknownName(text, name string) error {
	var similar []string
	for _, s := range p.Result.Services {
		if s.Document.Meta.Name.Name == name {
			similar = append(similar, s.Document.Meta.Name.String())
		}
	}
	for _, pod := range p.allPods() {
		if pod.Name == name || pod.Name == name+"-"+pod.node { // the name of a container ends with its node
			similar = append(similar, pod.Namespace+"/"+pod.Name)
		}
	}

	slices.Sort(similar)
	switch similar = slices.Compact(similar); len(similar) {
	case 0:
		return unknownTarget("there is no Service, pod or node %q; for a host outside of the cluster, use its address", text)
	case 1:
		return unknownTarget("there is no Service, pod or node %q; did you mean %s?", text, similar[0])
	}
	return unknownTarget("%q is ambiguous; use one of %s", text, record.JoinNames(similar))
}

// target returns the port that a query means at one of the addresses.
func (d destination) target(address netip.Addr, q api.PacketName) (api.PacketTarget, error) {
	if q.Port == "" && q.Protocol == "" && d.isHost {
		return api.PacketTarget{Address: netip.AddrPortFrom(address, 0), Protocol: "icmp"}, nil
	}

	number, err := strconv.ParseUint(q.Port, 10, 16)
	isNumber := err == nil

	var matching []api.PacketTarget
	var all []string
	for _, port := range d.ports(address) {
		t := api.PacketTarget{Address: netip.AddrPortFrom(address, port.Port), Protocol: port.Protocol.NFT()}
		all = append(all, strings.TrimSuffix(fmt.Sprintf("%d/%s (%s)", port.Port, t.Protocol, port.Name), " ()"))

		isPort := q.Port == "" || q.Port == port.Name || isNumber && uint16(number) == port.Port
		if isPort && cmp.Or(q.Protocol, t.Protocol) == t.Protocol && !slices.Contains(matching, t) {
			matching = append(matching, t)
		}
	}

	switch {
	case len(matching) == 1:
		return matching[0], nil
	case isNumber: // the trace says what happens to a port that is not declared
		return api.PacketTarget{Address: netip.AddrPortFrom(address, uint16(number)), Protocol: cmp.Or(q.Protocol, "tcp")}, nil
	case len(all) == 0:
		return api.PacketTarget{}, unknownTarget("%s declares no ports; write %s:NUMBER", d.title, q.Name)
	case len(matching) == 0:
		return api.PacketTarget{}, unknownTarget("%s has no such port; it has %s", d.title, record.JoinNames(all))
	}
	return api.PacketTarget{}, unknownTarget("%s has several ports; write %s:PORT with one of %s", d.title, q.Name, record.JoinNames(all))
}
