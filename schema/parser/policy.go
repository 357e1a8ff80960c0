package parser

import (
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// namespace converts a Namespace. Like an API server, it overwrites the label with the name.
func (c *conversion) namespace() *schema.Namespace {
	out := &schema.Namespace{Meta: c.meta}
	name := c.meta.Name.Name

	if value, ok := out.Labels[schema.NamespaceNameLabel]; ok && value != name {
		c.warn(pointer("/metadata/labels").field(schema.NamespaceNameLabel), "this label always has the name of the namespace, %q", name)
	}

	if out.Labels == nil {
		out.Labels = map[string]string{}
	}
	out.Labels[schema.NamespaceNameLabel] = name

	return out
}

// policy converts a NetworkPolicy, with the defaults of Kubernetes.
func (c *conversion) policy(spec *node) *schema.NetworkPolicy {
	out := &schema.NetworkPolicy{Meta: c.meta, Pods: c.labelSelector(spec.get("podSelector"), "/spec/podSelector")}

	for i, rule := range spec.list("ingress") {
		at := pointer("/spec/ingress").item(i)
		out.Ingress.Rules = append(out.Ingress.Rules, c.policyRule(rule, at, c.policyPeers(rule.list("from"), at.field("from"))))
	}
	for i, rule := range spec.list("egress") {
		at := pointer("/spec/egress").item(i)
		out.Egress.Rules = append(out.Egress.Rules, c.policyRule(rule, at, c.policyPeers(rule.list("to"), at.field("to"))))
	}

	types := spec.texts("policyTypes")
	out.Ingress.Isolates = len(types) == 0 || slices.Contains(types, "Ingress")
	out.Egress.Isolates = len(types) == 0 && len(out.Egress.Rules) > 0 || slices.Contains(types, "Egress")

	if !out.Ingress.Isolates && len(out.Ingress.Rules) > 0 {
		c.warn("/spec/ingress", "the ingress rules have no effect, because policyTypes does not have Ingress")
		out.Ingress.Rules = nil
	}
	if !out.Egress.Isolates && len(out.Egress.Rules) > 0 {
		c.warn("/spec/egress", "the egress rules have no effect, because policyTypes does not have Egress")
		out.Egress.Rules = nil
	}

	if len(types) == 0 && !out.Egress.Isolates && spec.get("egress") != nil {
		c.warn("/spec/egress", "an empty list does not restrict egress; to deny it, write policyTypes: [Ingress, Egress]")
	}

	return out
}

func (c *conversion) policyRule(rule *node, at pointer, peers []schema.PolicyPeer) schema.PolicyRule {
	out := schema.PolicyRule{Place: c.place(rule), Peers: peers}
	for i, port := range rule.list("ports") {
		out.Ports = append(out.Ports, c.policyPort(port, at.field("ports").item(i)))
	}

	return out
}

func (c *conversion) policyPeers(list []*node, at pointer) []schema.PolicyPeer {
	var out []schema.PolicyPeer
	for i, n := range list {
		out = append(out, c.policyPeer(n, at.item(i)))
	}

	return out
}

func (c *conversion) policyPeer(n *node, at pointer) schema.PolicyPeer {
	var out schema.PolicyPeer
	if pods := n.get("podSelector"); pods != nil {
		out.Pods = new(c.labelSelector(pods, at.field("podSelector")))
	}
	if namespaces := n.get("namespaceSelector"); namespaces != nil {
		out.Namespaces = new(c.labelSelector(namespaces, at.field("namespaceSelector")))
	}
	if block := n.get("ipBlock"); block != nil {
		out.Block = c.ipBlock(block, at.field("ipBlock"))
	}

	if out.Pods != nil && out.Namespaces == nil && n.key("namespaceSelector") != nil {
		c.warn(at.field("namespaceSelector"), "namespaceSelector has no value, so only pods of the policy's namespace match; "+
			"for all namespaces, write namespaceSelector: {}")
	}
	if out.Namespaces != nil && out.Pods == nil && n.key("podSelector") != nil {
		c.warn(at.field("podSelector"), "podSelector has no value, so all pods of the selected namespaces match; "+
			"if that is intended, write podSelector: {}")
	}

	switch selects := out.Pods != nil || out.Namespaces != nil; {
	case selects && out.Block != nil:
		c.refuse(at.field("ipBlock"), "ipBlock cannot be combined with a selector; make it an entry of its own")
	case !selects && out.Block == nil:
		c.refuse(at, "a peer needs podSelector, namespaceSelector or ipBlock; podSelector: {} selects all pods of the namespace")
	}

	return out
}

func (c *conversion) ipBlock(n *node, at pointer) *schema.IPBlock {
	out := &schema.IPBlock{CIDR: c.maskedPrefix(n.string("cidr"), at.field("cidr"))}

	for i, text := range n.texts("except") {
		at := at.field("except").item(i)
		except := c.maskedPrefix(text, at)
		if !out.CIDR.Contains(except.Addr()) || except.Bits() <= out.CIDR.Bits() {
			c.refuse(at, "%s must be a smaller range inside %s", text, out.CIDR)
		}
		out.Except = append(out.Except, except)
	}

	return out
}

// serviceBlockRule warns of egress to cluster IPs. Policies apply after the translation to an endpoint,
// and only the DNS address is not translated.
func (c *checker) serviceBlockRule() {
	cluster := c.config.Cluster
	hasClusterIPs := func(p netip.Prefix) bool {
		isDNS := p.IsSingleIP() && slices.Contains(cluster.DNS.Addresses, p.Addr())
		contains := func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) }
		return !isDNS && slices.ContainsFunc(cluster.ServiceCIDRs, contains)
	}

	for _, doc := range c.policies {
		for i, rule := range doc.policy.Egress.Rules {
			for j, peer := range rule.Peers {
				if peer.Block != nil && hasClusterIPs(peer.Block.CIDR) {
					c.warn(doc, pointer("/spec/egress").item(i).field("to").item(j).field("ipBlock", "cidr"),
						"%s is in serviceCIDRs and allows no Service, because policies see the address of the endpoint; "+
							"select the pods of the Service instead", peer.Block.CIDR)
				}
			}
		}
	}
}

