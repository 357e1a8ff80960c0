package parser

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

var namespaceKind = documentKind{apiVersion: "v1", name: "Namespace", converter: namespaceConverter{}}

type namespaceConverter struct{}

func (namespaceConverter) convert(c *conversion, doc *document) {
	doc.namespace = c.namespace()
}

// namespace converts a Namespace. Like an API server, it overwrites the label with the name.
func (c *conversion) namespace() *schema.Namespace {
	out := &schema.Namespace{Meta: c.meta}
	name := c.meta.Name.Name

	if value, ok := out.Labels[schema.NamespaceNameLabel]; ok && value != name {
		c.Warn(syntax.Pointer("/metadata/labels").Field(schema.NamespaceNameLabel), "this label always has the name of the namespace, %q", name)
	}

	if out.Labels == nil {
		out.Labels = map[string]string{}
	}
	out.Labels[schema.NamespaceNameLabel] = name

	return out
}

var networkPolicyKind = documentKind{
	apiVersion: policyGroup + "/v1", name: "NetworkPolicy", namespaced: true, converter: policyConverter{},
}

type policyConverter struct{}

func (policyConverter) convert(c *conversion, doc *document) {
	doc.policy = c.policy(c.root.Get("spec"))
}

// policy converts a NetworkPolicy, with the defaults of Kubernetes.
func (c *conversion) policy(spec *syntax.Node) *schema.NetworkPolicy {
	out := &schema.NetworkPolicy{Meta: c.meta, Pods: c.labelSelector(spec.Get("podSelector"), "/spec/podSelector")}

	for i, rule := range spec.List("ingress") {
		at := syntax.Pointer("/spec/ingress").Item(i)
		out.Ingress.Rules = append(out.Ingress.Rules, c.policyRule(rule, at, c.policyPeers(rule.List("from"), at.Field("from"))))
	}
	for i, rule := range spec.List("egress") {
		at := syntax.Pointer("/spec/egress").Item(i)
		out.Egress.Rules = append(out.Egress.Rules, c.policyRule(rule, at, c.policyPeers(rule.List("to"), at.Field("to"))))
	}

	types := spec.Texts("policyTypes")
	out.Ingress.Isolates = len(types) == 0 || slices.Contains(types, "Ingress")
	out.Egress.Isolates = len(types) == 0 && len(out.Egress.Rules) > 0 || slices.Contains(types, "Egress")

	c.dropUnlistedRules(&out.Ingress, "Ingress")
	c.dropUnlistedRules(&out.Egress, "Egress")

	if len(types) == 0 && !out.Egress.Isolates && spec.Get("egress") != nil {
		c.FlagUnsafe("/spec/egress", "an empty list does not restrict egress; to deny it, write policyTypes: [Ingress, Egress], "+
			"and to allow it, remove the list")
	}

	return out
}

// dropUnlistedRules removes the rules of a direction that policyTypes lacks.
func (c *conversion) dropUnlistedRules(r *schema.PolicyRules, direction string) {
	if r.Isolates || len(r.Rules) == 0 {
		return
	}

	field := strings.ToLower(direction)
	report := c.Warn
	if (schema.PolicyRules{Isolates: true, Rules: r.Rules}).Restricts() {
		report = c.FlagUnsafe
	}

	report(syntax.Pointer("/spec").Field(field), "the %s rules have no effect, because policyTypes does not have %s; add it, or remove them",
		field, direction)
	r.Rules = nil
}

func (c *conversion) policyRule(rule *syntax.Node, at syntax.Pointer, peers []schema.PolicyPeer) schema.PolicyRule {
	out := schema.PolicyRule{Place: c.place(rule), Peers: peers}
	for i, port := range rule.List("ports") {
		out.Ports = append(out.Ports, c.policyPort(port, at.Field("ports").Item(i)))
	}

	return out
}

func (c *conversion) policyPeers(list []*syntax.Node, at syntax.Pointer) []schema.PolicyPeer {
	var out []schema.PolicyPeer
	for i, n := range list {
		out = append(out, c.policyPeer(n, at.Item(i)))
	}

	return out
}

