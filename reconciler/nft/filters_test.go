package nft

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// TestFiltersAgreeWithTheKernel loads firewalls, unchanged and with rules that
// accept pods, and compares Filters.Drops with the kernel.
func TestFiltersAgreeWithTheKernel(t *testing.T) {
	t.Parallel()
	pods := []string{"ip saddr 10.244.0.0/16 counter accept", "ip daddr 10.244.0.0/16 counter accept"}
	ports := []string{"udp dport 8285 accept", "ip saddr 10.244.0.0/16 udp dport 53 accept"}
	for _, c := range []struct {
		name string
		more map[string][]string
		want string // dropped packets
	}{
		{"docker-20.10", nil, "pod-pod pod-away away-pod"},
		{"docker-20.10", map[string][]string{"DOCKER-USER": pods}, ""},
		{"docker-28", nil, "pod-pod pod-away away-pod"},
		{"docker-28", map[string][]string{"DOCKER-USER": pods}, ""},
		{"ufw", nil, "pod-pod pod-away away-pod dns tunnel gossip"},
		{"ufw", map[string][]string{"ufw-user-forward": pods, "ufw-user-input": ports}, "gossip"},
		{"firewalld", nil, "pod-pod pod-away away-pod dns tunnel gossip"},
		{"firewalld", map[string][]string{"filter_FWD_public_allow": pods, "filter_IN_public_allow": ports}, "gossip"},
		{"plain", nil, "pod-pod pod-away away-pod dns tunnel gossip"},
		{"plain", map[string][]string{"forward": pods, "input": ports}, "gossip"},
		{"plain", map[string][]string{"input": {`iifname "br*" accept`, "ip saddr { 192.0.2.0/24, 198.51.100.0/24 } tcp dport 8286 accept"}}, "pod-pod pod-away away-pod tunnel"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newNetwork(t)
			w.node.loadFirewall(t, c.name, c.more)
			w.agreeOnDrops(t, c.want)
		})
	}
}

func (w *network) agreeOnDrops(t *testing.T, want string) {
	filters, err := w.target.Filters()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = filters.Close() }()
	pod, peer := "10.244.1.2", "192.0.2.100"
	got := ""
	for _, p := range []struct {
		name, from, to string
		in, out        string
		sender         *netns
		protocol       schema.Protocol
		port           uint16
	}{
		{"pod-pod", pod, podsB[0], "br0", "br0", w.podA, schema.TCP, 8080},
		{"pod-away", pod, podsC[0], "br0", "eth0", w.podA, schema.TCP, 8080},
		{"away-pod", podsC[0], pod, "eth0", "br0", w.podC, schema.TCP, 8080},
		{"dns", pod, bridge[0], "br0", "", w.podA, schema.UDP, 53},
		{"tunnel", peer, nodes[0], "eth0", "", w.client, schema.UDP, 8285},
		{"gossip", peer, nodes[0], "eth0", "", w.client, schema.TCP, 8286},
		{"ssh", peer, nodes[0], "eth0", "", w.client, schema.TCP, 22},
	} {
		packet := ruleset.Packet{Protocol: p.protocol, Source: address(p.from), Destination: addressPort(p.to, p.port), Link: p.in}
		path := ruleset.Path{Destination: packet.Destination, Hop: ruleset.Hop{Link: p.out, Local: p.out == ""}}
		var drops []ruleset.Filtered
		if err := w.node.do(func() error { // link indexes are specific to the namespace
			drops = filters.Drops(packet, path)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for _, d := range drops {
			if !d.Certain {
				t.Errorf("%s: %+v is not certain", p.name, d)
			}
		}
		kernel := w.node.isDropped(t, packet, path.Hop, p.sender)
		if kernel != (len(drops) > 0) {
			t.Errorf("%s: dropped by the kernel: %v; filters that drop it: %+v", p.name, kernel, drops)
		}
		if kernel {
			got += p.name + " "
		}
	}
	if got != want && got != want+" " {
		t.Errorf("dropped: %s, not %s", got, want)
	}
}

// isDropped sends packets and reports whether they are lost between the first
// and the last chain of their hook.
func (n *netns) isDropped(t *testing.T, p ruleset.Packet, to ruleset.Hop, sender *netns) bool {
	t.Helper()
	conn, err := nftables.New(nftables.WithNetNSFd(n.fd))
	if err != nil {
		t.Fatal(err)
	}
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "counting"})
	defer func() {
		conn.DelTable(table)
		if err := conn.Flush(); err != nil {
			t.Error(err)
		}
	}()
	hook := nftables.ChainHookForward
	if to.Local {
		hook = nftables.ChainHookInput
	}
	chains := map[string]*nftables.Chain{}
	for name, priority := range map[string]nftables.ChainPriority{"first": -400, "last": 400} {
		chains[name] = conn.AddChain(&nftables.Chain{Name: name, Table: table, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: &priority})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chains[name], Exprs: ruleset.Join(
			ruleset.Compare(expr.CmpOpEq, ruleset.Source(schema.IPv4), p.Source.AsSlice()),
			ruleset.Compare(expr.CmpOpEq, ruleset.Destination(schema.IPv4), p.Destination.Addr().AsSlice()),
			ruleset.ProtocolIs(uint8(p.Protocol)), ruleset.Rule{&expr.Counter{}})})
	}
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	seen := func(name string) uint64 {
		rules, err := conn.GetRules(table, chains[name])
		if err != nil {
			t.Fatal(err)
		}
		return rules[0].Exprs[len(rules[0].Exprs)-1].(*expr.Counter).Packets
	}
	network := map[schema.Protocol]string{schema.TCP: "tcp", schema.UDP: "udp"}[p.Protocol]
	eventually(t, "packets reach the first chain", func() bool {
		if err := sender.do(func() error {
			c, err := net.DialTimeout(network, p.Destination.String(), 10*time.Millisecond)
			if err != nil {
				return nil // no reply arrives
			}
			_, _ = c.Write([]byte("x"))
			return c.Close()
		}); err != nil {
			t.Fatal(err)
		}
		return seen("first") > 1
	})
	return seen("last") == 0 // one of two packets has arrived by now, or none will
}

