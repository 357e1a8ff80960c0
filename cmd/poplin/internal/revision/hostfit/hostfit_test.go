//gate:norace The package has no goroutines.

package hostfit

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

var prefix, addr = netip.MustParsePrefix, netip.MustParseAddr

func plainHost() Facts {
	return Facts{
		Links:     []Link{{Name: "eth0", Addresses: []netip.Prefix{prefix("192.0.2.1/24")}}},
		Routes:    []Route{{Table: MainTable, Destination: prefix("0.0.0.0/0"), Gateway: addr("192.0.2.254"), Link: "eth0"}},
		Rules:     []Rule{{Priority: 32766, From: prefix("0.0.0.0/0"), To: prefix("0.0.0.0/0"), Table: MainTable}},
		Resolvers: []netip.Addr{addr("192.0.2.253")},
		Listeners: []Listener{
			{schema.TCP, netip.MustParseAddrPort("[::]:22"), true}, {schema.TCP, netip.MustParseAddrPort("0.0.0.0:30080"), false},
			{schema.TCP, netip.MustParseAddrPort("127.0.0.1:30081"), false},
		},
		EphemeralPorts: schema.PortRange{First: 32768, Last: 60999},
	}
}

func documents(ranges, cluster string) string {
	return `
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b}, spec: {addresses: [192.0.2.2]}}
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {` + ranges + `,
  externalIPCIDRs: [192.0.2.0/24], loadBalancerCIDRs: [192.0.2.250-192.0.2.254], ` + cluster + `}}`
}

func config(t *testing.T, ranges, cluster, service string) *schema.Config {
	text := documents(ranges, cluster)
	if service != "" {
		text += "\n--- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {selector: {app: s}, " + service + "}}"
	}
	return goldentest.Config(t, text)
}

func link(name, address string) func(*Facts) {
	return func(f *Facts) {
		f.Links = append(f.Links, Link{Name: name, Addresses: []netip.Prefix{prefix(address)}})
	}
}

func route(table int, to, via string) func(*Facts) {
	return func(f *Facts) {
		f.Routes = append(f.Routes, Route{Table: table, Destination: prefix(to), Gateway: addr(via), Link: "eth0"})
	}
}

func onLink(to, link string) func(*Facts) {
	return func(f *Facts) {
		f.Routes = append(f.Routes, Route{Table: MainTable, Destination: prefix(to), Link: link})
	}
}

// vpn adds a table with a default route, a rule for it, and other rules before that.
func vpn(from string, before ...Rule) func(*Facts) {
	return func(f *Facts) {
		route(52, "0.0.0.0/0", "192.0.2.99")(f)
		f.Rules = slices.Concat(before, []Rule{{Priority: 100, From: prefix(from), To: prefix("0.0.0.0/0"), Table: 52}}, f.Rules)
	}
}

