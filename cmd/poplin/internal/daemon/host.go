package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// thisHost is the machine on which the process runs.
type thisHost struct {
	o       Options
	targets targets
	engines *containers.Engines
}

func (h thisHost) addHost(ctx context.Context, in *inputs) (err error) {
	if in.Host, err = readHost(ctx, h.targets, h.o, in.Revision); err != nil {
		return err
	}

	in.DockerDrops = h.targets.forward.Dropping()
	in.namespaces = h.engines.AddTo(&in.Inputs)
	return nil
}

// readHost returns the properties of this host, except those in the state
// directory.
func readHost(ctx context.Context, t targets, o Options, r *revision.Revision) (compile.Host, error) {
	features, err := t.linux.ReadHostFeatures(ctx)
	if err != nil {
		return compile.Host{}, err
	}
	underlay, err := findUnderlay(ctx, t.linux, o, r)
	if err != nil {
		return compile.Host{}, err
	}
	links, err := t.linux.HostLinks(ctx)
	if err != nil {
		return compile.Host{}, err
	}

	return compile.Host{
		Node: o.Node, RunDir: o.RunDir, Resolver: hostDNSConfig(), Resolved: hostUsesResolved(), Underlay: underlay,
		BridgeNetfilter: features.BridgeNetfilter, NoBridgeRules: !t.nft.SupportsBridges(),
		KernelWireGuard: features.WireGuard && !o.UserspaceWireGuard,
		ForwardsIPv4:    features.ForwardsIPv4, ForwardsIPv6: features.ForwardsIPv6, Conntrack: features.Conntrack,
		HostLinks: links, NeighbourTables: linux.NeighbourTables(), ClosedBridges: t.forward.ClosedBridges(),
	}, nil
}

// findUnderlay returns this node's underlay link and addresses. --underlay takes
// precedence, then the Node document's addresses, then the default route.
func findUnderlay(ctx context.Context, t *linux.Target, o Options, r *revision.Revision) (compile.Underlay, error) {
	node := cmp.Or(r.Config.Node(o.Node), &schema.Node{})
	if r.Config.Roams(o.Node) {
		return findRoamingUnderlay(ctx, t, o.Underlay, node, r.Config.Cluster.Overlay.UnderlayFamily)
	}

	choice := o.Underlay
	if choice == "" && len(node.Addresses) > 0 {
		choice = node.Addresses[0].String()
	}

	u, err := t.Underlay(ctx, choice)
	if err != nil && choice != o.Underlay {
		err = fmt.Errorf("%w; correct the address of Node %s, or --node if this host is another one", err, o.Node)
	}
	if err != nil {
		return compile.Underlay{}, err
	}

	out := compile.Underlay{Link: u.Link, Addresses: slices.Clone(u.Addresses), MTU: u.MTU, OnLink: u.Prefixes, IsBridge: u.IsBridge}
	family := r.Config.Cluster.Overlay.UnderlayFamily
	for _, a := range node.Addresses {
		i := slices.IndexFunc(out.Addresses, func(have netip.Addr) bool { return have.Is4() == a.Is4() })
		if i == 0 && choice != u.Link {
			continue // the choice implies the address of this family
		}

		listed, err := t.Underlay(ctx, a.String())
		switch {
		case err != nil, o.Underlay != "" && listed.Link != u.Link:
			continue // the host may be behind NAT
		case i < 0:
			out.Addresses = append(out.Addresses, a)
		default:
			out.Addresses[i] = a
		}

		if round.PreferFamily(out.Addresses, family)[0] == a { // tunnels use its link
			out.Link, out.MTU, out.OnLink, out.IsBridge = listed.Link, listed.MTU, listed.Prefixes, listed.IsBridge
		}
	}

	if node.MTU > 0 {
		out.MTU = min(out.MTU, node.MTU)
	}
	out.Addresses = round.PreferFamily(out.Addresses, family)

	return out, nil
}

// findRoamingUnderlay is findUnderlay for a node that works with any addresses, and with none.
func findRoamingUnderlay(ctx context.Context, t *linux.Target, choice string, node *schema.Node, family string) (compile.Underlay, error) {
	u, err := t.RoamingUnderlay(ctx, choice, round.PreferFamily(node.Addresses, family))
	if err != nil {
		return compile.Underlay{}, err
	}

	if node.MTU > 0 {
		u.MTU = min(u.MTU, node.MTU)
	}
	return compile.Underlay{
		Link: u.Link, Addresses: round.PreferFamily(u.Addresses, family), MTU: u.MTU, OnLink: u.Prefixes, IsBridge: u.IsBridge,
	}, nil
}
