package report

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

func TestRequiredPackets(t *testing.T) {
	var got []string
	for _, n := range RequiredPackets(newPacketExplainer(t, view.Alive).Snapshot) {
		got = append(got, strings.ToLower(n.Protocol.NFT())+" "+n.Source.String()+" → "+n.Destination.String()+" "+n.purpose)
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
	snap := newPacketExplainer(t, view.Failed).Snapshot
	snap.Result.Subnets = nil
	for i := range snap.Result.View.Peers {
		snap.Result.View.Peers[i].Subnets = nil
	}
	var got []string
	for _, n := range RequiredPackets(snap) {
		got = append(got, n.purpose)
	}
	if strings.Join(got, ", ") != "the overlay, gossip, gossip" {
		t.Errorf("got %q", got)
	}
}

func TestRequiredPacketsOfHostPorts(t *testing.T) {
	snap := newPacketExplainer(t, view.Alive).Snapshot
	endpoint := netip.MustParseAddrPort("10.244.1.9:8053")
	snap.Result.HostPorts = []services.HostPorts{{Frontends: []services.Frontend{
		{Kind: services.NodePort, Family: schema.IPv4, Protocol: schema.UDP, Port: 53, Endpoints: []services.Endpoint{{Target: endpoint}}},
	}}}

	isHostPort := func(p RequiredPacket) bool {
		return p.purpose == purposeHostPorts && p.Protocol == schema.UDP && p.Destination == endpoint && p.AnySource
	}
	if got := RequiredPackets(snap); !slices.ContainsFunc(got, isHostPort) {
		t.Errorf("no packet to the host port in %v", got)
	}
}

// TestFirewallProblems checks the remedies for each program's chains.
func TestFirewallProblems(t *testing.T) {
	address, to := netip.MustParseAddr, netip.MustParseAddrPort
	pods := RequiredPacket{ruleset.Packet{Protocol: schema.TCP, Source: address("10.244.1.2"), Destination: to("10.244.2.2:0")}, "connections of pods"}
	dns := RequiredPacket{ruleset.Packet{Protocol: schema.UDP, Source: address("10.244.1.2"), Destination: to("10.96.0.10:53")}, "DNS queries of pods"}
	tunnel := RequiredPacket{ruleset.Packet{Protocol: schema.UDP, Source: address("192.0.2.2"), Destination: to("192.0.2.1:8285")}, "the overlay"}
	pods6 := RequiredPacket{ruleset.Packet{Protocol: schema.TCP, Source: address("fd00::2"), Destination: to("[fd00::3]:0")}, "connections of pods"}
	forward := ruleset.Filtered{Family: "ip", Table: "filter", Chain: "FORWARD", Hook: "forward", Certain: true, Cause: "policy drop"}
	input := ruleset.Filtered{Family: "inet", Table: "filter", Chain: "in", Hook: "input", Certain: true, Cause: "chain in"}
	withChain := func(f ruleset.Filtered, table, chain, visited string) ruleset.Filtered {
		f.Table, f.Chain, f.Visited = table, chain, strings.Fields(visited)
		return f
	}
	raw := ruleset.Filtered{Family: "ip", Table: "raw", Chain: "PREROUTING", Hook: "prerouting", Certain: true, Cause: "chain PREROUTING"}
	forward6 := forward
	forward6.Family = "ip6"
	ip := input
	ip.Family = "ip"
	for _, c := range []struct {
		drop         DroppingChain
		what, remedy string
	}{
		{DroppingChain{withChain(forward, "filter", "FORWARD", "DOCKER-USER"), []RequiredPacket{pods}}, "chain FORWARD of table ip filter drops connections of pods (policy drop)",
			"iptables -I DOCKER-USER -s 10.244.0.0/16 -j ACCEPT && iptables -I DOCKER-USER -d 10.244.0.0/16 -j ACCEPT"},
		{DroppingChain{raw, []RequiredPacket{pods}}, "chain PREROUTING of table ip raw drops connections of pods (chain PREROUTING)",
			"iptables -I PREROUTING -t raw -d 10.244.0.0/16 -j ACCEPT"},
		{DroppingChain{withChain(raw, "docker-bridges", "raw-PREROUTING", ""), []RequiredPacket{pods}}, "",
			`Docker's firewall backend nftables closes docker0 to other nodes: set "firewall-backend": "iptables" in ` +
				"/etc/docker/daemon.json, or remove spec.dockerBridge from the Cluster and use the network poplin"},
		{DroppingChain{forward6, []RequiredPacket{pods6}}, "chain FORWARD of table ip6 filter drops connections of pods (policy drop)",
			"ip6tables -I FORWARD -s fd00::/48 -j ACCEPT && ip6tables -I FORWARD -d fd00::/48 -j ACCEPT"},
		{DroppingChain{withChain(forward, "filter", "FORWARD", "ufw-user-forward"), []RequiredPacket{pods}}, "",
			"ufw route allow from 10.244.0.0/16 && ufw route allow to 10.244.0.0/16"},
		{DroppingChain{withChain(forward, "filter", "FORWARD", "DOCKER-USER ufw-user-forward"), []RequiredPacket{pods}}, "",
			"ufw route allow from 10.244.0.0/16 && ufw route allow to 10.244.0.0/16"},
		{DroppingChain{withChain(forward, "f", "forward", ""), []RequiredPacket{pods}}, "",
			"nft insert rule ip f forward ip saddr 10.244.0.0/16 accept && nft insert rule ip f forward ip daddr 10.244.0.0/16 accept"},
		{DroppingChain{withChain(forward, "firewalld", "filter_FORWARD", ""), []RequiredPacket{pods}}, "",
			"firewall-cmd --permanent --zone=trusted --add-source=10.244.0.0/16 && firewall-cmd --reload"},
		{DroppingChain{input, []RequiredPacket{dns, tunnel}}, "chain in of table inet filter drops DNS queries of pods (port 53), the overlay (port 8285) (chain in)",
			"nft insert rule inet filter in ip saddr 10.244.0.0/16 udp dport 53 accept && nft insert rule inet filter in ip saddr 10.244.0.0/16 tcp dport 53 accept && nft insert rule inet filter in udp dport 8285 accept"},
		{DroppingChain{withChain(ip, "filter", "INPUT", ""), []RequiredPacket{dns, tunnel}}, "",
			"iptables -I INPUT -s 10.244.0.0/16 -p udp --dport 53 -j ACCEPT && iptables -I INPUT -s 10.244.0.0/16 -p tcp --dport 53 -j ACCEPT && iptables -I INPUT -p udp --dport 8285 -j ACCEPT"},
		{DroppingChain{withChain(ip, "filter", "INPUT", "ufw-user-input"), []RequiredPacket{dns, tunnel}}, "",
			"ufw allow from 10.244.0.0/16 to any port 53 proto udp && ufw allow from 10.244.0.0/16 to any port 53 proto tcp && ufw allow 8285/udp"},
		{DroppingChain{withChain(input, "firewalld", "filter_INPUT", ""), []RequiredPacket{dns, tunnel}}, "",
			"firewall-cmd --permanent --zone=trusted --add-source=10.244.0.0/16 && firewall-cmd --permanent --add-port=8285/udp && firewall-cmd --reload"},
		{DroppingChain{input, []RequiredPacket{{ruleset.Packet{Protocol: unix.IPPROTO_ICMP, Source: address("192.0.2.2"), Destination: to("192.0.2.1:0")}, "pings"}}},
			"chain in of table inet filter drops pings (chain in)", ""},
		{DroppingChain{input, []RequiredPacket{{ruleset.Packet{Protocol: unix.IPPROTO_ICMP, Source: address("10.244.2.1"), Destination: to("10.244.1.1:0")}, "pings"}}},
			"", "nft insert rule inet filter in ip saddr 10.244.0.0/16 meta l4proto 1 accept"},
	} {
		got := c.drop.Problem([]netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00::/48")})
		if c.what != "" && got.What != c.what || got.Remedy != c.remedy {
			t.Errorf("got %s: %s\nwant %s: %s", got.What, got.Remedy, c.what, c.remedy)
		}
	}
}

func TestExplainPacketDroppedByFirewall(t *testing.T) {
	p := newPacketExplainer(t, view.Alive)
	f := ruleset.Filtered{Family: "ip", Table: "f", Chain: "forward", Hook: "forward", Certain: true, Cause: "policy drop"}
	p.Filter = func(packet ruleset.Packet, w ruleset.Path) []ruleset.Filtered {
		if packet.Link != "eth0" || w.Hop.Link != "poplin0" {
			return nil
		}
		return []ruleset.Filtered{f}
	}
	const local = "  192.0.2.77\n50% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 192.0.2.77\n"
	want := local + "50% dropped: by chain forward of table ip f (policy drop); to accept it: nft insert rule ip f forward ip saddr 10.244.0.0/16 accept && nft insert rule ip f forward ip daddr 10.244.0.0/16 accept" + inputNote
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
