package parser

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// podChecker knows the Pods, including those that a nodeSelector creates. It checks that each can have its node, its addresses and
// its host ports.
type podChecker struct {
	*reporter
	cluster *schema.Cluster

	pods        []*document // sorted by name
	specialPods []*document // with an address, a Subnet, host ports or the node's network
	podsByLabel labelIndex[*schema.Pod]

	selecting []*document        // documents with a nodeSelector
	selected  map[*document]bool // the pods that selectNodes created for them
}

// apply follows a change of the documents, after which the tree has some nodes. It adds the pods of nodeSelectors to d.
func (c *podChecker) apply(d *changes, nodes roster) {
	c.selectNodes(d, nodes)

	c.pods = d.pods.applyInPlace(c.pods, compareDocuments)
	c.specialPods = d.pods.filter((*document).special).apply(c.specialPods, compareDocuments)
	applyByKey(c.podsByLabel, convert(d.pods, podOf), labelsOf, schema.ComparePods)
}

// podOf returns the pod of a document. One with a nodeSelector has none itself: see
// selectNodes.
func podOf(doc *document) []*schema.Pod {
	if doc.pod.NodeName == "" {
		return nil
	}
	return []*schema.Pod{doc.pod}
}

// rosterRules warns of nodeSelectors that match no Node. If there are Node documents, it checks that the nodes of pods exist.
func (c *podChecker) rosterRules(nodes roster, podsByNode map[string][]*schema.Pod) {
	for _, doc := range c.selecting {
		if len(doc.podsByNode) == 0 {
			c.warn(doc, "/spec/nodeSelector", "nodeSelector %s matches no Node", schema.SelectorText(doc.nodeSelector))
		}
	}
	if len(nodes) == 0 || len(podsByNode) == 0 {
		return
	}

	byName := nodes.byName()
	for name, pods := range podsByNode {
		node := byName[name]
		if node != nil && !node.External {
			continue
		}

		hint := ""
		if node == nil {
			hint = nodes.missingHint(name)
		}
		for _, pod := range pods {
			doc := find(c.pods, pod.Name)
			switch {
			case node == nil:
				c.refuse(doc, "/spec/nodeName", "Node %s does not exist%s", name, hint)
			case !pod.HostNetwork:
				c.warn(doc, doc.nodeField(), "node %s is external: it has no daemon that could set up the pod", name)
			}
		}
	}
}

// staticAddressRules refuses two pods with one address.
func (c *podChecker) staticAddressRules() {
	seen := map[netip.Addr]*document{}
	for _, doc := range c.specialPods {
		for _, a := range doc.pod.StaticIPs {
			if other := seen[a]; other != nil {
				c.refuse(doc, ipAnnotation, "%s is already used by %s at %s", a, other.object(), other.meta.Place)
				continue
			}
			seen[a] = doc
		}
	}
}

// subnetChoiceRules checks the annotations poplin/subnet and poplin/ip.
func (c *podChecker) subnetChoiceRules(subnets []*document) {
	byName, byNode := map[string]*document{}, map[string][]*document{}
	for _, doc := range subnets {
		byName[doc.meta.Name.Name] = doc
		byNode[doc.subnet.Node] = append(byNode[doc.subnet.Node], doc)
	}
	firstPod := map[*document]*document{} // by the free subnet that the pod names
	for _, doc := range c.specialPods {
		if doc.pod.Subnet == "" && len(doc.pod.StaticIPs) == 0 {
			continue
		}
		candidates := byNode[doc.pod.NodeName]
		if name := doc.pod.Subnet; name != "" {
			subnet := byName[name]
			if subnet == nil {
				c.refuse(doc, subnetAnnotation, "Subnet %s does not exist%s", name, DidYouMean(name, slices.Collect(maps.Keys(byName))))
				continue
			}
			if firstPod[subnet] == nil {
				firstPod[subnet] = doc
			}
			if !c.checkSubnetChoice(doc, subnet.subnet, firstPod[subnet]) {
				continue
			}
			candidates = nil
			if subnet.subnet.Node != "" {
				candidates = []*document{subnet}
			}
		}
		for _, a := range doc.pod.StaticIPs {
			c.checkStaticAddress(doc, a, candidates)
		}
	}
}

