package setup

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// withFirewall returns documents with the firewalls of the Cluster and of its Node beta.
func withFirewall(cluster, node string) []schema.File {
	const documents = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], firewall: {%s}}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2], firewall: {%s}}}
`
	return []schema.File{{Path: "cluster.yaml", Content: fmt.Appendf(nil, documents, cluster, node)}}
}

func TestLockout(t *testing.T) {
	const (
		usual      = "198.51.100.7 50000 192.0.2.2 22"
		otherPort  = "198.51.100.7 50000 192.0.2.2 2222"
		restricted = "mode: enforce, restrict: [22]"
		invalid    = "not the two ends of a connection"
	)

	for _, c := range []struct{ cluster, node, connection, want string }{
		{"mode: enforce", "", usual, ""},
		{"mode: audit, restrict: [22]", "", usual, ""},
		{restricted, "mode: audit", usual, ""},
		{restricted, "", usual, "drops SSH from 198.51.100.7 to port 22, because spec.firewall.restrict"},
		{"mode: audit", restricted, usual, `add {ports: [22], from: ["198.51.100.7"]} to spec.firewall.allow`},
		{restricted, `allow: [{ports: [22], from: ["198.51.100.7"]}]`, usual, ""},
		{restricted, "allow: [{ports: [22], from: [198.51.100.8]}]", usual, "lock you out"},
		{restricted, "allow: [{links: [eth0]}]", usual, ""},
		{restricted, "allow: [{links: [eth1]}]", usual, "lock you out"},

		{"mode: enforce", "", otherPort, "port 2222, because Poplin does not recognise an SSH server"},
		{"mode: enforce", "allow: [{ports: [2222]}]", otherPort, ""},

		{restricted, "", "2001:db8::7 50000 2001:db8::2 22", `from: ["2001:db8::7"]`},
		{restricted, "allow: [{from: [198.51.100.0/24]}]", "::ffff:198.51.100.7 50000 ::ffff:192.0.2.2 22", ""},
		{restricted, `allow: [{from: ["fe80::/10"], links: [eth1]}]`, "fe80::7%eth1 50000 fe80::2%eth1 22", ""},

		{restricted, "", "", invalid},
		{restricted, "", "198.51.100.7 50000 192.0.2.2", invalid},
		{restricted, "", "UNKNOWN 65535 UNKNOWN 65535", invalid},
	} {
		config, err := cmdutil.ParseFiles(withFirewall(c.cluster, c.node))
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}

		packet, err := parseConnection(c.connection, func(netip.Addr) string { return "eth0" })
		if err == nil {
			h := access.AssumedHost("beta")
			err = checkLockout(h.Node, access.Compile(config, nil, h), h.SSHPorts, packet)
		}
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
