//gate:norace The package has no goroutines.

package filters

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// TestException checks that the commands of each program name the source, so that they lift no other ban.
func TestException(t *testing.T) {
	const rich = "--zone=drop --add-rich-rule='rule priority=-32768 family=ipv4 source address=192.0.2.9 port port=22 protocol=tcp accept'"
	packet := ruleset.Packet{
		Protocol: schema.TCP, Source: netip.MustParseAddr("192.0.2.9"), Destination: netip.MustParseAddrPort("10.244.1.2:22"),
	}

	for _, c := range []struct{ chain, cause, want string }{ // the chain is: family, table, name, hook, visited chains
		{"inet bans in input", "chain in", "nft insert rule inet bans in ip saddr 192.0.2.9 ip daddr 10.244.1.2 tcp dport 22 accept"},
		{"ip f out forward", "policy drop", "nft insert rule ip f out ip saddr 192.0.2.9 ip daddr 10.244.1.2 tcp dport 22 accept && " +
			"nft insert rule ip f out ip saddr 10.244.1.2 ip daddr 192.0.2.9 ct state established accept"},
		{"ip filter INPUT input f2b-sshd", "chain f2b-sshd", "iptables -I INPUT -s 192.0.2.9 -d 10.244.1.2 -p tcp --dport 22 -j ACCEPT"},
		{"ip raw PREROUTING prerouting", "", "iptables -I PREROUTING -t raw -s 192.0.2.9 -d 10.244.1.2 -p tcp --dport 22 -j ACCEPT"},
		{"ip filter FORWARD forward DOCKER-USER", "", "iptables -I DOCKER-USER -s 192.0.2.9 -d 10.244.1.2 -p tcp --dport 22 -j ACCEPT"},
		{"ip filter INPUT input ufw-user-input", "", "ufw prepend allow from 192.0.2.9 to 10.244.1.2 port 22 proto tcp"},
		{"ip filter FORWARD forward ufw-user-forward", "", "ufw route prepend allow from 192.0.2.9 to 10.244.1.2 port 22 proto tcp"},
		{"inet firewalld filter_INPUT input filter_IN_drop_pre filter_IN_drop", "",
			"firewall-cmd " + rich + " && firewall-cmd --permanent " + rich},
		{"inet firewalld filter_FORWARD forward filter_FWD_public", "", ""},
		{"ip docker-bridges raw-PREROUTING prerouting", "", ""},
	} {
		words := strings.Fields(c.chain)
		f := ruleset.Filtered{Family: words[0], Table: words[1], Chain: words[2], Hook: words[3], Visited: words[4:], Cause: c.cause}
		if got := Exception(f, packet, nil); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.chain, got, c.want)
		}
	}
}
