package hostfit

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func meshConfig(t *testing.T, relay string) *schema.Config {
	c := config(t, "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]", "", "")
	c.Cluster.Overlay.Mesh = true
	c.Cluster.Overlay.Port = 51820
	c.Node(relay).Relay = true
	return c
}

func ruleOf(priority int, from, to string, table, minLength int) Rule {
	return Rule{Priority: priority, From: prefix(from), To: prefix(to), Table: table, MinLength: minLength}
}

func TestVPNInAMesh(t *testing.T) {
	const (
		all     = "0.0.0.0/0"
		own     = "192.0.2.1/32"
		pods    = "ip rule add to 10.244.0.0/16 lookup main priority 99"
		mesh    = "ip rule add to 248.0.0.0/6 lookup main priority 99"
		lan     = " && ip rule add to 192.0.2.0/24 lookup main priority 99"
		replies = "ip route add default via 192.0.2.254 dev eth0 onlink table 100 && " +
			"ip rule add from 192.0.2.1 lookup main suppress_prefixlength 4 priority %[1]d && " +
			"ip rule add from 192.0.2.1 lookup 100 priority %[2]d && " +
			"ip rule add ipproto udp sport 51820 lookup main suppress_prefixlength 4 priority %[1]d && " +
			"ip rule add ipproto udp sport 51820 lookup 100 priority %[2]d"
	)
	exit := ruleOf(100, all, all, 52, 0)
	wgQuick := []Rule{ruleOf(99, all, all, MainTable, 1), exit}
	whole := []Route{{Table: 52, Destination: prefix(all), Link: "vpn"}}
	halves := func(table int) []Route {
		return []Route{
			{Table: table, Destination: prefix("0.0.0.0/1"), Link: "vpn"}, {Table: table, Destination: prefix("128.0.0.0/1"), Link: "vpn"},
		}
	}

	for _, test := range []struct {
		name, relay string
		rules       []Rule
		routes      []Route
		want        string
	}{
		{"exit node", "b", []Rule{exit}, whole, pods + " && " + mesh + lan},
		{"halves in a table", "b", []Rule{exit}, halves(52), pods + " && " + mesh + lan},
		{"only pods exempt", "b", []Rule{ruleOf(99, all, "10.244.0.0/16", MainTable, 0), exit}, whole, mesh + lan},
		{"rule for the node", "b", []Rule{ruleOf(100, own, all, 52, 0)}, whole, pods + lan},
		{"short prefixes suppressed", "b", []Rule{ruleOf(99, all, all, MainTable, 9), exit}, whole, ""},
		{"wg-quick", "b", wgQuick, whole, ""},
		{"OpenVPN", "b", nil, halves(MainTable), ""},
		{"plain relay", "a", nil, nil, ""},
		{"wg-quick on a relay", "a", wgQuick, whole, fmt.Sprintf(replies, 98, 99)},
		{"OpenVPN on a relay", "a", nil, halves(MainTable), fmt.Sprintf(replies, 32764, 32765)},
		{
			"repaired relay", "a", []Rule{ruleOf(98, own, all, MainTable, 5), ruleOf(99, own, all, 100, 0)},
			append(halves(MainTable), Route{Table: 100, Destination: prefix(all), Link: "eth0"}), "",
		},
	} {
		host := plainHost()
		host.Rules = slices.Concat(test.rules, host.Rules)
		host.Routes = append(host.Routes, test.routes...)

		got := ""
		for _, f := range Check(meshConfig(t, test.relay), "a", host) {
			commands, _, _ := strings.Cut(f.Remedy, "  #")
			got += commands
		}
		if got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestOneRemedyForBothFamilies(t *testing.T) {
	c := meshConfig(t, "b")
	c.Cluster.PodCIDRs = append(c.Cluster.PodCIDRs, prefix("fd00:244::/56"))

	host := plainHost()
	vpn("0.0.0.0/0", ruleOf(70, "::/0", "::/0", 52, 0))(&host)
	route(52, "::/0", "fe80::1")(&host)

	got := slices.DeleteFunc(Check(c, "a", host), func(f Finding) bool { return f.Code != "routing-rule" })
	if len(got) != 1 || !strings.Contains(got[0].Remedy, "ip -6 rule add to fd00:244::/56 lookup main priority 69 && ip rule add to 248.") {
		t.Errorf("%+v", got)
	}
}

func TestHostUsesTheRangeOfTheMesh(t *testing.T) {
	host := plainHost()
	host.IgnoresPings = true
	link("fan-250", "250.2.1.1/8")(&host)

	got := Check(meshConfig(t, "b"), "a", host)
	if len(got) != 2 || got[0].Code != "range-overlap" || got[0].takes != (resource{}) || !strings.Contains(got[1].Remedy, "248.0.0.0/6") {
		t.Errorf("%+v", got)
	}
}
