package services

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/view"
)

var siteNodes = []string{"home-1", "home-2", "office-1", "vps"}

// siteCase is a mesh of siteNodes. All but the relay vps have the network 192.168.1.0/24.
type siteCase struct {
	bound, unlabelled, noMesh, local bool

	routers string // of each node, a letter for each router; default: a,a,b

	endpointOn string
	failed     string // prefix of the names

	announcers string
	ambiguous  bool
}

func (c siteCase) documents() string {
	zones := ""
	if c.bound {
		zones = "{range: 192.168.1.224/27, zones: [home]}"
	}
	text := `--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16],
  serviceCIDRs: [10.96.0.0/16], overlay: {backend: wireguard, mesh: true},
  loadBalancerCIDRs: [192.168.1.224/27], loadBalancerZones: [` + zones + "]}}\n"

	for i, name := range siteNodes {
		labels := "topology.kubernetes.io/zone: " + strings.Split(name, "-")[0]
		if c.unlabelled {
			labels = ""
		}

		spec := "publicKey: " + base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{byte(i + 9)}, 32))
		if name == "vps" {
			spec += ", relay: true, addresses: [203.0.113.10]"
		}
		text += fmt.Sprintf(`--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: %s, labels: {%s}}, spec: {%s}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: %[1]s}, spec: {node: %[1]s, cidrs: [10.244.%[4]d.0/24]}}
`, name, labels, spec, i)
	}
	return text
}

func (c siteCase) isFailed(node string) bool {
	return c.failed != "" && strings.HasPrefix(node, c.failed)
}

