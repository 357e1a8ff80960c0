package services

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// HostPorts are the frontends of the host ports of one pod. Each is like a node port or, with an
// address, like an external IP. Its only endpoint is the pod, ready or not.
type HostPorts struct {
	Pod       *schema.Pod
	Frontends []Frontend
}

// Equal reports whether h and o are equal.
func (h HostPorts) Equal(o HostPorts) bool {
	return h.Pod == o.Pod && slices.EqualFunc(h.Frontends, o.Frontends, Frontend.Equal)
}

// portKey is a port of one address or, without an address, of all addresses of a node.
type portKey struct {
	address  netip.Addr
	protocol schema.Protocol
	port     uint16
}

// servicePorts has the services by their node ports, and by the ports of their external addresses.
type servicePorts map[portKey][]*schema.Service

func portKeys(s *schema.Service) []portKey {
	var out []portKey
	if s.HealthCheckNodePort != 0 {
		out = append(out, portKey{protocol: schema.TCP, port: s.HealthCheckNodePort})
	}

	for _, p := range s.Ports {
		if p.NodePort != 0 {
			out = append(out, portKey{protocol: p.Protocol, port: p.NodePort})
		}
		for _, a := range slices.Concat(s.LoadBalancerIPs, s.ExternalIPs) {
			out = append(out, portKey{a, p.Protocol, p.Port})
		}
	}
	return out
}

func (x servicePorts) add(s *schema.Service) {
	for _, key := range portKeys(s) {
		x[key] = append(x[key], s)
	}
}

func (x servicePorts) remove(s *schema.Service) {
	for _, key := range portKeys(s) {
		removeValue(x, key, s)
	}
}

// podPort is a port of a node that a pod has.
type podPort struct {
	pod  *schema.Pod
	port schema.HostPort
}

// portTable has the ports of one node that are in use.
type portTable struct {
	config   *schema.Config
	node     string
	services servicePorts
	pods     map[portKey][]podPort // the keys have no address
}

// newPortTable returns a table with the ports of services and of pods with hostNetwork.
func newPortTable(c *schema.Config, node string, services servicePorts) portTable {
	t := portTable{config: c, node: node, services: services, pods: map[portKey][]podPort{}}
	for _, pod := range c.PodsOn(node) {
		if !pod.HostNetwork {
			continue
		}
		for _, p := range pod.Ports {
			t.add(pod, schema.HostPort{Port: p.Port, Protocol: p.Protocol})
		}
	}
	return t
}

func (t portTable) add(pod *schema.Pod, p schema.HostPort) {
	key := portKey{protocol: p.Protocol, port: p.Port}
	t.pods[key] = append(t.pods[key], podPort{pod, p})
}

// claim gives a port to a pod, or returns why the pod cannot have it.
func (t portTable) claim(pod *schema.Pod, p schema.HostPort) error {
	if err := p.Check(t.config, t.node); err != nil {
		return err
	}

	key := portKey{protocol: p.Protocol, port: p.Port}
	if users := t.services[key]; len(users) > 0 {
		return fmt.Errorf("host port %s is a node port of service %s", p, users[0].Meta.Name)
	}
	if users := t.services[portKey{p.Address, p.Protocol, p.Port}]; len(users) > 0 {
		return fmt.Errorf("host port %s is used by service %s", p, users[0].Meta.Name)
	}

	for _, user := range t.pods[key] {
		switch {
		case !user.port.Overlaps(p):
		case user.pod == pod:
			return fmt.Errorf("host port %s is listed twice", p)
		default:
			return fmt.Errorf("host port %s is used by pod %s (%s)", p, user.pod.Meta.Name, user.pod.Place)
		}
	}

	t.add(pod, p)
	return nil
}

// CheckHostPorts returns an error if a pod of a node cannot have all of the ports. It ignores the
// ports that the pod has in c.
func CheckHostPorts(c *schema.Config, node string, pod schema.Name, ports []schema.HostPort) error {
	if len(ports) == 0 {
		return nil
	}

	services := servicePorts{}
	for _, s := range c.Services {
		services.add(s)
	}

	table := newPortTable(c, node, services)
	for _, other := range c.PodsOn(node) {
		for _, p := range other.HostPorts {
			if other.Meta.Name != pod {
				table.add(other, p)
			}
		}
	}

	claimant := &schema.Pod{Meta: schema.Meta{Name: pod}}
	for _, p := range ports {
		if err := table.claim(claimant, p); err != nil {
			return err
		}
	}
	return nil
}

// HostPorts returns the host ports of a node's pods, and a problem for each pod that does not get all
// of its ports. Services come first, then pods with a document, then containers by name. own are the
// addresses of the host. The cost does not depend on the number of services.
func (r *Resolver) HostPorts(node string, own []netip.Addr, podAddresses map[schema.Name][]netip.Addr) ([]HostPorts, []record.Problem) {
	var documents, containers []*schema.Pod
	for _, pod := range r.config.PodsOn(node) {
		switch {
		case len(pod.HostPorts) == 0:
		case pod.Engine == "":
			documents = append(documents, pod)
		default:
			containers = append(containers, pod)
		}
	}

	var out []HostPorts
	var problems []record.Problem
	table := newPortTable(r.config, node, r.ports)
	for _, pod := range slices.Concat(documents, containers) {
		ports := HostPorts{Pod: pod}
		var refused []error
		for _, p := range pod.HostPorts {
			// A frontend on another host's address would take the packets that this host sends or forwards to it.
			if err := table.claim(pod, p); err != nil {
				refused = append(refused, err)
			} else if p.HasAddress() && !slices.Contains(own, p.Address) {
				refused = append(refused, fmt.Errorf("host port %s: no link of this host has the address", p))
			} else {
				ports.Frontends = append(ports.Frontends, hostPortFrontends(p, podAddresses[pod.Meta.Name])...)
			}
		}

		if len(ports.Frontends) > 0 {
			out = append(out, ports)
		}
		if len(refused) > 0 {
			problems = append(problems, hostPortProblem(pod, refused))
		}
	}
	return out, problems
}

// hostPortFrontends returns a frontend for each family that both the port and the pod have.
func hostPortFrontends(p schema.HostPort, podAddresses []netip.Addr) []Frontend {
	var out []Frontend
	for _, a := range podAddresses {
		family := schema.FamilyOf(a)
		if p.Address.IsValid() && schema.FamilyOf(p.Address) != family {
			continue
		}

		f := Frontend{
			Kind: NodePort, Family: family, Address: family.Wildcard(), Protocol: p.Protocol, Port: p.Port,
			Endpoints: []Endpoint{{Target: netip.AddrPortFrom(a, p.ContainerPort), Weight: 1}},
		}
		if p.HasAddress() {
			f.Kind, f.Address = ExternalIP, p.Address
		}
		out = append(out, f)
	}
	return out
}

func hostPortProblem(pod *schema.Pod, refused []error) record.Problem {
	p := record.Problem{
		Code: "host-port-refused", Subject: "pod " + pod.Meta.Name.String(),
		What:   fmt.Sprintf("pod %s does not get a port of the host: %v", pod.Meta.Name, refused[0]),
		Remedy: "change hostPort or hostIP in " + pod.Place.String(),
	}

	if len(refused) > 1 {
		p.What += " (and " + schema.Plural(len(refused)-1, "more port") + ")"
	}
	if pod.Engine != "" {
		p.Remedy = fmt.Sprintf("publish another port or address for %s, or change what uses this one", pod.Place)
	}
	return p
}