// checkSubnetChoice checks that the subnet that a pod names can be on its node.
// A free subnet can be on one node only: that of the first pod that names it.
func (c *podChecker) checkSubnetChoice(doc *document, s *schema.Subnet, first *document) bool {
	node := doc.pod.NodeName
	switch {
	case s.Node != "" && s.Node != node:
		c.refuse(doc, subnetAnnotation, "Subnet %s is pinned to %s, but the pod is on %s", s.Name.Name, s.Node, node)
	case s.Node == "" && first.pod.NodeName != node:
		c.refuse(doc, subnetAnnotation, "Subnet %s can only be on one node, but this pod is on %s and %s is on %s",
			s.Name.Name, node, first.object(), first.pod.NodeName)
	default:
		return true
	}
	return false
}

func (c *podChecker) checkStaticAddress(doc *document, a netip.Addr, candidates []*document) {
	if len(candidates) == 0 {
		c.refuse(doc, ipAnnotation, "poplin/ip requires a Subnet that is pinned to %s", doc.pod.NodeName)
		return
	}
	var ranges []string
	for _, s := range candidates {
		for i, p := range s.subnet.CIDRs {
			if !p.Contains(a) {
				continue
			}
			switch {
			case !usable(p, a):
				c.refuse(doc, ipAnnotation, "%s is the network or broadcast address of %s", a, p)
			case a == s.subnet.Gateways[i]:
				c.refuse(doc, ipAnnotation, "%s is the gateway of %s", a, s.object())
			case anyContains(s.subnet.Reserved, a):
				c.refuse(doc, ipAnnotation, "%s is reserved in %s", a, s.object())
			}
			return
		}
		ranges = append(ranges, joinPrefixes(s.subnet.CIDRs))
	}
	c.refuse(doc, ipAnnotation, "%s is not inside a Subnet of %s (%s)", a, doc.pod.NodeName, strings.Join(ranges, ", "))
}

// capacityRules refuses more pods than the subnets have addresses for.
func (c *podChecker) capacityRules(subnets []*document, podsByNode map[string][]*schema.Pod) {
	left := c.capacityLeft(subnets)
	limits := map[string]uint64{} // by node with pinned subnets
	free, largest := false, uint64(0)
	for _, doc := range subnets {
		n := left[doc.meta.Name.Name]
		if doc.subnet.Node == "" {
			free, largest = true, max(largest, n)
			continue
		}
		limits[doc.subnet.Node] = min(limits[doc.subnet.Node]+min(n, 1<<61), 1<<62)
	}
	claimed := claimedCapacity(c.cluster)
	if free {
		claimed = largest
	}
	for node, pods := range podsByNode {
		limit, pinned := limits[node]
		if !pinned {
			limit = claimed
		}
		if uint64(len(pods)) <= limit {
			continue
		}
		pods = slices.DeleteFunc(slices.Clone(pods), func(p *schema.Pod) bool { return p.HostNetwork || p.Subnet != "" })
		if uint64(len(pods)) > limit {
			doc := find(c.pods, pods[limit].Name)
			c.refuse(doc, doc.nodeField(), "too many pods on %s: its subnets have addresses for %d", node, limit)
		}
	}
}

// capacityLeft returns how many pods each subnet can hold besides those that
// name it.
func (c *podChecker) capacityLeft(subnets []*document) map[string]uint64 {
	left := make(map[string]uint64, len(subnets))
	for _, doc := range subnets {
		left[doc.meta.Name.Name] = capacity(doc.subnet)
	}
	for _, doc := range c.specialPods {
		name := doc.pod.Subnet
		switch {
		case name == "":
		case left[name] == 0:
			c.refuse(doc, subnetAnnotation, "too many pods in Subnet %s", name)
		default:
			left[name]--
		}
	}
	return left
}

// claimedCapacity returns how many pods a subnet holds that a node claims.
func claimedCapacity(cluster *schema.Cluster) uint64 {
	least := ^uint64(0)
	for _, p := range cluster.PodCIDRs {
		if length := subnetLength(cluster, schema.FamilyOf(p.Addr())); p.Bits() <= length {
			least = min(least, capacityOf(netip.PrefixFrom(p.Addr(), length)))
		}
	}
	return least
}
