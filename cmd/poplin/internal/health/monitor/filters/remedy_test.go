package filters

import (
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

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
			"firewall-cmd --zone=trusted --add-source=10.244.0.0/16 && firewall-cmd --permanent --zone=trusted --add-source=10.244.0.0/16"},
		{DroppingChain{input, []RequiredPacket{dns, tunnel}}, "chain in of table inet filter drops DNS queries of pods (port 53), the overlay (port 8285) (chain in)",
			"nft insert rule inet filter in ip saddr 10.244.0.0/16 udp dport 53 accept && nft insert rule inet filter in ip saddr 10.244.0.0/16 tcp dport 53 accept && nft insert rule inet filter in udp dport 8285 accept"},
		{DroppingChain{withChain(ip, "filter", "INPUT", ""), []RequiredPacket{dns, tunnel}}, "",
			"iptables -I INPUT -s 10.244.0.0/16 -p udp --dport 53 -j ACCEPT && iptables -I INPUT -s 10.244.0.0/16 -p tcp --dport 53 -j ACCEPT && iptables -I INPUT -p udp --dport 8285 -j ACCEPT"},
		{DroppingChain{withChain(ip, "filter", "INPUT", "ufw-user-input"), []RequiredPacket{dns, tunnel}}, "",
			"ufw allow from 10.244.0.0/16 to any port 53 proto udp && ufw allow from 10.244.0.0/16 to any port 53 proto tcp && ufw allow 8285/udp"},
		{DroppingChain{withChain(input, "firewalld", "filter_INPUT", ""), []RequiredPacket{dns, tunnel}}, "",
			"firewall-cmd --zone=trusted --add-source=10.244.0.0/16 && firewall-cmd --permanent --zone=trusted --add-source=10.244.0.0/16 && " +
				"firewall-cmd --add-port=8285/udp && firewall-cmd --permanent --add-port=8285/udp"},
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
