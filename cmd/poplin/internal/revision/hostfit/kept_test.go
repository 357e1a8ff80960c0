package hostfit

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// summarize returns the codes and severities of the findings, and when the revision is held back.
func summarize(before, next *schema.Config, facts Facts) string {
	var got []string
	for _, p := range Problems(Check(next, "a", facts)) {
		got = append(got, string(p.Code), string(p.Severity()))
	}
	if HoldBack(before, next, "a", facts) != "" {
		got = append(got, "held")
	}
	if HoldBack(nil, next, "a", facts) != "" {
		got = append(got, "at first")
	}
	return strings.Join(got, " ")
}

func all(changes ...func(*Facts)) func(*Facts) {
	return func(f *Facts) {
		for _, change := range changes {
			change(f)
		}
	}
}

func onLoopback(address string) func(*Facts) {
	return func(f *Facts) {
		f.Links = append(f.Links, Link{Name: "lo", Addresses: []netip.Prefix{prefix(address)}, Local: true})
	}
}

func TestWhatTheHostKeeps(t *testing.T) {
	const (
		pinned = `
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: a}, spec: {node: a, cidrs: [10.244.1.0/24, "fd00:244:0:1::/64"]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: b}, spec: {node: b, cidrs: [10.244.2.0/24, "fd00:244:0:2::/64"]}}`
		service = "\n--- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {selector: {app: s}, "
		pool    = service + "type: LoadBalancer, loadBalancerIP: 192.0.2.251, "

		kept  = "range-overlap warning"
		taken = "range-overlap critical held at first"
	)
	card := func(f *Facts) { f.Cards = []string{"eth1"} }
	nameserver := func(f *Facts) { f.Resolvers[0] = addr("10.244.1.77") }
	source := func(f *Facts) {
		f.Protected = []Server{{Name: "git:22", Address: netip.MustParseAddrPort("10.244.1.77:22"), IsSource: true}}
	}

	for name, c := range map[string]struct {
		host                     func(*Facts)
		cluster, documents, want string
	}{
		"route to a veth":       {host: onLink("10.244.1.77/32", "veth0"), want: kept},
		"in a pinned subnet":    {host: onLink("10.244.1.77/32", "veth0"), documents: pinned, want: kept},
		"IPv6 route":            {host: onLink("fd00:244:0:1::77/128", "veth0"), want: kept},
		"small network":         {host: link("br0", "10.244.1.65/28"), want: kept},
		"nameserver there":      {host: all(link("br0", "10.244.1.65/28"), nameserver), want: kept},
		"source there":          {host: all(link("br0", "10.244.1.65/28"), source), want: kept + " held"},
		"nobody claims it":      {host: link("br0", "10.244.77.1/24"), documents: pinned, want: kept},
		"card that is open":     {host: all(link("eth1", "10.244.1.65/28"), card), cluster: "guardedLinks: underlay", want: kept},
		"address in pod range":  {host: onLoopback("10.244.9.9/32"), want: kept},
		"address among Service": {host: onLoopback("10.96.9.9/32"), want: kept},
		"table before main": {
			host: func(f *Facts) {
				f.Routes = append(f.Routes, Route{Table: 52, Destination: prefix("10.244.77.0/24"), Link: "wg0"})
				f.Rules = append([]Rule{{Priority: 100, From: prefix("0.0.0.0/0"), To: prefix("0.0.0.0/0"), Table: 52}}, f.Rules...)
			},
			want: kept,
		},

		"a node may claim it":   {host: link("br0", "10.244.77.1/24"), want: taken},
		"a node has it":         {host: link("br0", "10.244.2.1/24"), documents: pinned, want: taken},
		"address of the bridge": {host: onLink("10.244.1.1/32", "veth0"), documents: pinned, want: taken},
		"through the underlay":  {host: onLink("10.244.1.77/32", "eth0"), want: taken},
		"card that is guarded":  {host: all(link("eth1", "10.244.1.65/28"), card), want: taken},
		"route among Services":  {host: onLink("10.96.1.77/32", "veth0"), want: taken},

		"pool on loopback": {host: onLoopback("192.0.2.251/32"), documents: pool + "ports: [{port: 80}]}}"},
		"its port of SSH": {
			host: onLoopback("192.0.2.251/32"), documents: pool + "ports: [{port: 22}]}}", want: "port-taken critical held at first",
		},
		"pool on a card": {
			host: link("eth1", "192.0.2.251/32"), documents: pool + "ports: [{port: 80}]}}", want: "address-taken critical held at first",
		},
		"cluster IP with SSH": {
			host: onLoopback("10.96.9.9/32"), documents: service + "clusterIP: 10.96.9.9, ports: [{port: 22}]}}",
			want: kept + " port-taken critical held at first",
		},
		"few source ports before": {
			host: func(f *Facts) { f.EphemeralPorts = schema.PortRange{First: 32700, Last: 33400} }, want: "ephemeral-ports warning",
		},
	} {
		t.Run(name, func(t *testing.T) {
			facts := plainHost()
			c.host(&facts)
			before := config(t, "podCIDRs: [172.30.0.0/16], serviceCIDRs: [172.31.0.0/16]", "nodePortRange: 20000-21000", "")
			next := goldentest.Config(t, documents(dualStack, c.cluster)+c.documents)

			if got := summarize(before, next, facts); got != c.want {
				t.Errorf("got %q, want %q: %v", got, c.want, Check(next, "a", facts))
			}
		})
	}
}