// TestUncertainFilters checks that a result that depends on something unknown
// is not certain. The packet is the first one of any TCP connection.
func TestUncertainFilters(t *testing.T) {
	mark := ruleset.Rule{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, &expr.Cmp{Register: 1, Data: []byte{1, 0, 0, 0}}}
	setMark := ruleset.Rule{&expr.Immediate{Register: 1, Data: []byte{1, 0, 0, 0}}, &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1}}
	queue := ruleset.Rule{&expr.Target{Name: "NFQUEUE", Info: &xt.Unknown{0, 0, 0, 0, 0, 0, 0, 0}}}
	for _, c := range []struct {
		first  ruleset.Rule
		text   string // the rest of the rule
		policy nftables.ChainPolicy
		want   string
	}{
		{nil, "counter", nftables.ChainPolicyDrop, "drops"},
		{nil, "counter", nftables.ChainPolicyAccept, ""},
		{nil, "drop", nftables.ChainPolicyAccept, "drops"},
		{mark, "accept", nftables.ChainPolicyDrop, "may drop"},
		{mark, "drop", nftables.ChainPolicyAccept, "may drop"},
		{mark, "drop", nftables.ChainPolicyDrop, "drops"},
		{setMark, "counter", nftables.ChainPolicyDrop, "drops"},
		{queue, "", nftables.ChainPolicyDrop, "may drop"}, // another program decides
		{nil, "limit rate 3/minute drop", nftables.ChainPolicyAccept, "may drop"},
		{nil, "tcp dport 80 accept", nftables.ChainPolicyDrop, "may drop"},
		{nil, "tcp dport { 80, 443 } accept", nftables.ChainPolicyDrop, "may drop"},
		{nil, "tcp dport vmap { 80 : accept, 443 : accept }", nftables.ChainPolicyDrop, "may drop"},
		{nil, "udp dport 53 accept", nftables.ChainPolicyDrop, "drops"},
	} {
		n := newNetns(t)
		x := target(t, n)
		before, err := x.OtherChanges()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := nftables.New(nftables.WithNetNSFd(n.fd))
		if err != nil {
			t.Fatal(err)
		}
		table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: "mine"})
		chain := conn.AddChain(&nftables.Chain{Table: table, Name: "c", Type: nftables.ChainTypeFilter,
			Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter, Policy: &c.policy})
		rest := (&firewall{t: t, conn: conn, table: table}).parse(c.text)
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: ruleset.Join(c.first, rest)})
		if err := conn.Flush(); err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		if after, err := x.OtherChanges(); after == before || err != nil {
			t.Errorf("%s: the change was not noticed: %v", c.text, err)
		}
		filters, err := x.Filters()
		if err != nil {
			t.Fatal(err)
		}
		packet := ruleset.Packet{Protocol: schema.TCP, Source: address(podsA[0]), Destination: addressPort(podsC[0], 0), Link: "br0"}
		got := ""
		for _, f := range filters.Drops(packet, ruleset.Path{Destination: packet.Destination, Hop: ruleset.Hop{Link: "eth0"}}) {
			got = map[bool]string{true: "drops", false: "may drop"}[f.Certain]
		}
		if got != c.want {
			t.Errorf("%d expressions, %s, policy %d: %q, not %q", len(c.first), c.text, c.policy, got, c.want)
		}
		if err := filters.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestExemptFromDockerPolicy(t *testing.T) {
	t.Parallel()
	const all = "pod-pod pod-away away-pod"
	pods := []netip.Prefix{netip.MustParsePrefix("10.244.0.0/15"), netip.MustParsePrefix("fd00::/48")}
	for _, c := range []struct {
		firewalls     string
		more          map[string][]string
		with, without string // dropped packets
	}{
		{"docker-20.10", nil, "", all},
		{"docker-28", map[string][]string{"DOCKER-USER": {`iifname "eth0" drop`}}, "away-pod", all},
		{"docker-28 ufw", nil, all + " dns tunnel gossip", all + " dns tunnel gossip"},
	} {
		t.Run(c.firewalls, func(t *testing.T) {
			w := newNetwork(t)
			for name := range strings.FieldsSeq(c.firewalls) {
				w.node.loadFirewall(t, name, c.more)
			}
			exempt := func(ranges []netip.Prefix) uint64 {
				if err := w.target.ExemptFromDockerPolicy(ranges); err != nil {
					t.Fatal(err)
				}
				changes, err := w.target.OtherChanges()
				if err != nil {
					t.Fatal(err)
				}
				return changes
			}
			if first, second := exempt(pods), exempt(pods); first != second {
				t.Error("the second call changed rules")
			}
			w.agreeOnDrops(t, c.with)
			exempt(nil)
			w.agreeOnDrops(t, c.without)
		})
	}
}