var situations = map[string]struct {
	host             func(*Facts)
	cluster, service string
	want             string // code, severity, and whether it is held back
}{
	"plain":                    {service: "type: NodePort, ports: [{port: 22, nodePort: 30081}]"},
	"network in pod range":     {host: link("eth1", "10.244.77.1/24"), want: "range-overlap critical held"},
	"network in service range": {host: link("eth1", "10.96.77.1/24"), want: "range-overlap critical held"},
	"IPv6 network":             {host: link("eth1", "fd00:244:0:7::1/64"), want: "range-overlap critical held"},
	"range in network":         {host: link("eth1", "10.128.0.1/9"), want: "range-overlap warning held"},
	"routed network":           {host: route(MainTable, "10.244.77.0/24", "192.0.2.99"), want: "range-overlap critical held"},
	"route of another table": {
		host: func(f *Facts) { vpn("198.51.100.1/32")(f); route(52, "10.96.77.0/24", "192.0.2.99")(f) }, want: "range-overlap critical held",
	},
	"unused table":          {host: route(52, "10.96.77.0/24", "192.0.2.99")},
	"route to the cluster":  {host: route(MainTable, "10.96.0.0/16", "192.0.2.254"), want: "range-overlap warning held"},
	"route to the underlay": {host: onLink("10.96.0.0/16", "eth0"), want: "range-overlap warning held"},
	"route to a VPN":        {host: onLink("10.96.0.0/16", "wg0"), want: "range-overlap critical held"},
	"wide route":            {host: route(MainTable, "10.0.0.0/8", "192.0.2.99")},
	"route through a node":  {host: route(MainTable, "10.244.2.0/24", "192.0.2.2")},
	"routing daemon":        {host: route(MainTable, "10.244.2.0/24", "192.0.2.99"), cluster: "overlay: {backend: none}"},
	"flannel":               {host: link("flannel.1", "10.244.1.0/32")},
	"nameserver in range":   {host: func(f *Facts) { f.Resolvers[0] = addr("10.96.0.2") }, want: "range-overlap critical held"},
	"cluster's nameserver":  {host: func(f *Facts) { f.Resolvers[0] = addr("10.96.0.10") }},

	"DNS on a gateway": {
		host: route(MainTable, "10.0.0.0/8", "203.0.113.1"), cluster: "dns: {addresses: [203.0.113.1]}", want: "address-taken critical held",
	},
	"DNS in a network": {host: link("eth1", "203.0.113.1/24"), cluster: "dns: {addresses: [203.0.113.9]}", want: "address-taken warning held"},
	"DNS on a nameserver": {
		host:    func(f *Facts) { f.Resolvers[0] = addr("203.0.113.9") },
		cluster: "dns: {addresses: [203.0.113.9]}", want: "address-taken warning held",
	},
	"DNS elsewhere": {cluster: "dns: {addresses: [203.0.113.9]}"},

	"LAN's DNS on the gateway": {
		cluster: "dns: {lan: {zone: lb.test, addresses: [192.0.2.254], allowFrom: [192.0.2.0/24]}}", want: "address-taken critical held",
	},
	"LAN's DNS on the resolver": {
		cluster: "dns: {lan: {zone: lb.test, addresses: [192.0.2.253], allowFrom: [192.0.2.0/24]}}", want: "address-taken critical held",
	},
	"LAN's DNS elsewhere": {cluster: "dns: {lan: {zone: lb.test, addresses: [192.0.2.251], allowFrom: [192.0.2.0/24]}}"},

	"pool has gateway": {
		service: "type: LoadBalancer, loadBalancerIP: 192.0.2.254, ports: [{port: 80}]", want: "address-taken critical held",
	},
	"pool has resolver": {
		service: "type: LoadBalancer, loadBalancerIP: 192.0.2.253, ports: [{port: 80}]", want: "address-taken critical held",
	},
	"DNS frontend":   {service: "externalIPs: [192.0.2.253], ports: [{port: 53, protocol: UDP}]", want: "address-taken warning held"},
	"beside DNS":     {service: "externalIPs: [192.0.2.253], ports: [{port: 80}]"},
	"SSH frontend":   {service: "externalIPs: [192.0.2.1], ports: [{port: 22}]", want: "port-taken critical held"},
	"other listener": {service: "type: NodePort, ports: [{port: 80, nodePort: 30080}]", want: "port-taken warning held"},
	"other protocol": {service: "type: NodePort, ports: [{port: 80, nodePort: 30080, protocol: UDP}]"},
	"source ports":   {cluster: "nodePortRange: 30000-65535", want: "ephemeral-ports critical held"},
	"no node port":   {cluster: "nodePortAddresses: [198.51.100.0/24]", want: "no-node-port-address warning"},

	"exit node":         {host: vpn("0.0.0.0/0"), want: "routing-rule critical"},
	"rule for the node": {host: vpn("192.0.2.1/32"), want: "routing-rule critical"},
	"rule for others":   {host: vpn("198.51.100.1/32")},
	"wg-quick":          {host: vpn("0.0.0.0/0", Rule{From: prefix("0.0.0.0/0"), To: prefix("0.0.0.0/0"), Table: MainTable, MinLength: 1})},
	"no carrier":        {host: func(f *Facts) { f.Links[0].NoCarrier = true }, want: "underlay-down critical"},
	"no forwarding":     {host: func(f *Facts) { f.Links[0].NoForwarding = true }, want: "forwarding-off critical"},
	"no pings":          {host: func(f *Facts) { f.IgnoresPings = true }, want: "pings-ignored warning"},
	"neighbours": {
		host: func(f *Facts) { f.NeighbourTables = []NeighbourTable{{schema.IPv4, 1020, 1024}} }, want: "neighbour-table-full critical",
	},
}

