package parser

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// eachHostPort calls visit for the ports of containers that have a hostPort.
func eachHostPort(containers []*syntax.Node, visit func(at syntax.Pointer, port schema.HostPort)) {
	for i, container := range containers {
		for j, p := range container.List("ports") {
			port := schema.HostPort{
				Port: uint16(p.Int("hostPort", 0)), ContainerPort: uint16(p.Int("containerPort", 0)),
				Protocol: protocolOf(p.String("protocol")),
			}
			port.Address, _ = netip.ParseAddr(p.String("hostIP")) // the schema has checked it

			if port.Port != 0 {
				visit(syntax.Pointer("/spec/containers").Item(i).Field("ports").Item(j), port)
			}
		}
	}
}

// hostPorts reads hostPort and hostIP. As in Kubernetes, they have no effect with hostNetwork.
func (c *conversion) hostPorts(containers []*syntax.Node, out *schema.Pod) {
	eachHostPort(containers, func(at syntax.Pointer, port schema.HostPort) {
		switch {
		case !out.HostNetwork:
			out.HostPorts = append(out.HostPorts, port)
		case port.Port != port.ContainerPort:
			c.Refuse(at.Field("hostPort"), "with hostNetwork, hostPort must equal containerPort (%d)", port.ContainerPort)
		}
	})
}

func (doc *document) hasHostPorts() bool { return len(doc.pod.HostPorts) > 0 }

// nodePort is a port number of one node, on any of its addresses.
type nodePort struct {
	node     string
	protocol schema.Protocol
	port     uint16
}

// portUser is a pod that has a port of its node.
type portUser struct {
	doc  *document
	port schema.HostPort
}

// hostPortRules refuses host ports that the daemon or another pod of the node uses. frontendRules
// finds those that a service has.
func (c *podChecker) hostPortRules(config *schema.Config) {
	users := c.hostNetworkPorts()
	for _, doc := range c.specialPods {
		for i, port := range doc.pod.HostPorts {
			key := nodePort{doc.pod.NodeName, port.Protocol, port.Port}
			if err := port.Check(config, doc.pod.NodeName); err != nil {
				c.refuse(doc, c.hostPortField(doc, i), "%v", err)
				continue
			}

			if k := slices.IndexFunc(users[key], func(u portUser) bool { return u.port.Overlaps(port) }); k >= 0 {
				other := users[key][k].doc
				c.refuse(doc, c.hostPortField(doc, i), "host port %s on %s is already used by %s at %s",
					port, key.node, other.object(), other.meta.Place)
				continue
			}
			users[key] = append(users[key], portUser{doc, port})
		}
	}
}

// hostPortField points to the hostPort with an index in the pod's list.
func (c *podChecker) hostPortField(doc *document, index int) syntax.Pointer {
	var fields []syntax.Pointer
	eachHostPort(c.read(doc).Get("spec").List("containers"), func(at syntax.Pointer, _ schema.HostPort) { fields = append(fields, at) })
	return fields[index].Field("hostPort")
}

// hostNetworkPorts returns the ports of pods with hostNetwork. It warns of two that use one port of a node.
func (c *podChecker) hostNetworkPorts() map[nodePort][]portUser {
	users := map[nodePort][]portUser{}
	for _, doc := range c.specialPods {
		if !doc.pod.HostNetwork {
			continue
		}

		for _, p := range doc.pod.Ports {
			key := nodePort{doc.pod.NodeName, p.Protocol, p.Port}
			if users[key] == nil {
				users[key] = []portUser{{doc, schema.HostPort{Port: p.Port, Protocol: p.Protocol}}}
			} else if other := users[key][0].doc; other != doc {
				c.warn(doc, "/spec/hostNetwork", "host port %d/%s on %s is already used by %s at %s",
					p.Port, p.Protocol, key.node, other.object(), other.meta.Place)
			}
		}
	}
	return users
}