func (c siteCase) view(self string) view.View {
	var v view.View
	routers := strings.Split(cmp.Or(c.routers, "a,a,b")+",", ",")

	for i, name := range siteNodes {
		p := record.Peer{Name: name, State: record.Alive, Subnets: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", i))}}
		p.Pools = map[netip.Addr]bool{netip.MustParseAddr("192.168.1.224"): name != "vps"}
		if !c.noMesh {
			p.Inner = []netip.Addr{p.Subnets[0].Addr().Next()}
		}

		p.Routers = strings.Split(routers[i], "")
		if c.isFailed(name) {
			p.State = record.Failed
		}

		if name == self {
			v.Self = view.Self{Name: name, Subnets: p.Subnets, Pools: p.Pools, Conditions: view.Conditions{Routers: p.Routers}}
		} else {
			v.Peers = append(v.Peers, p)
		}
	}
	return v
}

// deviceService returns a Service whose endpoint is a device beside a node.
func deviceService(name, spec, node string) string {
	return fmt.Sprintf(`--- {apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {ports: [{port: 80}], %s}}
--- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, ports: [{port: 80}],
  metadata: {name: %[1]s, labels: {kubernetes.io/service-name: %[1]s}, annotations: {poplin/reach: through-node}},
  endpoints: [{addresses: [192.168.1.5], nodeName: %[3]s}]}
`, name, spec, node)
}

func TestAddressesStayAtTheirSite(t *testing.T) {
	const home, all = "home-1 home-2", "home-1 home-2 office-1"

	for name, c := range map[string]siteCase{
		"bound":               {bound: true, endpointOn: "office-1", announcers: home},
		"bound, Local":        {bound: true, local: true, endpointOn: "office-1", announcers: home},
		"bound, node down":    {bound: true, endpointOn: "vps", failed: "home-1", announcers: "home-2"},
		"bound, site down":    {bound: true, endpointOn: "vps", failed: "home"},
		"twins":               {endpointOn: "office-1", announcers: "office-1", ambiguous: true},
		"twins by routers":    {unlabelled: true, endpointOn: "home-2", announcers: home, ambiguous: true},
		"twins, site down":    {unlabelled: true, endpointOn: "vps", failed: "home", ambiguous: true},
		"twins, no router":    {routers: ",a,b", endpointOn: "vps", announcers: "home-2", ambiguous: true},
		"zones of one LAN":    {routers: "a,a,a", endpointOn: "home-1", announcers: all},
		"one LAN, zone down":  {routers: "a,a,a", endpointOn: "vps", failed: "home", announcers: "office-1"},
		"one LAN, no router":  {routers: "a,a,", endpointOn: "vps", announcers: all},
		"routers of one LAN":  {routers: "a,b,cba", endpointOn: "vps", announcers: all},
		"zones, without mesh": {noMesh: true, endpointOn: "home-1", announcers: all},
	} {
		t.Run(name, func(t *testing.T) {
			spec := "type: LoadBalancer"
			if c.local {
				spec += ", externalTrafficPolicy: Local"
			}

			text := c.documents()
			for i := range 20 {
				text += deviceService(fmt.Sprint("s", i), spec, c.endpointOn)
			}
			config := goldentest.Config(t, text)

			for _, self := range slices.DeleteFunc(slices.Clone(siteNodes), c.isFailed) {
				out := NewResolver(config).Outside(c.view(self), nil)

				var nodes []string
				for _, a := range out.LoadBalancerAddresses {
					nodes = append(nodes, a.Node)
				}
				slices.Sort(nodes)

				if got := strings.Join(slices.Compact(nodes), " "); got != c.announcers || (len(out.Problems) > 0) != c.ambiguous {
					t.Errorf("%s selects %q, want %q; problems: %v", self, got, c.announcers, out.Problems)
				}
			}
		})
	}
}

func TestDeviceIsReachedThroughItsNode(t *testing.T) {
	for name, c := range map[string]struct {
		self, spec, failed string
		isBehind           bool
		slots              int
		want               string
	}{
		"beside it":   {self: "home-1", slots: 1, want: "192.168.1.5:80 ready"},
		"other site":  {self: "office-1", slots: 1, want: "10.244.0.0:64030 ready; leads to 192.168.1.5:80 through home-1"},
		"node down":   {self: "office-1", failed: "home-1", want: "home-1 has failed"},
		"node behind": {self: "office-1", spec: "publishNotReadyAddresses: true", isBehind: true, want: "wait for the commit"},
		"headless":    {self: "office-1", spec: "clusterIP: None", slots: 1, want: "192.168.1.5:80 ready"},
	} {
		mesh := siteCase{failed: c.failed}
		config := goldentest.Config(t, mesh.documents()+deviceService("nas", c.spec, "home-1"))
		v := mesh.view(c.self)
		if c.isBehind {
			v.Peer("home-1").Digest = "published"
		}

		s := config.Services[0]
		got := NewResolverFor(config, s).Explain(s, v, nil, nil)[0].Candidates[0]
		if got.Slots != c.slots || !strings.Contains(got.To.String()+" "+got.Reason, c.want) {
			t.Errorf("%s: %+v, want %d slots and %q", name, got, c.slots, c.want)
		}
	}
}

func TestForwardNeedsTheSameDeviceAtBothEnds(t *testing.T) {
	var mesh siteCase
	nas := deviceService("nas", "", "home-1")
	other := strings.Replace(deviceService("other", "", "home-1"), "192.168.1.5", "172.16.59.206", 1) // has the same hash
	unrelated := deviceService("printer", "", "home-2")

	for name, c := range map[string]struct {
		atOffice string
		isOpen   bool
	}{
		"same":             {nas, true},
		"unrelated commit": {nas + unrelated, true},
		"lacks the commit": {"", false},
		"replaced":         {other, false},
		"displaced":        {nas + other, false},
	} {
		config := goldentest.Config(t, mesh.documents()+c.atOffice)
		office := NewResolver(config).Outside(mesh.view("office-1"), nil)
		if c.atOffice != "" && office.Forwards[0].At.Port() != 64030 {
			t.Fatalf("%s: no collision: %v", name, office.Forwards)
		}

		v := mesh.view("home-1")
		peer := v.Peer("office-1")
		peer.Digest = "published"
		peer.Forwards = PublishedForwards(config)

		home := NewResolver(goldentest.Config(t, mesh.documents()+nas)).Outside(v, nil)
		if view.Owns(home.ForwardSources[64030], peer.Subnets[0].Addr()) != c.isOpen {
			t.Errorf("%s: sources %v", name, home.ForwardSources)
		}
	}
}