func TestSituations(t *testing.T) {
	for name, s := range situations {
		t.Run(name, func(t *testing.T) {
			facts := plainHost()
			if s.host != nil {
				s.host(&facts)
			}
			before := config(t, "podCIDRs: [172.30.0.0/16], serviceCIDRs: [172.31.0.0/16]", "", "")
			c := config(t, `podCIDRs: [10.244.0.0/16, "fd00:244::/48"], serviceCIDRs: [10.96.0.0/16]`, s.cluster, s.service)

			var got []string
			for _, f := range Check(c, "a", facts) {
				got = append(got, string(f.Code), string(f.Severity()))
			}
			if HoldBack(before, c, "a", facts) != "" {
				got = append(got, "held")
			}
			if strings.Join(got, " ") != s.want {
				t.Errorf("got %v, want %s: %v", got, s.want, Check(c, "a", facts))
			}

			withoutService := *c
			withoutService.Services = nil
			if !MayTake(before, c) || MayTake(c, c) || HoldBack(&withoutService, c, "a", facts) != "" && !MayTake(&withoutService, c) {
				t.Error("MayTake is wrong")
			}

			if reason := HoldBack(nil, c, "a", facts); (reason != "") != strings.HasSuffix(s.want, "critical held") {
				t.Errorf("at the first start: %q", reason)
			}
			facts.Running = true
			if reason := HoldBack(c, c, "a", facts) + HoldBack(nil, c, "a", facts) + HoldBack(c, before, "a", facts); reason != "" {
				t.Errorf("what runs already, or its removal, is held back: %s", reason)
			}
		})
	}
}

// The cluster runs the host's nameserver, and its web page on the same address.
func TestNameserverInPool(t *testing.T) {
	const ranges = "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]"
	service := func(name string, port int) string {
		return fmt.Sprintf(`
--- {apiVersion: v1, kind: Service, metadata: {name: %s, annotations: {metallb.universe.tf/allow-shared-ip: dns}},
  spec: {type: LoadBalancer, loadBalancerIP: 192.0.2.253, selector: {app: dns}, ports: [{port: %d}]}}`, name, port)
	}
	none := goldentest.Config(t, documents(ranges, ""))
	dns := goldentest.Config(t, documents(ranges, "")+service("dns", 53))
	both := goldentest.Config(t, documents(ranges, "")+service("dns", 53)+service("web", 80))

	if HoldBack(none, dns, "a", plainHost()) == "" {
		t.Error("the address of the nameserver is taken without an acknowledgement")
	}
	if reason := HoldBack(dns, both, "a", plainHost()); reason != "" {
		t.Errorf("the second Service is held back: %s", reason)
	}
	if problems := Problems(Check(both, "a", plainHost())); len(problems) > 0 {
		t.Errorf("problems: %v", problems)
	}
}

func TestFreeRange(t *testing.T) {
	for used, want := range map[string]string{
		"0.0.0.0/1": "10.244.0.0/16", "10.244.77.0/24": "10.246.0.0/16", "10.128.0.0/9": "10.0.0.0/16", "10.0.0.0/8": "172.31.0.0/16",
	} {
		facts := plainHost()
		route(MainTable, used, "192.0.2.99")(&facts)
		if got := FreeRange(prefix("10.244.0.0/16"), facts, []netip.Prefix{prefix("10.245.0.0/16")}); got.String() != want {
			t.Errorf("%s: got %s, want %s", used, got, want)
		}
	}
}

// TestEveryCompiledAddressIsChecked puts a gateway on each address that a route, an address or a
// frontend of the compiler's test cases takes. A new field with an address fails here until Check knows it.
func TestEveryCompiledAddressIsChecked(t *testing.T) {
	checked := 0
	paths, _ := filepath.Glob("../../../../../reconciler/compile/testdata/*.txtar")
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var documents string
		for _, f := range archive.Files {
			if strings.HasSuffix(f.Name, ".yaml") && !strings.HasPrefix(f.Name, "before/") {
				documents += "\n---\n" + string(f.Data)
			}
		}

		c := goldentest.Config(t, documents)
		host := compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", MTU: 1500, Addresses: []netip.Addr{addr("192.0.2.1")}}}
		self := view.Self{Name: host.Node, Subnets: c.Cluster.PodCIDRs}

		for _, o := range compile.New().Compile(compile.Input{Config: c, View: view.View{Self: self}, Host: host}).State.Objects() {
			var a netip.Addr
			switch o := o.(type) {
			case object.Route:
				a = o.Destination.Addr()
			case object.Address:
				a = o.Prefix.Addr()
			case object.Element:
				if o.Set == object.SetServices || o.Set == object.SetSpecialServices {
					a = o.Address
				}
			}
			if !a.IsGlobalUnicast() {
				continue
			}

			checked++
			facts := Facts{Routes: []Route{{Table: MainTable, Destination: prefix("0.0.0.0/0"), Gateway: a, Link: "eth0"}}}
			if !slices.ContainsFunc(Check(c, host.Node, facts), func(f Finding) bool { return f.takes.addresses.Contains(a) }) {
				t.Errorf("%s: %s is not checked", path, o)
			}
		}
	}
	if checked < 100 {
		t.Errorf("only %d objects", checked)
	}
}
