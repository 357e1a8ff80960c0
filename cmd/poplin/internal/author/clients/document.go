// Package clients serves laptops and phones that join the cluster as WireGuard clients of a node.
//
//	document.go   the Pod of a new client
//	file.go       its file for wg-quick, also as a QR code
//
// A client is a Pod with a key, so Services, DNS and policies need nothing new. Package compile gives it a session
// in place of a network namespace.
package clients

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// nameLabel is the label by which policies select a single client.
const nameLabel = "client"

// Request describes a new client.
type Request struct {
	Name      schema.Name
	Node      string
	PublicKey string
	Labels    map[string]string
}

// Find returns the pod with a name, or nil.
func Find(c *schema.Config, name schema.Name) *schema.Pod {
	return lists.First(c.Pods, func(p *schema.Pod) bool { return p.Meta.Name == name })
}

// Document returns the file with the client's Pod. The caller must parse it before using its path, which has the name.
func (r Request) Document(c *schema.Config) (schema.File, error) {
	if p := Find(c, r.Name); p != nil {
		return schema.File{}, fmt.Errorf("pod %s already exists at %s; choose another name, or delete it first", r.Name, p.Place)
	}
	if err := checkNode(c, r.Node); err != nil {
		return schema.File{}, err
	}

	addresses := lists.Map(freeAddresses(c, r.Node), netip.Addr.String)
	if len(addresses) == 0 {
		return schema.File{}, fmt.Errorf("the Subnets of %s are full; pin another one to it, or choose another node", r.Node)
	}

	labels := map[string]string{nameLabel: r.Name.Name}
	maps.Copy(labels, r.Labels)

	text := []byte("# A WireGuard client. Deleting this document revokes it.\napiVersion: v1\nkind: Pod\n")
	text = fmt.Appendf(text, "metadata:\n  name: %q\n  namespace: %q\n  labels:\n", r.Name.Name, r.Name.Namespace)
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		text = fmt.Appendf(text, "    %q: %q\n", key, labels[key])
	}
	text = fmt.Appendf(text, "  annotations:\n    poplin/ip: %q\n    poplin/wireguard-key: %q\n", strings.Join(addresses, ","), r.PublicKey)
	text = fmt.Appendf(text, "spec:\n  nodeName: %q\n", r.Node)

	return schema.File{Path: "clients/" + strings.TrimPrefix(r.Name.String(), "default/") + ".yaml", Content: text}, nil
}

func checkNode(c *schema.Config, name string) error {
	n := c.Node(name)
	isPinned := slices.ContainsFunc(compile.OwnSubnets(c, name, nil), func(s compile.Subnet) bool { return !s.Docker })

	switch {
	case n == nil && len(c.Nodes) > 0:
		var names []string
		for _, other := range c.Nodes {
			names = append(names, other.Meta.Name.Name)
		}
		return fmt.Errorf("there is no Node %s%s", name, parser.DidYouMean(name, names))
	case n != nil && n.External:
		return fmt.Errorf("%s is external, so it runs no daemon that could accept a client", name)
	case n == nil || n.PublicKey == "" || !isPinned:
		return fmt.Errorf("a node with clients needs its key and a pinned Subnet in the documents: "+
			"run `poplin enroll` on %s, and add its output to them", name)
	}
	return nil
}

// freeAddresses returns an address of each family of a pinned subnet, or nil. It prefers the half that stays
// with Poplin if Docker gets the other one later.
func freeAddresses(c *schema.Config, node string) []netip.Addr {
	taken := map[netip.Addr]bool{}
	for _, p := range c.PodsOn(node) {
		for _, a := range p.StaticIPs {
			taken[a] = true
		}
	}

	withDocker := *c
	withDocker.Cluster = new(*c.Cluster)
	withDocker.Cluster.RuntimePods = []string{schema.Docker}

	for _, s := range slices.Concat(compile.OwnSubnets(&withDocker, node, nil), compile.OwnSubnets(c, node, nil)) {
		var out []netip.Addr
		for _, p := range s.Prefixes {
			out = append(out, highestFree(s, p, taken))
		}

		if !s.Docker && !slices.Contains(out, netip.Addr{}) {
			return out
		}
	}
	return nil
}

// highestFree returns a free address, or the zero value. The documents do not tell which addresses running pods
// have, but nodes assign the highest last. If a pod has it, the node reports that, and the client waits.
func highestFree(s compile.Subnet, p netip.Prefix, taken map[netip.Addr]bool) netip.Addr {
	all := schema.RangeOf(p)

	// The first start gives short IPv6 addresses.
	for _, start := range []netip.Addr{all.At(min(all.Size()-1, math.MaxUint16)), all.Last} {
		for a := start; p.Contains(a); a = a.Prev() {
			if s.Assignable(a) && !taken[a] {
				return a
			}
			if i := slices.IndexFunc(s.Reserved, func(r schema.AddrRange) bool { return r.Contains(a) }); i >= 0 {
				a = s.Reserved[i].First
			}
		}
	}
	return netip.Addr{}
}
