package hostfit

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestMissingModules(t *testing.T) {
	const (
		ipv4  = "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]"
		fails = "kernel-module-missing critical"
	)
	vxlan := Feature{Module: ModuleVXLAN, Option: "VXLAN"}
	tun := Feature{Module: ModuleTUN, Option: "TUN"}
	wireguard := Feature{Module: ModuleWireGuard, Option: "WIREGUARD"}
	fib6 := Feature{Module: "nft_fib_ipv6", Option: "NFT_FIB_IPV6", Family: schema.IPv6}

	for name, c := range map[string]struct {
		missing               []Feature
		ranges, backend, want string
	}{
		"switch to vxlan":        {[]Feature{vxlan}, ipv4, "vxlan", fails + " held"},
		"switch to udp":          {[]Feature{tun}, ipv4, "udp", fails + " held"},
		"switch to wireguard":    {[]Feature{wireguard, tun}, ipv4, "wireguard", fails + " held"},
		"wireguard in userspace": {[]Feature{wireguard}, ipv4, "wireguard", ""},
		"wireguard in kernel":    {[]Feature{tun}, ipv4, "wireguard", ""},
		"not needed":             {[]Feature{vxlan, tun, fib6, {Module: ModuleHash}}, ipv4, "host-gw", ""},
		"new family":             {[]Feature{fib6}, dualStack, "host-gw", fails + " held"},
		"missing before":         {[]Feature{{Module: "nft_nat", Option: "NFT_NAT"}}, ipv4, "vxlan", fails},
		"conntrack":              {[]Feature{{Module: ModuleConntrack, Option: "NF_CT_NETLINK"}}, ipv4, "vxlan", "kernel-module-missing warning"},
	} {
		t.Run(name, func(t *testing.T) {
			facts := plainHost()
			facts.Missing = c.missing
			next := config(t, c.ranges, "overlay: {backend: "+c.backend+"}", "")

			if got := summarize(config(t, ipv4, "overlay: {backend: host-gw}", ""), next, facts); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			for _, p := range Check(next, "a", facts) {
				f := c.missing[0]
				if !strings.Contains(p.What, f.Module+" (CONFIG_"+f.Option+")") || !strings.Contains(p.Remedy, "linux-modules-extra") {
					t.Errorf("it lacks the module, the option or the package: %v", p.Problem)
				}
			}
		})
	}
}

func TestFirewallNeedsItsModule(t *testing.T) {
	const ranges = "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]"
	facts := plainHost()
	facts.Missing = []Feature{FirewallFeatures.Fib}

	for _, c := range []struct{ before, after, want string }{
		{"off", "off", ""},
		{"off", "audit", "kernel-module-missing warning"},
		{"audit", "enforce", "kernel-module-missing warning held"},
		{"enforce", "enforce", "kernel-module-missing warning"},
	} {
		with := func(mode string) *schema.Config { return config(t, ranges, `firewall: {mode: "`+mode+`"}`, "") }
		if got := summarize(with(c.before), with(c.after), facts); got != c.want {
			t.Errorf("%s → %s: got %q, want %q", c.before, c.after, got, c.want)
		}
	}
}
