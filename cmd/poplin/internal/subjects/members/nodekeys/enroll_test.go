package nodekeys

import (
	"net/netip"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

const cluster = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/23, "fd00:244::/56"], serviceCIDRs: [10.96.0.0/16]}}
`

func document(kind, name, spec string) string {
	return "--- {apiVersion: poplin/v1alpha1, kind: " + kind + ", metadata: {name: " + name + "}, spec: {" + spec + "}}\n"
}

func parse(t *testing.T, text string) *schema.Config {
	t.Helper()
	config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(text)}})
	if config == nil {
		t.Fatalf("%v in\n%s", diagnostics, text)
	}
	return config
}

func newHost(t *testing.T, documents string, subnets ...string) Host {
	h := Host{Node: "nas", StateDir: t.TempDir() + "/state"}
	h.Addresses = func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr("2001:db8::7")}, nil }
	if documents != "" {
		h.Config = parse(t, documents)
	}
	for _, s := range subnets {
		h.Subnets = append(h.Subnets, netip.MustParsePrefix(s))
	}
	return h
}

func enroll(t *testing.T, h Host) string {
	t.Helper()
	e, err := Enroll(h)
	if err != nil {
		t.Fatal(err)
	}
	return e.YAML(h.Config)
}

func TestEnrollNewHost(t *testing.T) {
	others := document("Node", "vps", "addresses: [192.0.2.1]") + document("Subnet", "nas", "node: vps, cidrs: [10.244.0.0/24]")
	h := newHost(t, cluster+others)
	text := enroll(t, h)

	if again := enroll(t, h); again != text {
		t.Errorf("first\n%s\nthen\n%s", text, again)
	}

	config := parse(t, cluster+others+text)
	s := config.Subnets[1]
	if config.Node("nas").PublicKey == "" || s.Node != "nas" || len(s.CIDRs) != 2 || s.CIDRs[0].String() != "10.244.1.0/24" {
		t.Errorf("documents:\n%s", text)
	}

	h.Config = config
	if again := regexp.MustCompile("# This replaces.*\n").ReplaceAllString(enroll(t, h), ""); again != text {
		t.Errorf("after the commit:\n%s", again)
	}
}

// A field that the output lacks would be lost when it replaces a document.
func TestEnrollKeepsSettings(t *testing.T) {
	const firewall = `{mode: off, restrict: [22],
	  allow: [{ports: [22, 5000-5009/udp], from: [192.0.2.9, "2001:db8::/32", nodes]}, {links: [wg*]}, {protocols: [vrrp, 99]}]}`

	for _, advertise := range []string{"203.0.113.7", `"[2001:db8::9]:9000"`} {
		h := newHost(t, cluster+
			document("Node", `nas, labels: {disk: "true"}`,
				"addresses: [192.0.2.7], mtu: 1400, drain: true, relay: true, advertise: "+advertise+", firewall: "+firewall)+
			document("Subnet", "rack", `cidrs: [10.244.1.0/24, "fd00:244::/64"], gateways: [10.244.1.254], bridge: br7, mtu: 1300,
			  reserved: [10.244.1.2-10.244.1.9, 10.244.1.20], masquerade: false`))
		got := parse(t, cluster+enroll(t, h))

		node, subnet := *h.Config.Nodes[0], *h.Config.Subnets[0]
		node.Place, node.PublicKey = got.Nodes[0].Place, got.Nodes[0].PublicKey
		subnet.Place, subnet.Node = got.Subnets[0].Place, "nas"

		node.Firewall.Place = got.Nodes[0].Firewall.Place
		for i, e := range got.Nodes[0].Firewall.Allow {
			node.Firewall.Allow[i].Place = e.Place
		}

		if !reflect.DeepEqual(&node, got.Nodes[0]) || !reflect.DeepEqual([]*schema.Subnet{&subnet}, got.Subnets) {
			t.Errorf("got %+v and %+v, want %+v and %+v", got.Nodes[0], got.Subnets[0], node, subnet)
		}
	}

	if reflect.TypeFor[schema.Node]().NumField() != 12 || reflect.TypeFor[schema.Subnet]().NumField() != 8 {
		t.Error("Node or Subnet has a new field: print it in text.go, and set it here")
	}
}

func TestEnrollRefuses(t *testing.T) {
	full := document("Node", "vps", "addresses: [192.0.2.1]") + document("Subnet", "vps", "node: vps, cidrs: [10.244.0.0/23]")
	external := document("Node", "nas", "addresses: [192.0.2.1], external: true, vtepMAC: '02:00:00:00:00:01'")

	for want, h := range map[string]Host{
		"has no documents":           newHost(t, ""),
		"have no free subnet":        newHost(t, cluster+full),
		"overlaps the Subnet of vps": newHost(t, cluster+full, "10.244.1.0/24"),
		"not inside the pod":         newHost(t, cluster, "10.9.0.0/24"),
		"node name":                  {Node: "NAS_x"},
		"is external":                newHost(t, cluster+external),
	} {
		if _, err := Enroll(h); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

func TestEnrollWithoutDocuments(t *testing.T) {
	config := parse(t, cluster+enroll(t, newHost(t, "", "10.244.1.0/24")))
	if len(config.Nodes) != 1 || len(config.Subnets) != 1 || !config.Subnets[0].Masquerade {
		t.Errorf("nodes %v, subnets %v", config.Nodes, config.Subnets)
	}
}

func TestEnrollWarnsOfUnknownClaims(t *testing.T) {
	e, err := Enroll(newHost(t, cluster+document("Node", "vps", "addresses: [192.0.2.1]")))
	if err != nil || len(e.Warnings) != 1 || !strings.Contains(e.Warnings[0], "which subnets vps may have claimed") {
		t.Errorf("warnings %q, %v", e.Warnings, err)
	}
}

func TestMissingDirectoryHasNoDocuments(t *testing.T) {
	if config, err := ReadDocuments(t.TempDir()+"/config", t.TempDir()); config != nil || err != nil {
		t.Errorf("documents %v, %v", config, err)
	}
}

func TestEnrollWarnsOfAnotherHostWithTheName(t *testing.T) {
	for spec, want := range map[string]bool{
		`addresses: ["2001:db8::7"], publicKey: uB3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=`: true,
		`addresses: ["2001:db8::8"]`: true,
		`addresses: ["2001:db8::7"]`: false,
	} {
		h := newHost(t, cluster+document("Node", "nas", spec))
		e, err := Enroll(h)
		if err != nil || strings.Contains(strings.Join(e.Warnings, ""), "revokes the host that runs as nas") != want {
			t.Errorf("%s: %q, %v", spec, e.Warnings, err)
		}

		h.Config = parse(t, cluster+e.YAML(h.Config))
		if e, err = Enroll(h); err != nil || len(e.Warnings) > 0 {
			t.Errorf("%s, after the commit: %q, %v", spec, e.Warnings, err)
		}
	}
}

func meshWith(relay string) string {
	return strings.Replace(cluster, "spec: {", "spec: {overlay: {backend: wireguard, mesh: true}, ", 1) +
		document("Node", "vps", relay+", publicKey: 1B3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=") +
		document("Subnet", "vps", "node: vps, cidrs: [10.244.0.0/24]")
}

func TestEnrollPinsNoLease(t *testing.T) {
	for _, c := range []struct {
		address, relay     string
		isChosen, isListed bool
	}{
		{address: "192.168.1.10", relay: "true"},
		{address: "100.64.0.7", relay: "true"},
		{address: "192.168.1.10", relay: "true", isChosen: true, isListed: true},
		{address: "192.168.1.10", relay: "false", isListed: true},
		{address: "203.0.113.7", relay: "true", isListed: true},
	} {
		h := newHost(t, meshWith("addresses: [192.0.2.1], relay: "+c.relay))
		h.IsChosen = c.isChosen
		h.Addresses = func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr(c.address)}, nil }

		if text := enroll(t, h); strings.Contains(text, c.address) != c.isListed {
			t.Errorf("%+v:\n%s", c, text)
		}
	}
}

func TestEnrollKeepsEndpoint(t *testing.T) {
	for _, advertise := range []string{`"home.example.net"`, `"home.example.net:4500"`, `"[2001:db8::9]:4500"`, `"203.0.113.7"`} {
		h := newHost(t, meshWith("addresses: [192.168.1.10], advertise: "+advertise))
		h.Addresses = func() ([]netip.Addr, error) { return h.Config.Node("vps").Addresses, nil }
		h.Node = "vps"

		if text := enroll(t, h); !strings.Contains(text, "advertise: "+advertise) {
			t.Errorf("%s:\n%s", advertise, text)
		}
	}
}

func TestEnrollRefusesTheNameOfAnotherHost(t *testing.T) {
	const key = "publicKey: uB3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE="

	for _, documents := range []string{
		cluster + document("Node", "nas", `addresses: ["2001:db8::8"], `+key),
		meshWith("addresses: [203.0.113.1], relay: true") + document("Node", "nas", key) +
			document("Subnet", "nas", "node: nas, cidrs: [10.244.1.0/24]"),
	} {
		e, err := Enroll(newHost(t, documents))
		if err == nil || !strings.Contains(err.Error(), "has the key of another host") {
			t.Errorf("the Node gets the key %q: %v", e.Node.PublicKey, err)
		}
	}
}