func (c *conversion) policyPeer(n *syntax.Node, at syntax.Pointer) schema.PolicyPeer {
	var out schema.PolicyPeer
	if pods := n.Get("podSelector"); pods != nil {
		out.Pods = new(c.labelSelector(pods, at.Field("podSelector")))
	}
	if namespaces := n.Get("namespaceSelector"); namespaces != nil {
		out.Namespaces = new(c.labelSelector(namespaces, at.Field("namespaceSelector")))
	}
	if block := n.Get("ipBlock"); block != nil {
		out.Block = c.ipBlock(block, at.Field("ipBlock"))
	}

	if out.Pods != nil && out.Namespaces == nil && n.Key("namespaceSelector") != nil {
		c.Warn(at.Field("namespaceSelector"), "namespaceSelector has no value, so only pods of the policy's namespace match; "+
			"for all namespaces, write namespaceSelector: {}")
	}
	if out.Namespaces != nil && out.Pods == nil && n.Key("podSelector") != nil {
		c.FlagUnsafe(at.Field("podSelector"), "podSelector has no value, so all pods of the selected namespaces match; "+
			"if that is intended, write podSelector: {}")
	}

	switch selects := out.Pods != nil || out.Namespaces != nil; {
	case selects && out.Block != nil:
		c.Refuse(at.Field("ipBlock"), "ipBlock cannot be combined with a selector; make it an entry of its own")
	case !selects && out.Block == nil:
		c.Refuse(at, "a peer needs podSelector, namespaceSelector or ipBlock; podSelector: {} selects all pods of the namespace")
	}

	return out
}

func (c *conversion) ipBlock(n *syntax.Node, at syntax.Pointer) *schema.IPBlock {
	out := &schema.IPBlock{CIDR: c.AdmittedPrefix(n.String("cidr"), at.Field("cidr"))}

	for i, text := range n.Texts("except") {
		at := at.Field("except").Item(i)
		except := c.MaskedPrefix(text, at)
		if !out.CIDR.Contains(except.Addr()) || except.Bits() <= out.CIDR.Bits() {
			c.Refuse(at, "%s must be a smaller range inside %s", text, out.CIDR)
		}
		out.Except = append(out.Except, except)
	}

	return out
}

func (c *conversion) policyPort(n *syntax.Node, at syntax.Pointer) schema.PolicyPort {
	port := n.Port("port")
	end := uint16(n.Int("endPort", 0))

	switch {
	case end == 0:
	case port.Name != "":
		c.Refuse(at.Field("endPort"), "endPort needs a port number, but port is the name %q", port.Name)
	case port.Number == 0:
		c.Refuse(at.Field("endPort"), "endPort needs a port number, but port is missing")
	case end < port.Number:
		c.Refuse(at.Field("endPort"), "endPort %d is below port %d", end, port.Number)
	}

	out := schema.PolicyPort{Protocol: protocolOf(n.String("protocol")), Name: port.Name}
	switch {
	case port.Number != 0:
		out.Range = schema.PortRange{First: port.Number, Last: max(port.Number, end)}
	case port.Name == "":
		out.Range = schema.PortRange{Last: math.MaxUint16}
	}

	return out
}

// labelSelector converts a selector. n may be nil.
func (c *conversion) labelSelector(n *syntax.Node, at syntax.Pointer) schema.LabelSelector {
	var out schema.LabelSelector

	labels := n.Strings("matchLabels")
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, schema.LabelRequirement{Key: key, Operator: schema.LabelIn, Values: []string{labels[key]}})
	}

	for i, e := range n.List("matchExpressions") {
		r := schema.LabelRequirement{Key: e.String("key"), Operator: schema.LabelOperator(e.String("operator")), Values: e.Texts("values")}
		at := at.Field("matchExpressions").Item(i)

		switch compares := r.Operator == schema.LabelIn || r.Operator == schema.LabelNotIn; {
		case compares && len(r.Values) == 0:
			c.Refuse(at.Field("operator"), "the operator %s needs at least one entry in values", r.Operator)
		case !compares && len(r.Values) > 0:
			c.Refuse(at.Field("values"), "the operator %s takes no values", r.Operator)
		}

		out = append(out, r)
	}

	return out
}

// matchLabelsOf returns the matchLabels of all selectors in the spec of a NetworkPolicy, which may be invalid.
// Those that are missing are nil.
func matchLabelsOf(spec *syntax.Node) []*syntax.Node {
	out := []*syntax.Node{spec.Get("podSelector").Get("matchLabels")}

	for _, rule := range slices.Concat(spec.List("ingress"), spec.List("egress")) {
		for _, peer := range slices.Concat(rule.List("from"), rule.List("to")) {
			out = append(out, peer.Get("podSelector").Get("matchLabels"), peer.Get("namespaceSelector").Get("matchLabels"))
		}
	}

	return out
}
