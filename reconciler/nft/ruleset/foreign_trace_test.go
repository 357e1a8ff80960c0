package ruleset

import (
	"net"
	"net/netip"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/poplin-net/poplin/schema"
)

// oneRule is a chain of another program.
type oneRule struct {
	ForeignRules
	rule Rule
}

func (o oneRule) Rules(*nftables.Table, string) ([]*nftables.Rule, error) {
	return []*nftables.Rule{{Exprs: o.rule}}, nil
}

func baseChain(hook *nftables.ChainHook, priority nftables.ChainPriority) *nftables.Chain {
	table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "other"}
	return &nftables.Chain{Table: table, Name: "c", Hooknum: hook, Priority: &priority, Policy: new(nftables.ChainPolicyAccept)}
}

func publishedPacket() Packet {
	return Packet{Protocol: schema.TCP, Source: netip.MustParseAddr("192.0.2.9"), Destination: netip.MustParseAddrPort("192.0.2.1:8081")}
}

// TestTraceTranslation has the targets of iptables. The lab script restricted_ports has those of nft.
func TestTraceTranslation(t *testing.T) {
	box, both := net.IP{172, 30, 0, 2}, uint(xt.NatRangeMapIPs|xt.NatRangeProtoSpecified)
	dnat := func(r xt.NatRange) expr.Any { return &expr.Target{Name: "DNAT", Info: &xt.NatRange2{NatRange: r}} }
	published := dnat(xt.NatRange{Flags: both, MinIP: box, MaxIP: box, MinPort: 80, MaxPort: 80})
	redirect := &xt.NatIPv4MultiRangeCompat{{Flags: uint(xt.NatRangeProtoSpecified), MinPort: 9, MaxPort: 9}}

	p, base := publishedPacket(), baseChain(nftables.ChainHookPrerouting, -100)
	for i, c := range []struct {
		rule Rule
		want netip.AddrPort // zero if it is uncertain
	}{
		{Rule{published}, netip.MustParseAddrPort("172.30.0.2:80")},
		{Rule{dnat(xt.NatRange{Flags: uint(xt.NatRangeMapIPs), MinIP: box, MaxIP: box})}, netip.MustParseAddrPort("172.30.0.2:8081")},
		{Rule{&expr.Target{Name: "REDIRECT", Info: redirect}}, netip.AddrPortFrom(netip.Addr{}, 9)},
		{Rule{dnat(xt.NatRange{Flags: both, MinIP: box, MaxIP: box, MinPort: 80, MaxPort: 89})}, netip.AddrPort{}},
		{Rule{&expr.Match{Name: "statistic", Info: &xt.Unknown{}}, published}, netip.AddrPort{}},
		{Rule{&expr.Target{Name: "NETMAP"}}, netip.AddrPort{}},
	} {
		got, translates := TraceTranslation(oneRule{rule: c.rule}, base, p, Path{Destination: p.Destination})
		if !translates || got.To != c.want || got.Certain != (c.want.Port() != 0) {
			t.Errorf("%d: %t, %+v", i, translates, got)
		}
	}
}

// TestTraceFilter checks which hooks a packet passes, and which destination each chain sees.
func TestTraceFilter(t *testing.T) {
	path := Path{Destination: netip.MustParseAddrPort("172.30.0.2:80"), Translated: true, Hop: Hop{Link: "br0"}}

	for i, c := range []struct {
		base *nftables.Chain
		sent bool
		sees string
	}{
		{baseChain(nftables.ChainHookPrerouting, -150), false, "192.0.2.1"},
		{baseChain(nftables.ChainHookPrerouting, 0), false, "172.30.0.2"},
		{baseChain(nftables.ChainHookInput, 0), false, ""},
		{baseChain(nftables.ChainHookForward, -150), false, "172.30.0.2"},
		{baseChain(nftables.ChainHookPostrouting, 0), false, "172.30.0.2"},
		{baseChain(nftables.ChainHookOutput, 0), false, ""},
		{baseChain(nftables.ChainHookOutput, -150), true, "192.0.2.1"},
		{baseChain(nftables.ChainHookOutput, 0), true, "172.30.0.2"},
		{baseChain(nftables.ChainHookForward, 0), true, ""},
	} {
		for _, to := range []string{"192.0.2.1", "172.30.0.2"} {
			p := publishedPacket()
			p.Sent = c.sent
			rule := Join(Compare(expr.CmpOpEq, Destination(schema.IPv4), netip.MustParseAddr(to).AsSlice()), drop())

			if got, drops := TraceFilter(oneRule{rule: rule}, c.base, p, path); drops != (to == c.sees) || got.Certain != drops {
				t.Errorf("%d, a rule for %s: %t, %+v", i, to, drops, got)
			}
		}
	}
}
