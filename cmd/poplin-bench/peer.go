//go:build linux

package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strconv"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
)

const gossipPort = 8286

// simulatePeer takes the place of a node's stopped daemon in gossip. It publishes the node's pods without
// creating them, as many as the file at path says.
func simulatePeer(number, path string) error {
	node, err := strconv.Atoi(number)
	if err != nil {
		return err
	}

	address := netip.AddrPortFrom(nodeAddress(node), gossipPort)
	peer, err := membership.Open(membership.Options{
		Config: gossip.Config{
			Cluster: "bench", Node: nodeName(node), KeyFile: "/run/poplin-lab/gossip.key", Log: slog.New(slog.DiscardHandler),
			Binding: gossip.Binding{Address: address, Encrypted: true},
		},
		StateDir: "/var/lib/poplin",
	})
	if err != nil {
		return err
	}

	var settings membership.Settings
	for n := 1; n <= policyNodes; n++ {
		settings.Roster = append(settings.Roster, membership.RosterNode{Name: nodeName(n), Addresses: []netip.Addr{nodeAddress(n)}})
	}
	peer.Configure(settings)

	go func() {
		for published := 0; ; time.Sleep(100 * time.Millisecond) {
			text, _ := os.ReadFile(path) // a missing file means no pods
			if count, _ := strconv.Atoi(string(text)); count != published {
				published = count
				peer.Announce(announcement(node, count))
			}
		}
	}()
	return peer.Run(context.Background())
}

// announcement returns what a node with some pods publishes.
func announcement(node, pods int) membership.Announcement {
	a := membership.Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddress(node)}, Backend: record.Backend{Kind: "host-gw"}}}
	for i := range pods {
		p := benchPod{node, i}
		a.Pods = append(a.Pods, record.Pod{
			Namespace: p.app().namespace(), Name: p.name(), Addresses: []netip.Addr{p.address()}, Ready: true,
		})
	}
	return a
}

func nodeName(node int) string { return fmt.Sprint("node-", node) }

func nodeAddress(node int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(node)}) }
