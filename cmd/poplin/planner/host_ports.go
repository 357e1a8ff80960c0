package planner

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// CheckHostPorts returns an error for users if a pod of a node cannot have all of the ports: an
// address is not allowed, or Poplin, a Service or another pod uses a port. c may include runtime pods.
// The ports that the pod has in c do not count.
func CheckHostPorts(c *schema.Config, node string, pod schema.Name, ports []schema.HostPort) error {
	return services.CheckHostPorts(c, node, pod, ports)
}

// compareHostPorts finds host ports of this node that no longer answer, or lead to another pod.
func (c *comparison) compareHostPorts(next *schema.Config) {
	before, after := hostPortOwners(c.before), hostPortOwners(c.after)
	for _, port := range slices.Sorted(maps.Keys(before)) {
		was, now := before[port], after[port]
		_, kept := slices.BinarySearchFunc(next.Pods, was, comparePods)

		switch {
		case now == nil && kept:
			c.add(outage, "pod %s no longer answers on %s", was.Meta.Name, port)
		case now == nil:
			c.add(outage, "%s of %s no longer answers: pod %s is gone", port, c.before.Host.Node, was.Meta.Name)
		case now.Meta.Name != was.Meta.Name:
			c.add(outage, "%s now leads to pod %s", port, now.Meta.Name)
		}
	}
}

// hostPortOwners returns the pods of this node by their host ports.
func hostPortOwners(r Result) map[string]*schema.Pod {
	out := map[string]*schema.Pod{}
	for _, h := range r.HostPorts {
		for _, f := range h.Frontends {
			port := schema.HostPort{Port: f.Port, Protocol: f.Protocol}
			if f.Kind != services.NodePort {
				port.Address = f.Address
			}
			out["host port "+port.String()] = h.Pod
		}
	}
	return out
}
