package hostfit

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
)

func TestFamilies(t *testing.T) {
	const (
		ipv4 = "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]"
		ipv6 = `podCIDRs: ["fd00:244::/48"], serviceCIDRs: ["fd00:96::/112"]`
	)
	addIPv6 := func(f *Facts) { f.Links[0].Addresses = append(f.Links[0].Addresses, prefix("2001:db8::1/64")) }
	routeIPv6 := route(MainTable, "::/0", "2001:db8::254")
	onlyIPv6 := all(func(f *Facts) { f.Links[0].Addresses, f.Routes = nil, nil }, addIPv6, routeIPv6)

	for name, c := range map[string]struct {
		host            func(*Facts)
		ranges, service string
		want            []string
	}{
		"IPv4 on IPv6":            {host: onlyIPv6, ranges: ipv4, want: []string{"only IPv4 addresses", "they are for IPv4"}},
		"beside Docker":           {host: all(onlyIPv6, link("docker0", "172.17.0.1/16")), ranges: ipv4, want: []string{"only IPv4", "for IPv4"}},
		"IPv6 on IPv4":            {ranges: ipv6, want: []string{"only IPv6 addresses", "they are for IPv6"}},
		"IPv6 on IPv6":            {host: onlyIPv6, ranges: ipv6},
		"IPv6 that is not listed": {host: all(addIPv6, routeIPv6), ranges: ipv6},
		"IPv6 without a way out":  {host: addIPv6, ranges: ipv6, want: []string{"no default route for IPv6"}},
		"isolated":                {host: func(f *Facts) { f.Routes = nil }, ranges: ipv4},
		"dual stack on IPv4":      {ranges: dualStack, service: "ipFamilyPolicy: RequireDualStack,"},
		"dual stack on IPv6":      {host: onlyIPv6, ranges: dualStack, service: "ipFamilyPolicy: RequireDualStack,"},
		"Service of other family": {ranges: dualStack, service: "ipFamilies: [IPv6],", want: []string{"node ports of default/s"}},
		"disabled":                {host: func(f *Facts) { f.IPv6Disabled = true }, ranges: dualStack, want: []string{"IPv6 is disabled"}},
		"disabled, except on Poplin's links": {
			host: func(f *Facts) { f.IPv6Disabled, f.Managed = true, []netip.Addr{addr("fd00:244::1")} }, ranges: dualStack,
		},
		"disabled, but not needed": {host: func(f *Facts) { f.IPv6Disabled = true }, ranges: ipv4},
		"pool":                     {ranges: dualStack + `, loadBalancerCIDRs: ["2001:db8::f0/124"]`, want: []string{"no IPv6 address"}},
		"pool in a network":        {host: addIPv6, ranges: dualStack + `, loadBalancerCIDRs: ["2001:db8::f0/124"]`},
	} {
		t.Run(name, func(t *testing.T) {
			facts := plainHost()
			if c.host != nil {
				c.host(&facts)
			}
			next := goldentest.Config(t, `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {`+c.ranges+`}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: ["`+facts.addresses()[0].String()+`"]}}
--- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {type: NodePort, `+c.service+` ports: [{port: 80, nodePort: 30000}]}}`)

			got := Problems(Check(next, "a", facts))
			if len(got) != len(c.want) {
				t.Fatalf("got %v, want %q", got, c.want)
			}
			for i, p := range got {
				if p.Code != "family-missing" || p.Critical || !strings.Contains(p.What, c.want[i]) {
					t.Errorf("got %v, want a warning with %q", p, c.want[i])
				}
			}
			if reason := HoldBack(config(t, ipv4, "", ""), next, "a", facts); reason != "" {
				t.Errorf("held back: %s", reason)
			}
		})
	}
}
