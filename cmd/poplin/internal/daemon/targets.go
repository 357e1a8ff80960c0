package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/tunnel"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// targets are the reconciler's targets, which observe and change objects.
type targets struct {
	linux     *linux.Target
	nft       *nft.Target
	forward   *nft.ForwardRules
	tunnel    *tunnel.Target
	wireguard *wireguard.Target
}

// targetOptions say for what targets are opened.
type targetOptions struct {
	cluster       string
	hairpinBridge string
	store         listen.Store // may be nil if no tunnel is started
	spool         *durable.Spool
	readOnly      bool
}

func targetOptionsFor(c *schema.Cluster) targetOptions {
	o := targetOptions{cluster: c.Meta.Name.Name}
	if c.DockerHas(c.DockerBridge) {
		o.hairpinBridge = c.DockerBridge
	}
	return o
}

// openTargets opens all targets but wireguard, which needs the node's key.
func openTargets(o Options, with targetOptions) (t targets, err error) {
	t.linux, err = linux.New(linux.Options{
		Cluster: with.cluster, HairpinBridge: with.hairpinBridge, ReadOnly: with.readOnly,
		StateDir: o.StateDir, Spool: with.spool, MountNS: o.MountNS, EngineBridges: hostfacts.EngineBridges, Log: o.Log,
	})
	if err != nil {
		return t, err
	}

	if t.nft, err = nft.New(nft.Options{Log: o.Log}); err != nil {
		return t, errors.Join(err, t.linux.Close())
	}

	t.forward = nft.NewForwardRules(t.nft)
	t.tunnel = tunnel.New(tunnel.Options{OpenDevice: udp.OpenDevice, Listen: udp.Listen, Offloads: o.Offloads, Store: with.store, Log: o.Log})
	return t, nil
}

// inKernel returns the targets whose objects work without the daemon.
func (t targets) inKernel() []reconciler.Target {
	return []reconciler.Target{t.linux, t.forward, t.nft}
}

func (t targets) all() []reconciler.Target {
	return []reconciler.Target{t.linux, t.tunnel, t.wireguard, t.forward, t.nft}
}

// names returns the names of the targets in metrics.
func (t targets) names() map[reconciler.Target]string {
	return map[reconciler.Target]string{
		t.linux: "linux", t.nft: "nftables", t.forward: "iptables", t.tunnel: "tunnel", t.wireguard: "wireguard",
	}
}

func (t targets) close() error {
	err := errors.Join(t.tunnel.Close(), t.nft.Close(), t.linux.Close())
	if t.wireguard != nil {
		err = errors.Join(err, t.wireguard.Close())
	}
	return err
}

// Run implements contract.Component.Run. It watches the objects for changes by other programs.
func (t targets) Run(ctx context.Context) error {
	return runAll(ctx, t.linux.Run, t.nft.Run, t.forward.Run)
}

// Problems implements contract.Component.Problems. It reports pods whose network cannot be read.
func (t targets) Problems(round.Snapshot) []record.Problem {
	var out []record.Problem
	unreadable := t.linux.Unreadable()
	for _, netns := range slices.Sorted(maps.Keys(unreadable)) {
		pod := "pod " + strings.Replace(netns, "_", "/", 1)
		out = append(out, record.Problem{
			Code: "pod-unreadable", Subject: pod,
			What:   fmt.Sprintf("the network of %s is not repaired: %v", pod, unreadable[netns]),
			Remedy: text.Command("stop the process in the pod that changes it, and run `ip -n %s address flush dev eth0`", netns),
		})
	}
	return out
}

// Describe implements contract.Component.Describe. It adds the tunnel's counters.
func (t targets) Describe(s *api.Status, _ round.Snapshot) {
	for _, c := range t.tunnel.Counters() {
		for _, p := range c.Peers {
			s.Overlay.Peers = append(s.Overlay.Peers, api.TunnelPeer{
				Node: p.Node, SentPackets: p.SentPackets, SentBytes: p.SentBytes,
				ReceivedPackets: p.ReceivedPackets, ReceivedBytes: p.ReceivedBytes,
			})
		}
		for reason, n := range c.Drops {
			if reason != udp.NotUnicast { // the kernel sends some on every link that comes up
				s.Dropped["tunnel "+reason.String()] += int(n)
			}
		}
	}
}
