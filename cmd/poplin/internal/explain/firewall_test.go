package explain

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

func TestRequiredPackets(t *testing.T) {
	var got []string
	for _, n := range filters.RequiredPackets(newTracer(t, record.Alive).Snapshot) {
		got = append(got, strings.ToLower(n.Protocol.NFT())+" "+n.Source.String()+" → "+n.Destination.String()+" "+n.Purpose)
	}
	want := `tcp 10.244.1.2 → 10.244.1.3:0 connections of pods
tcp 10.244.1.2 → 10.244.2.2:0 connections of pods
tcp 10.244.2.2 → 10.244.1.2:0 connections of pods
1 10.244.2.1 → 10.244.1.1:0 pings of other nodes
udp 10.244.1.2 → 10.96.0.10:53 DNS queries of pods
tcp 240.0.0.1 → 10.244.1.2:0 connections to node ports
tcp 10.244.1.2 → 240.0.0.1:0 connections of pods to other networks
udp 192.0.2.2 → 192.0.2.1:8285 the overlay
udp 192.0.2.2 → 192.0.2.1:8286 gossip
tcp 192.0.2.2 → 192.0.2.1:8286 gossip`
	if strings.Join(got, "\n") != want {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

// TestRequiredPacketsOfNewNode checks a node whose firewall never let it see a peer.
func TestRequiredPacketsOfNewNode(t *testing.T) {
	snap := newTracer(t, record.Failed).Snapshot
	snap.Result.Subnets = nil
	for i := range snap.Result.View.Peers {
		snap.Result.View.Peers[i].Subnets = nil
	}
	var got []string
	for _, n := range filters.RequiredPackets(snap) {
		got = append(got, n.Purpose)
	}
	if strings.Join(got, ", ") != "the overlay, gossip, gossip" {
		t.Errorf("got %q", got)
	}
}

func TestRequiredPacketsOfHostPorts(t *testing.T) {
	snap := newTracer(t, record.Alive).Snapshot
	endpoint := netip.MustParseAddrPort("10.244.1.9:8053")
	snap.Result.HostPorts = []services.HostPorts{{Frontends: []services.Frontend{
		{Kind: services.NodePort, Family: schema.IPv4, Protocol: schema.UDP, Port: 53, Endpoints: []services.Endpoint{{Target: endpoint}}},
	}}}

	isHostPort := func(p filters.RequiredPacket) bool {
		return p.Purpose == "connections from host ports to pods" && p.Protocol == schema.UDP && p.Destination == endpoint && p.AnySource
	}
	if got := filters.RequiredPackets(snap); !slices.ContainsFunc(got, isHostPort) {
		t.Errorf("no packet to the host port in %v", got)
	}
}

// foreignRules are filters of other programs, without translations.
type foreignRules struct {
	drops func(ruleset.Packet, ruleset.Path) []ruleset.Filtered
}

func (f foreignRules) TraceDrops(p ruleset.Packet, w ruleset.Path) []ruleset.Filtered {
	if f.drops == nil {
		return nil
	}
	return f.drops(p, w)
}

func (foreignRules) Translation(string, ruleset.Packet, ruleset.Path) (ruleset.Translation, bool) {
	return ruleset.Translation{}, false
}

func TestExplainPacketDroppedByFirewall(t *testing.T) {
	p := newTracer(t, record.Alive)
	f := ruleset.Filtered{Family: "ip", Table: "f", Chain: "forward", Hook: "forward", Certain: true, Cause: "policy drop"}
	p.Foreign = foreignRules{drops: func(packet ruleset.Packet, w ruleset.Path) []ruleset.Filtered {
		if packet.Link != "eth0" || w.Hop.Link != "poplin0" {
			return nil
		}
		return []ruleset.Filtered{f}
	}}
	const local = "  192.0.2.77\n50% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 192.0.2.77\n"
	want := local + "50% dropped: by chain forward of table ip f (policy drop); to accept it: " +
		"nft insert rule ip f forward ip saddr 192.0.2.77 ip daddr 10.244.2.11 tcp dport 80 accept && " +
		"nft insert rule ip f forward ip saddr 10.244.2.11 ip daddr 192.0.2.77 ct state established accept" + inputNote
	if got := packetLines(p.mustExplain(t, "192.0.2.77", "192.0.2.1:30080")); got != want {
		t.Errorf("got\n%s", got)
	}
	f.Certain = false
	want = local + "50% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.0" + inputNote +
		"\nnote: chain forward of table ip f may drop the packet: poplin cannot evaluate all of its rules"
	if got := packetLines(p.mustExplain(t, "192.0.2.77", "192.0.2.1:30080")); got != want {
		t.Errorf("got\n%s", got)
	}
}
