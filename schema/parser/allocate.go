package parser

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/allocator"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// Missing is an address, port or subnet that no document specifies.
type Missing struct {
	Place  schema.Place // of the object to add it to
	Object string       // such as "Service default/web"
	YAML   string       // the lines to add
}

// Allocate lists the automatic cluster IPs, node ports and load balancer
// addresses, to be written into the documents, and with subnets a pinned Subnet
// for each Node that has none. Services keep their addresses and ports. If the
// documents have errors, Allocate returns only these.
func (p *Parser) Allocate(files []schema.File, subnets bool) (_ []Missing, diagnostics schema.Diagnostics, err error) {
	defer p.rejectOnPanic(&diagnostics)

	c := p.check(files)
	if !c.settleUnsafe(c.config) {
		return nil, c.files.withSources(c.diagnostics), nil
	}
	a := allocation{read: c.read, cluster: c.config.Cluster}
	for _, doc := range c.services.services {
		if len(doc.completed.choices) > 0 {
			a.addService(doc)
		}
	}
	if subnets {
		err = a.allocateSubnets(c.nodes.nodes, c.nodes.subnets)
	}
	return a.missing, nil, err
}

// allocation is one call of Allocate.
type allocation struct {
	read    func(*document) *syntax.Node
	cluster *schema.Cluster
	missing []Missing
}

func (a *allocation) add(doc *document, part *syntax.Node, object, yaml string) {
	a.missing = append(a.missing, Missing{schema.Place{File: doc.meta.Place.File, Line: part.Line, Column: part.Column}, object, yaml})
}

// addService lists the automatic frontends of one service.
func (a *allocation) addService(doc *document) {
	root := a.read(doc)
	spec := root.Get("spec")
	switch ips := a.addresses(doc, clusterIPClaim); len(ips) {
	case 0:
	case 1:
		a.add(doc, spec, doc.object(), "clusterIP: "+ips[0])
	default:
		a.add(doc, spec, doc.object(), "clusterIPs: ["+strings.Join(ips, ", ")+"]")
	}
	for i := range doc.completed.claims {
		claim := &doc.completed.claims[i]
		if !claim.automatic || claim.what != nodePortClaim {
			continue
		}
		if port := root.At(claim.at); port != nil {
			a.add(doc, port, fmt.Sprintf("%s, port %s/%s", doc.object(), port.String("port"), claim.protocol), "nodePort: "+itoa(claim.port))
		} else {
			a.add(doc, spec, doc.object(), "healthCheckNodePort: "+itoa(claim.port))
		}
	}
	switch ips := a.addresses(doc, loadBalancerClaim); len(ips) {
	case 0:
	case 1:
		a.add(doc, spec, doc.object(), "loadBalancerIP: "+ips[0])
	default: // loadBalancerIP has one address only
		a.add(doc, root, doc.object(), "status: {loadBalancer: {ingress: [{ip: "+strings.Join(ips, "}, {ip: ")+"}]}}")
	}
}

// addresses returns a service's cluster IPs or load-balancer addresses as YAML,
// if one of them is automatic.
func (a *allocation) addresses(doc *document, what string) []string {
	var out []string
	automatic := false
	for i := range doc.completed.claims {
		claim := &doc.completed.claims[i]
		if claim.what != what || claim.port != 0 {
			continue
		}
		automatic = automatic || claim.automatic
		text := claim.address.String()
		if strings.Contains(text, ":") {
			text = `"` + text + `"`
		}
		out = append(out, text)
	}
	if !automatic {
		return nil
	}
	return out
}

// allocateSubnets lists a pinned Subnet for each Node that has none.
func (a *allocation) allocateSubnets(nodes roster, subnets []*document) error {
	if len(nodes) == 0 {
		return errors.New("--subnets needs Node documents: a pinned Subnet names its node")
	}
	pinned, names := map[string]bool{}, map[string]bool{}
	var used []netip.Prefix
	for _, doc := range subnets {
		pinned[doc.subnet.Node] = true
		names[doc.meta.Name.Name] = true
		used = append(used, doc.subnet.CIDRs...)
	}
	for _, doc := range nodes {
		node := doc.meta.Name.Name
		if pinned[node] {
			continue
		}
		var quoted []string
		for _, family := range []schema.Family{schema.IPv4, schema.IPv6} {
			if !schema.HasFamily(a.cluster.PodCIDRs, family) {
				continue
			}
			p, err := a.freeSubnet(node, family, used)
			if err != nil {
				return err
			}
			used, quoted = append(used, p), append(quoted, strconv.Quote(p.String()))
		}
		name := subnetName(node, names)
		names[name] = true
		a.add(doc, a.read(doc), doc.object(), fmt.Sprintf("---\napiVersion: poplin/v1alpha1\nkind: Subnet\nmetadata: {name: %q}\nspec: {cidrs: [%s], node: %q}", name, strings.Join(quoted, ", "), node))
	}
	return nil
}

// freeSubnet returns a subnet for a node from the pod ranges.
func (a *allocation) freeSubnet(node string, f schema.Family, used []netip.Prefix) (netip.Prefix, error) {
	length := subnetLength(a.cluster, f)
	for _, r := range a.cluster.PodCIDRs {
		if schema.FamilyOf(r.Addr()) != f || r.Bits() > length {
			continue
		}
		if p, ok := allocator.Subnets(r, length).ChooseFree(node, func(p netip.Prefix) bool { return slices.ContainsFunc(used, p.Overlaps) }); ok {
			return p, nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("node %s: no free /%d in the pod ranges", node, length)
}

// subnetName returns the node's name as a DNS label that no Subnet has.
func subnetName(node string, names map[string]bool) string {
	base := strings.ReplaceAll(node, ".", "-")
	base = strings.TrimRight(base[:min(len(base), 50)], "-")
	name := base
	for i := 2; names[name]; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	return name
}
