package setup

import (
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
)

// The default ranges for IPv6. Those for IPv4 are the defaults of the flags.
const (
	initPodsIPv6     = "fd00:244::/48"
	initServicesIPv6 = "fd00:96::/112"
)

// initNodes are the nodes of a new cluster, in the order of the flags.
type initNodes []*schema.Node

// parseInitNodes parses the values of --node. A name may have an address of each family.
func parseInitNodes(values []string) (initNodes, error) {
	var nodes initNodes
	for _, value := range values {
		name, rest, _ := strings.Cut(value, "=")
		address, err := netip.ParseAddr(rest)
		if err != nil {
			return nil, fmt.Errorf("--node %s: must be NAME=ADDRESS, such as alpha=192.168.1.10, or USER@HOST", value)
		}

		i := nodes.index(name)
		if i < 0 {
			i = len(nodes)
			nodes = append(nodes, &schema.Node{Meta: schema.Meta{Name: schema.Name{Name: name}}})
		}
		nodes[i].Addresses = append(nodes[i].Addresses, address)
	}
	return nodes, nil
}

func (nodes initNodes) index(name string) int {
	return slices.IndexFunc(nodes, func(n *schema.Node) bool { return n.Meta.Name.Name == name })
}

// without returns the names of the nodes that have no address of a family.
func (nodes initNodes) without(f schema.Family) []string {
	var names []string
	for _, n := range nodes {
		if !slices.ContainsFunc(n.Addresses, func(a netip.Addr) bool { return schema.FamilyOf(a) == f }) {
			names = append(names, n.Meta.Name.Name)
		}
	}
	return names
}

// families returns the families that all nodes have, or else IPv4.
func (nodes initNodes) families() []schema.Family {
	out := slices.DeleteFunc([]schema.Family{schema.IPv4, schema.IPv6}, func(f schema.Family) bool { return len(nodes.without(f)) > 0 })
	if len(out) == 0 {
		return []schema.Family{schema.IPv4}
	}
	return out
}

// chooseRanges returns the pod and service ranges. A flag that is set determines the family, and otherwise
// the nodes do. Default ranges that this host or a node uses are replaced.
func (f *initFlags) chooseRanges(c *cobra.Command, facts hostfit.Facts, nodes initNodes) (pods, services []string) {
	var avoid []netip.Prefix
	for _, n := range nodes {
		for _, a := range n.Addresses {
			avoid = append(avoid, netip.PrefixFrom(a, a.BitLen()))
		}
	}

	isSet := func(flag, value string) bool {
		given := c.Flags().Lookup(flag)
		return given.Changed || value != given.DefValue
	}
	families := nodes.families()
	for _, given := range [][2]string{{"service-cidr", f.services}, {"pod-cidr", f.pods}} {
		if p, err := netip.ParsePrefix(given[1]); err == nil && isSet(given[0], given[1]) { // the parser reports an invalid one
			avoid = append(avoid, p)
			families = []schema.Family{schema.FamilyOf(p.Addr())}
		}
	}
	warnOfFamily(c.ErrOrStderr(), nodes, families[0])

	choose := func(flag, value, forIPv6 string) (ranges []string) {
		if isSet(flag, value) {
			return []string{value}
		}

		for _, family := range families {
			preferred := map[schema.Family]string{schema.IPv4: value, schema.IPv6: forIPv6}[family]
			free := hostfit.FreeRange(netip.MustParsePrefix(preferred), facts, avoid)
			if free.String() != preferred {
				display.Printf(c.OutOrStdout(), "Chose --%s %s, because a part of %s is in use\n", flag, free, preferred)
			}
			avoid = append(avoid, free)
			ranges = append(ranges, free.String())
		}
		return ranges
	}
	return choose("pod-cidr", f.pods, initPodsIPv6), choose("service-cidr", f.services, initServicesIPv6)
}

// warnOfFamily names a node that may lack the family of the ranges. Only its host knows for sure.
func warnOfFamily(out io.Writer, nodes initNodes, f schema.Family) {
	if names := nodes.without(f); len(names) > 0 {
		display.Printf(out, "Warning: the ranges are %s, but node %s has no %s address in --node. If its host has none, "+
			"node ports do not answer there, and its pods cannot reach the outside\n", f, names[0], f)
		display.Printf(out, "  Remedy: give all nodes addresses of one family, and use ranges of that family\n")
	}
}

// quoteAll returns the items of a YAML flow sequence.
func quoteAll[T string | netip.Addr](values []T) string {
	var items []string
	for _, v := range values {
		items = append(items, strconv.Quote(fmt.Sprint(v)))
	}
	return strings.Join(items, ", ")
}
