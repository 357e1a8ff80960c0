package daemon

import (
	"context"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
)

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
		Node: o.Node, RunDir: o.RunDir, Resolver: hostDNSConfig(), Underlay: underlay,
		BridgeNetfilter: features.BridgeNetfilter, KernelWireGuard: features.WireGuard, NoBridgeRules: !t.nft.SupportsBridges(),
		ForwardsIPv4: features.ForwardsIPv4, ForwardsIPv6: features.ForwardsIPv6,
		Links: links,
	}, nil
}

// findUnderlay returns this node's underlay link and addresses. --underlay takes
// precedence, then the Node document's address, then the default route.
func findUnderlay(ctx context.Context, t *linux.Target, o Options, r *revision.Revision) (compile.Underlay, error) {
	choice := o.Underlay
	var limit int
	if n := planner.FindNode(r.Config, o.Node); n != nil {
		limit = n.MTU
		if choice == "" {
			choice = n.Addresses[0].String()
		}
	}
	u, err := t.Underlay(ctx, choice)
	if err != nil && choice != o.Underlay {
		err = fmt.Errorf("%w; correct the address of Node %s, or --node if this host is another one", err, o.Node)
	}
	if err != nil {
		return compile.Underlay{}, err
	}
	out := compile.Underlay{Link: u.Link, Addresses: u.Addresses, MTU: u.MTU, OnLink: u.Prefixes, IsBridge: u.IsBridge}
	if limit > 0 {
		out.MTU = min(out.MTU, limit)
	}
	out.Addresses = planner.PreferFamily(out.Addresses, r.Config.Cluster.Overlay.UnderlayFamily)
	return out, nil
}
