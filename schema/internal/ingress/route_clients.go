package ingress

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// nodeClientsRemedy ends the warnings about a node that a proxy refuses although a range contains it.
const nodeClientsRemedy = "write nodeClients: true in the class %s, or false to keep nodes out"

// ClassesWithNodeClients returns the names of the classes that have the field, whatever its value. The spec may be invalid.
func ClassesWithNodeClients(spec *syntax.Node) map[string]bool {
	out := map[string]bool{}
	for _, class := range spec.Get("ingress").List("classes") {
		out[class.String("name")] = class.Get("nodeClients") != nil
	}
	return out
}

// clientCheck compares the ranges of clients with the addresses of nodes and pods.
type clientCheck struct {
	warnings
	nodes              []*schema.Node
	podCIDRs           []netip.Prefix
	decidesNodeClients map[string]bool
}

// CheckClients warns of source ranges and trusted proxies that do not mean what they say for nodes and pods.
// proxies are the pods with the label of a proxy, and decidesNodeClients is the result of ClassesWithNodeClients.
func CheckClients(config *schema.Config, docs []*Document, proxies []*schema.Pod, decidesNodeClients map[string]bool) []Warning {
	c := &clientCheck{nodes: config.Nodes, podCIDRs: config.Cluster.PodCIDRs, decidesNodeClients: decidesNodeClients}
	settings := &config.Cluster.Ingress

	for i := range settings.Classes {
		class := &settings.Classes[i]

		isTrusted := func(a netip.Addr) bool { return rangesContain(class.TrustedProxies, a) }
		if node, address := c.nodeWith(isTrusted); node != "" && !c.decidesNodeClients[class.Name] {
			c.warnOfCluster(syntax.Pointer("/spec/ingress/classes").Item(i).Field("trustedProxies"),
				"%s is not trusted, because it is an address of the node %s; "+nodeClientsRemedy, address, node, class.Name)
		}

		hasHostPorts := slices.ContainsFunc(proxies, func(pod *schema.Pod) bool {
			return settings.ClassOf(pod) == class && len(pod.HostPorts) > 0
		})
		for _, doc := range docs {
			if o := &doc.options; len(o.allow)+len(o.deny) > 0 && o.lacking == "" && doc.classIn(settings) == class.Name {
				c.checkClients(doc, class, hasHostPorts)
			}
		}
	}

	return c.warnings
}

// checkClients checks the ranges of one Ingress. With host ports, the name of a site leads pods to any node.
func (c *clientCheck) checkClients(doc *Document, class *schema.IngressClass, hasHostPorts bool) {
	o := &doc.options
	node, address := c.nodeWith(func(a netip.Addr) bool {
		return !rangesContain(o.deny, a) && (len(o.allow) == 0 || rangesContain(o.allow, a))
	})

	pods := c.podCIDRs
	deniesPods := slices.ContainsFunc(pods, func(p netip.Prefix) bool { return slices.ContainsFunc(o.deny, p.Overlaps) })
	listsPods := slices.ContainsFunc(pods, func(p netip.Prefix) bool {
		return slices.ContainsFunc(o.allow, func(allowed netip.Prefix) bool { return allowed.Bits() <= p.Bits() && allowed.Overlaps(p) })
	})

	switch isUnset := !c.decidesNodeClients[class.Name]; {
	case isUnset && node != "":
		c.warn(doc, annotationsAt, "the source ranges admit %s, but the node %s gets 403, and so do its pods at other nodes; "+
			nodeClientsRemedy, address, node, class.Name)
	case len(c.nodes) == 1:
	case class.NodeClients && deniesPods && node != "":
		c.warn(doc, annotationsAt, "the source ranges deny pods, but those of %s get in at other nodes, where they have the address %s; "+
			"deny the nodes too, or restrict the pods with a NetworkPolicy instead", node, address)
	case !hasHostPorts:
	case isUnset && listsPods && !deniesPods:
		c.warn(doc, annotationsAt, "the source ranges admit pods, but those get 403 at other nodes, where they have their node's address; "+
			"add the nodes to the ranges and "+nodeClientsRemedy, class.Name)
	case class.NodeClients && listsPods && !deniesPods && node == "" && len(c.nodes) > 0:
		c.warn(doc, annotationsAt, "the source ranges admit pods, but those get 403 at other nodes, where they have their node's address; "+
			"add the nodes to the ranges")
	}
}

// nodeWith returns the first Node that has a matching address, and that address. The name is "" if there is none.
func (c *clientCheck) nodeWith(matches func(netip.Addr) bool) (name string, address netip.Addr) {
	for _, node := range c.nodes {
		if i := slices.IndexFunc(node.Addresses, matches); i >= 0 {
			return node.Name.Name, node.Addresses[i]
		}
		if public := node.Advertise.Addr(); public.IsValid() && matches(public) {
			return node.Name.Name, public
		}
	}
	return "", netip.Addr{}
}

func rangesContain(ranges []netip.Prefix, address netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(address) })
}
