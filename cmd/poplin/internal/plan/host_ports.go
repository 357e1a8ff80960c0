package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/schema"
)

// hostPort is a host port of a node.
type hostPort struct{ node, port string }

// compareHostPorts finds host ports that appear, no longer answer, or lead to another pod.
func (c *comparison) compareHostPorts(oldConfig, newConfig *schema.Config) {
	before, after := hostPortOwners(oldConfig, c.before), hostPortOwners(newConfig, c.after)
	order := func(a, b hostPort) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.port, b.port)) }
	text := func(h hostPort) string {
		return h.port + consequence.Either(h.node == c.after.Host.Node, "", " of "+h.node)
	}

	for _, port := range slices.SortedFunc(maps.Keys(before), order) {
		was, now := before[port], after[port]
		i, kept := slices.BinarySearchFunc(newConfig.Pods, was, schema.ComparePods)

		switch {
		case now == nil && kept && listensOn(newConfig.Pods[i], port):
		case now == nil && kept:
			c.Add(outage, "pod %s no longer answers on %s", was.Meta.Name, text(port))
		case now == nil:
			c.Add(outage, "%s of %s no longer answers: pod %s is gone", port.port, port.node, was.Meta.Name)
		case now.Meta.Name != was.Meta.Name:
			c.Add(outage, "%s now leads to pod %s", text(port), now.Meta.Name)
		}
	}

	for _, port := range slices.SortedFunc(maps.Keys(after), order) {
		if before[port] == nil {
			c.Add(other, "pod %s now answers on %s", after[port].Meta.Name, text(port))
		}
	}
}

// listensOn reports whether a pod in the host's network declares a port of a node.
func listensOn(pod *schema.Pod, h hostPort) bool {
	return pod.HostNetwork && pod.NodeName == h.node && slices.ContainsFunc(pod.Ports, func(p schema.ContainerPort) bool {
		return h.port == hostPortText(schema.HostPort{Port: p.Port, Protocol: p.Protocol})
	})
}

func hostPortText(p schema.HostPort) string { return "host port " + p.String() }

// hostPortOwners returns the pods by their host ports: those that this node has published, and those in
// the documents of other nodes' pods.
func hostPortOwners(c *schema.Config, r round.Result) map[hostPort]*schema.Pod {
	out := map[hostPort]*schema.Pod{}
	add := func(pod *schema.Pod, port schema.HostPort) {
		if !port.HasAddress() {
			port = schema.HostPort{Port: port.Port, Protocol: port.Protocol}
		}
		out[hostPort{pod.NodeName, hostPortText(port)}] = pod
	}

	for _, h := range r.HostPorts {
		for _, f := range h.Frontends {
			add(h.Pod, schema.HostPort{Address: f.Address, Port: f.Port, Protocol: f.Protocol})
		}
	}

	for _, pod := range c.Pods {
		if pod.NodeName != r.Host.Node {
			for _, port := range pod.HostPorts {
				add(pod, port)
			}
		}
	}
	return out
}
