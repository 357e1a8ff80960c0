package hostfit

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// twoLinks returns a host whose second link has a router of its own, in table 100.
func twoLinks(rules ...Rule) Facts {
	f := plainHost()
	f.Links = append(f.Links, Link{Name: "eth1", Addresses: []netip.Prefix{prefix("198.51.100.1/24")}})
	f.Routes = append(f.Routes,
		Route{Table: MainTable, Destination: prefix("192.0.2.0/24"), Link: "eth0"},
		Route{Table: MainTable, Destination: prefix("198.51.100.0/24"), Link: "eth1"},
		Route{Table: 100, Destination: prefix("198.51.100.0/24"), Link: "eth1"},
		Route{Table: 100, Destination: prefix("0.0.0.0/0"), Gateway: addr("198.51.100.254"), Link: "eth1"})

	for _, r := range rules {
		if r.Link != "" || r.Mark != 0 {
			f.SpecialRules = append(f.SpecialRules, r)
		} else {
			f.Rules = append([]Rule{r}, f.Rules...)
		}
	}
	return f
}

func ruleFrom(source string) Rule {
	return Rule{Priority: 10, From: prefix(source), To: prefix("0.0.0.0/0"), Table: 100}
}

func TestClientRoutes(t *testing.T) {
	const (
		service  = "{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {selector: {app: s}, ports: [{port: 80}], "
		balancer = service + "type: LoadBalancer}}"
		detour   = "should leave by eth1 via 198.51.100.254, but leave by eth0 via 192.0.2.254: routing rule 10 "
	)
	all, own := prefix("0.0.0.0/0"), ruleFrom("198.51.100.1/32")
	marked := Rule{Priority: 9, From: all, To: all, Table: 100, Mark: 100}
	podsToMain := Rule{Priority: 5, From: all, To: prefix("10.244.0.0/16"), Table: MainTable}
	strict := func(f Facts) Facts {
		f.Links[1].StrictReversePath = true
		return f
	}

	floating := twoLinks(ruleFrom("203.0.113.5/32"))
	floating.Links[0].Addresses = append(floating.Links[0].Addresses, prefix("203.0.113.5/32"))
	floating.Routes[len(floating.Routes)-1].Gateway, floating.Routes[len(floating.Routes)-1].Link = addr("192.0.2.254"), "eth0"
	vpnToMain := Rule{Priority: 3, From: all, To: all, Table: MainTable, Mark: 0x80000}

	for name, c := range map[string]struct {
		host              Facts
		cluster, document string
		want              []string // a part of each problem
	}{
		"no rules":             {host: twoLinks(), document: balancer},
		"rule for the address": {host: twoLinks(ruleFrom("198.51.100.240/32")), document: balancer, want: []string{detour}},
		"rule for its link":    {host: twoLinks(own), document: balancer, want: []string{detour}},
		"marked replies":       {host: twoLinks(own, marked), document: balancer},
		"strict":               {host: strict(twoLinks(own)), document: balancer, want: []string{"strict rp_filter drops the requests"}},
		"strict, marked":       {host: strict(twoLinks(own, marked)), document: balancer, want: []string{"strict rp_filter on eth1"}},
		"unused pool":          {host: twoLinks(ruleFrom("198.51.100.0/24")), document: service + "type: ClusterIP}}"},
		"node port elsewhere":  {host: twoLinks(own), document: service + "type: NodePort}}"},
		"node port": {
			host: twoLinks(own), cluster: "nodePortAddresses: [all]", document: service + "type: NodePort}}", want: []string{detour},
		},
		"external IP": {
			host: twoLinks(ruleFrom("203.0.113.0/24")), document: service + "externalIPs: [203.0.113.5]}}", want: []string{detour},
		},
		"host port": {
			host: twoLinks(own), want: []string{detour},
			document: "{apiVersion: v1, kind: Pod, metadata: {name: p}, " +
				"spec: {nodeName: a, containers: [{ports: [{containerPort: 80, hostPort: 80, hostIP: 198.51.100.1}]}]}}",
		},
		"rule for the network": {
			host: twoLinks(ruleFrom("198.51.100.0/24")), document: balancer, want: []string{detour, "sends requests", "does not answer ARP"},
		},
		"rule for the incoming link": {
			host: twoLinks(Rule{Priority: 10, From: all, To: all, Table: 100, Link: "eth1"}), document: balancer,
			want: []string{"sends requests", "does not answer ARP"},
		},
		"floating address": {host: floating, document: service + "externalIPs: [203.0.113.5]}}"},
		"mark of a VPN": {
			host: twoLinks(ruleFrom("10.244.0.0/16"), podsToMain, vpnToMain), document: service + "type: NodePort}}",
			want: []string{"routing rule 10 (from 10.244.0.0/16"},
		},
		"rule for pods": {
			host: twoLinks(ruleFrom("10.244.0.0/16"), podsToMain), document: service + "type: NodePort}}",
			want: []string{"by eth0 via 192.0.2.254, but leave by eth1 via 198.51.100.254: routing rule 10 (from 10.244.0.0/16"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			config := goldentest.Config(t, `
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16],
  externalIPCIDRs: [203.0.113.0/24], loadBalancerCIDRs: [198.51.100.240], `+c.cluster+"}}\n--- "+c.document)

			got := Problems(Check(config, "a", c.host))
			if len(got) != len(c.want) {
				t.Fatalf("got %v, want %q", got, c.want)
			}
			for i, p := range got {
				if p.Code != "client-route" || p.WithSeverity().Critical || !strings.Contains(p.What, c.want[i]) {
					t.Errorf("got %v, want a warning with %q", p, c.want[i])
				}
			}
			if reason := HoldBack(nil, config, "a", c.host); reason != "" {
				t.Errorf("held back: %s", reason)
			}
		})
	}
}

func TestPathProblems(t *testing.T) {
	host := twoLinks(ruleFrom("198.51.100.1/32"))
	for client, want := range map[string]int{"203.0.113.9": 1, "198.51.100.9": 0, "192.0.2.9": 0} {
		if got := host.PathProblems(addr(client), addr("198.51.100.240"), prefix("10.244.0.0/16")); len(got) != want {
			t.Errorf("client %s: %v", client, got)
		}
	}
}
