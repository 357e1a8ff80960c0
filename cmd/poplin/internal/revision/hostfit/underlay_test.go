package hostfit

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

const dualStack = `podCIDRs: [10.244.0.0/16, "fd00:244::/48"], serviceCIDRs: [10.96.0.0/16, "fd00:96::/112"]`

// withNode returns documents in which node a has another spec.
func withNode(t *testing.T, spec, cluster string) *schema.Config {
	return goldentest.Config(t, strings.Replace(documents(dualStack, cluster), "addresses: [192.0.2.1]", spec, 1))
}

func TestNodeAddresses(t *testing.T) {
	const second = `addresses: [192.0.2.1, "2001:db8::1"]`

	for name, c := range map[string]struct {
		node, cluster string
		host          func(*Facts)
		hasFlag       bool // --underlay
		missing       string
	}{
		"mistyped":               {node: "addresses: [192.0.2.11]", missing: "192.0.2.11"},
		"mistyped network":       {node: "addresses: [198.51.100.1]", missing: "198.51.100.1"},
		"mistyped behind NAT":    {node: "addresses: [192.0.2.11], advertise: 203.0.113.1", missing: "192.0.2.11"},
		"mistyped with the flag": {node: "addresses: [192.0.2.11]", hasFlag: true, missing: "192.0.2.11"},
		"renumbered":             {node: "addresses: [198.51.100.1]", host: link("eth1", "198.51.100.1/24")},
		"floating":               {node: "addresses: [203.0.113.1]", host: link("lo", "203.0.113.1/32")},
		"on a link named poplin": {node: "addresses: [203.0.113.1]", host: func(f *Facts) { f.Managed = append(f.Managed, addr("203.0.113.1")) }},
		"advertised":             {node: "addresses: [192.0.2.1], advertise: 203.0.113.1"},
		"NAT with the flag":      {node: "addresses: [203.0.113.1]", hasFlag: true},
		"unused with the flag":   {node: "addresses: [192.0.2.11], advertise: 203.0.113.1", hasFlag: true},
		"unknown links":          {node: "addresses: [192.0.2.11]", host: func(f *Facts) { f.Links = nil }},

		"second address":        {node: second},
		"second one for tunnel": {node: second, cluster: "overlay: {underlayFamily: ipv6}", missing: "2001:db8::1"},
		"second one for routes": {node: second, cluster: "overlay: {backend: host-gw}", missing: "2001:db8::1"},
		"second one behind NAT": {node: second, cluster: "overlay: {underlayFamily: ipv6}", host: link("eth1", "fd00:1::1/64")},
	} {
		t.Run(name, func(t *testing.T) {
			facts := plainHost()
			facts.UnderlayFromNode = !c.hasFlag
			if c.host != nil {
				c.host(&facts)
			}
			before, next := withNode(t, "addresses: [192.0.2.1]", ""), withNode(t, c.node, c.cluster)

			reason := HoldBack(before, next, "a", facts)
			if (reason == "") != (c.missing == "") || !strings.Contains(reason, c.missing) {
				t.Errorf("want the address %q, got %q", c.missing, reason)
			}

			// DHCP may be late at a first start or at a boot.
			if reason := HoldBack(nil, next, "a", facts) + HoldBack(next, withNode(t, c.node, c.cluster), "a", facts); reason != "" {
				t.Errorf("an address that is not new holds a revision back: %s", reason)
			}
		})
	}
}

func TestVRF(t *testing.T) {
	inVRF := all(link("eth1", "198.51.100.1/24"), func(f *Facts) { f.Links[1].VRF = "blue" })

	for name, c := range map[string]struct {
		host       func(*Facts)
		node, want string
	}{
		"another link":        {inVRF, "addresses: [192.0.2.1]", ""},
		"the underlay":        {inVRF, "addresses: [198.51.100.1]", "underlay-in-vrf critical held"},
		"with routes to main": {all(inVRF, func(f *Facts) { f.AcceptsFromVRFs = true }), "addresses: [198.51.100.1]", "underlay-in-vrf warning"},
	} {
		facts := plainHost()
		c.host(&facts)
		if got := summarize(withNode(t, "addresses: [192.0.2.1]", ""), withNode(t, c.node, ""), facts); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestNodeWithoutAddresses checks that only the link in use counts as the underlay.
func TestNodeWithoutAddresses(t *testing.T) {
	mesh := goldentest.Config(t, `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16],
  overlay: {backend: wireguard, mesh: true}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {publicKey: +x6802yesa//6P87/urczFpdEaZhahTMbL7SE0BrSBE=}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b}, spec: {publicKey: uB3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=,
  addresses: [203.0.113.10], relay: true}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: a}, spec: {node: a, cidrs: [10.244.1.0/24]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: b}, spec: {node: b, cidrs: [10.244.2.0/24]}}`)

	codes := func(fault func(*Facts), inUse ...netip.Addr) (out string) {
		facts := plainHost()
		all(link("docker0", "172.17.0.1/16"), fault)(&facts)
		facts.Underlay = inUse

		for _, p := range Problems(Check(mesh, "a", facts)) {
			out += string(p.Code)
		}
		return out
	}

	for code, fault := range map[string]func(*Facts){
		"underlay-down":   func(f *Facts) { f.Links[1].NoCarrier = true },
		"forwarding-off":  func(f *Facts) { f.Links[1].NoForwarding = true },
		"underlay-in-vrf": func(f *Facts) { f.Links[1].VRF = "blue" },
		"routing-rule":    vpn("172.17.0.0/16"),
	} {
		if got := codes(fault, addr("192.0.2.1")); got != "" {
			t.Errorf("another link causes %s", got)
		}
		if got := codes(fault, addr("172.17.0.1")); got != code {
			t.Errorf("the link in use causes %q, want %s", got, code)
		}
	}

	if got := codes(func(f *Facts) { f.Links[1].Down = true }); got != "" {
		t.Errorf("before the first round, an idle bridge causes %s", got)
	}
}

func TestStaleLeaseHoldsOnlyARelay(t *testing.T) {
	facts := plainHost()
	facts.UnderlayFromNode = true

	for spec, isHeld := range map[string]bool{"": false, ", relay: true": true, ", relay: true, advertise: 203.0.113.1": false} {
		before := withNode(t, "addresses: [192.0.2.1]"+spec, "")
		next := withNode(t, "addresses: [192.168.1.10]"+spec, "")
		before.Cluster.Overlay.Mesh = true
		next.Cluster.Overlay.Mesh = true

		if reason := HoldBack(before, next, "a", facts); (reason != "") != isHeld {
			t.Errorf("%q: %q", spec, reason)
		}
	}
}

func TestStrangersAtTheAddressesOfNodes(t *testing.T) {
	for zone, want := range map[string]string{"": "z", "office": ""} {
		other := &schema.Node{Addresses: goldentest.Addresses("192.168.1.1")}
		other.Meta.Name.Name = "z"
		other.Labels = map[string]string{schema.ZoneLabel: zone}

		config := withNode(t, "addresses: [192.168.1.10]", "")
		config.Cluster.Overlay.Mesh = true
		config.Nodes = append(config.Nodes, other)

		if nodes := newChecker(config, "a", plainHost()).nodes; nodes[addr("192.168.1.10")] != "" || nodes[addr("192.168.1.1")] != want {
			t.Errorf("zone %q: %v", zone, nodes)
		}
	}
}