// maskedPrefix parses a range that the schema has checked. Like Kubernetes, it ignores host bits, with a warning.
func (c *conversion) maskedPrefix(text string, at pointer) netip.Prefix {
	p := netip.MustParsePrefix(text)
	if p != p.Masked() {
		c.warn(at, "%s has host bits, and means %s; for one address, write %s/%d", text, p.Masked(), p.Addr(), p.Addr().BitLen())
	}

	return p.Masked()
}

func (c *conversion) policyPort(n *node, at pointer) schema.PolicyPort {
	port := n.port("port")
	end := uint16(n.int("endPort", 0))

	switch {
	case end == 0:
	case port.Name != "":
		c.refuse(at.field("endPort"), "endPort needs a port number, but port is the name %q", port.Name)
	case port.Number == 0:
		c.refuse(at.field("endPort"), "endPort needs a port number, but port is missing")
	case end < port.Number:
		c.refuse(at.field("endPort"), "endPort %d is below port %d", end, port.Number)
	}

	out := schema.PolicyPort{Protocol: protocolOf(n.string("protocol")), Name: port.Name}
	switch {
	case port.Number != 0:
		out.Range = schema.PortRange{First: port.Number, Last: max(port.Number, end)}
	case port.Name == "":
		out.Range = schema.PortRange{Last: math.MaxUint16}
	}

	return out
}

// labelSelector converts a selector. n may be nil.
func (c *conversion) labelSelector(n *node, at pointer) schema.LabelSelector {
	var out schema.LabelSelector

	labels := n.strings("matchLabels")
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, schema.LabelRequirement{Key: key, Operator: schema.LabelIn, Values: []string{labels[key]}})
	}

	for i, e := range n.list("matchExpressions") {
		r := schema.LabelRequirement{Key: e.string("key"), Operator: schema.LabelOperator(e.string("operator")), Values: e.texts("values")}
		at := at.field("matchExpressions").item(i)

		switch compares := r.Operator == schema.LabelIn || r.Operator == schema.LabelNotIn; {
		case compares && len(r.Values) == 0:
			c.refuse(at.field("operator"), "the operator %s needs at least one entry in values", r.Operator)
		case !compares && len(r.Values) > 0:
			c.refuse(at.field("values"), "the operator %s takes no values", r.Operator)
		}

		out = append(out, r)
	}

	return out
}

// matchLabelsOf returns the matchLabels of all selectors in the spec of a NetworkPolicy, which may be invalid.
// Those that are missing are nil.
func matchLabelsOf(spec *node) []*node {
	out := []*node{spec.get("podSelector").get("matchLabels")}

	for _, rule := range slices.Concat(spec.list("ingress"), spec.list("egress")) {
		for _, peer := range slices.Concat(rule.list("from"), rule.list("to")) {
			out = append(out, peer.get("podSelector").get("matchLabels"), peer.get("namespaceSelector").get("matchLabels"))
		}
	}

	return out
}
