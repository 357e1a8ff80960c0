//gate:norace The package has no goroutines.

package rules

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// parse returns two nodes and a node port. settings is spec.firewall of the Cluster, and after a | that of beta.
func parse(t *testing.T, settings string) *schema.Config {
	t.Helper()
	common, own, _ := strings.Cut(settings, "|")

	documents := fmt.Sprintf(`{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], firewall: {%s}}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: alpha}, spec: {addresses: [192.0.2.1]}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2], firewall: {%s}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}}
`, common, own)

	config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(documents)}})
	if config == nil {
		t.Fatal(diagnostics)
	}
	return config
}

func TestLockOutIsHeldBack(t *testing.T) {
	owner := hostfit.Client{Address: netip.MustParseAddr("198.51.100.7"), Link: "eth0", Protocol: schema.TCP, Port: 2222}
	pushed := owner
	pushed.Port = 0

	with := func(change func(*hostfit.Access)) hostfit.Access {
		h := hostfit.Access{Node: "alpha", SSHPorts: []uint16{22, 2222}, HasSSH: true}
		change(&h)
		return h
	}
	loggedIn := with(func(h *hostfit.Access) { h.Logins = []hostfit.Client{owner} })
	hasPushed := with(func(h *hostfit.Access) { h.Logins = []hostfit.Client{pushed} })
	other := hostfit.Client{Address: netip.MustParseAddr("192.0.2.9"), Link: "eth1", Protocol: schema.TCP, Port: 22}
	cameBack := with(func(h *hostfit.Access) { h.Logins = []hostfit.Client{pushed, other} })
	onOneAddress := loggedIn
	onOneAddress.SSHAddresses = []netip.Addr{netip.MustParseAddr("100.64.0.1")}
	blind := with(func(h *hostfit.Access) { h.LoginsError = "timeout" })
	longAgo := with(func(h *hostfit.Access) { h.LastLogin = pushed })
	forgetful := with(func(h *hostfit.Access) { h.LastLoginError = "timeout" })
	scanned := with(func(h *hostfit.Access) { h.Clients = []hostfit.Client{owner} })
	source := with(func(h *hostfit.Access) { h.SourcePorts = []uint16{9418} })
	noSSH := hostfit.Access{Node: "alpha", SSHPorts: []uint16{22}}
	unknownServer := hostfit.Access{Node: "alpha", SSHPorts: []uint16{22}, Clients: []hostfit.Client{owner}}

	const first, enforce, restrict = "first start", "mode: enforce", "mode: enforce, restrict: [22, 2222]"
	const lockedOut = "lock out the SSH client 198.51.100.7"

	for _, c := range []struct {
		name, before, after string
		host                hostfit.Access
		want                string
	}{
		{"SSH stays open", "", enforce, loggedIn, ""},
		{"restricted", enforce, restrict, loggedIn, lockedOut + " (add {ports: [2222], from: [198.51.100.7]}"},
		{"restricted at the first start", first, restrict, loggedIn, lockedOut},
		{"only audited", "", "mode: audit, restrict: [2222]", loggedIn, ""},
		{"on another node", "", "|" + restrict, loggedIn, ""},
		{"allowed", enforce, restrict + ", allow: [{ports: [2222], from: [198.51.100.0/24]}]", loggedIn, ""},
		{"allowed on another link", enforce, restrict + ", allow: [{links: [wg0]}]", loggedIn, lockedOut},
		{"the entry goes", restrict + ", allow: [{links: [eth0]}]", restrict, loggedIn, lockedOut},
		{"locked out already", restrict, restrict + ", allow: [{ports: [80]}]", loggedIn, ""},
		{"rsync", enforce, restrict, hasPushed, lockedOut},
		{"rsync keeps a port", enforce, enforce + ", restrict: [22]", hasPushed, ""},
		{"rsync at the first start", first, restrict, hasPushed, lockedOut},
		{"a new host is set up from another address", first, restrict + ", allow: [{links: [eth1]}]", cameBack, ""},
		{"another client stays", enforce, restrict + ", allow: [{links: [eth1]}]", cameBack, lockedOut},
		{"SSH on one address stays open", "", enforce, onOneAddress, ""},
		{"SSH on one address is restricted", enforce, restrict, onOneAddress, lockedOut},
		{"unknown logins", "", restrict, blind, "it is not known who is logged in: timeout"},
		{"unknown logins lose an entry", restrict + ", allow: [{links: [eth0]}]", restrict, blind, "not known who is logged in"},
		{"unknown logins keep SSH", "", enforce, blind, ""},
		{"an old login, and SSH begins to be restricted", enforce, restrict, longAgo, lockedOut},
		{"an old login, and an audited list is enforced", "mode: audit, restrict: [22, 2222]", restrict, longAgo, lockedOut},
		{"an old login, and the entry for everybody goes", restrict + ", allow: [{ports: [22]}]", restrict, longAgo, lockedOut},
		{"an old login stays allowed", enforce, restrict + ", allow: [{from: [198.51.100.7]}]", longAgo, ""},
		{"an old login, and the list changes", restrict + ", allow: [{from: [198.51.100.7]}]", restrict, longAgo, ""},
		{"an old login at the first start", first, restrict, longAgo, ""},
		{"the last login is unknown", enforce, restrict, forgetful, "not known who is logged in: timeout"},
		{"the last login is unknown, and the list changes", restrict + ", allow: [{links: [eth0]}]", restrict, forgetful, ""},
		{"a scanner", enforce, restrict, scanned, ""},
		{"the source stays open", "", enforce, source, ""},
		{"the source is restricted", enforce, enforce + ", restrict: [9418]", source, "cut the node at 192.0.2.2 off from the source"},
		{"the source is for nodes", enforce, enforce + ", restrict: [9418], allow: [{from: [nodes]}]", source, ""},
		{"no SSH server", "mode: audit", enforce, noSSH, "no SSH server is known"},
		{"no SSH server, acknowledged before", enforce, restrict, noSSH, ""},
		{"no SSH server at the first start", first, enforce, noSSH, ""},
		{"an unknown server at the first start", first, enforce, unknownServer, "no SSH server is known"},
	} {
		var before *schema.Config
		if c.before != first {
			before = parse(t, c.before)
		}

		if got := CheckHost(before, parse(t, c.after), c.host); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestLoadBalancerOnThePortOfSSHHidesNoLockOut(t *testing.T) {
	withGit := func(settings string) *schema.Config {
		c := parse(t, settings)
		c.Services[0].LoadBalancerIPs = []netip.Addr{netip.MustParseAddr("192.0.2.240")}
		c.Services[0].Ports[0].Port = 22
		return c
	}

	h := hostfit.Access{Node: "alpha", SSHPorts: []uint16{22}, HasSSH: true}
	h.LastLogin = hostfit.Client{Address: netip.MustParseAddr("198.51.100.7"), Link: "eth0", Protocol: schema.TCP}
	const restrict = "mode: enforce, restrict: [22]"

	if got := CheckHost(withGit("mode: audit"), withGit(restrict), h); !strings.Contains(got, "lock out the SSH client") {
		t.Errorf("SSH begins to be restricted: got %q", got)
	}
	if got := CheckHost(withGit(restrict+", allow: [{from: [198.51.100.7]}]"), withGit(restrict), h); got != "" {
		t.Errorf("the list changes: got %q", got)
	}
}

func TestSourceOfOtherSitesIsHeldBack(t *testing.T) {
	before, after := parse(t, "mode: enforce"), parse(t, "mode: enforce, restrict: [9418], allow: [{from: [nodes]}]")
	before.Cluster.Overlay.Mesh = true
	after.Cluster.Overlay.Mesh = true

	h := hostfit.Access{Node: "alpha", HasSSH: true, Learned: hostfit.Learned{SourcePorts: []uint16{9418}}}
	if got := CheckHost(before, after, h); !strings.Contains(got, "nodes at other sites") {
		t.Errorf("got %q", got)
	}
}

func TestEffects(t *testing.T) {
	const enforce = "mode: enforce"
	allow := func(entries string) string { return enforce + ", allow: [" + entries + "]" }

	for _, c := range []struct {
		before, after string
		want          []string
	}{
		{"", "", nil},
		{"", "mode: audit", []string{"info: all nodes: audit: it records the clients that enforce would deny"}},
		{"mode: audit", "mode: audit|" + enforce + ", restrict: [22]", []string{
			"harmful: beta: it opens 22/tcp (SSH) only to the clients in allow",
			"warning: beta: audit → enforce: it closes all ports but SSH, those of the documents, and those in allow",
		}},
		{enforce, "", []string{"harmful: all nodes: enforce → off: it opens all ports to everybody"}},
		{enforce, enforce + "|mode: audit", []string{"harmful: beta: enforce → audit: it opens all ports to everybody"}},
		{enforce, allow("{ports: [5432]}"), []string{"harmful: all nodes: it opens 5432/tcp to everybody: allow (all.yaml:2)"}},
		{enforce, allow("{ports: [5432], from: [0.0.0.0/0]}"), []string{
			"harmful: all nodes: it opens 5432/tcp to 0.0.0.0/0: allow (all.yaml:2)",
		}},
		{enforce, allow("{ports: [5432], from: [128.0.0.0/1]}"), []string{
			"harmful: all nodes: it opens 5432/tcp to 128.0.0.0/1: allow (all.yaml:2)",
		}},
		{enforce + ", restrict: [30080]", enforce, []string{
			"harmful: all nodes: it opens 30080/tcp to everybody: node port of service default/web (all.yaml:8)",
		}},
		{allow("{ports: [5432], from: [192.0.2.9]}"), allow("{ports: [5432], from: [192.0.2.9, nodes]}"), []string{
			"warning: all nodes: it opens 5432/tcp to nodes: allow (all.yaml:2)",
		}},
		{allow("{ports: [5432, 53/udp], from: [192.0.2.9]}"), allow("{ports: [5432], from: [192.0.2.9]}"), []string{
			"harmful: all nodes: it no longer opens 53/udp to 192.0.2.9",
		}},
		{allow("{ports: [80-81], from: [192.0.2.0/24]}"), allow("{ports: [80], from: [192.0.2.0/24]}, " +
			"{ports: [81], from: [192.0.2.0/25]}, {ports: [81], from: [192.0.2.128/25]}"), nil},
		{enforce, allow("{ports: [22]}"), []string{"harmful: all nodes: it lets everybody route to 22/tcp of containers"}},
		{enforce, allow("{protocols: [vrrp], from: [nodes]}"), []string{"warning: all nodes: it opens vrrp to nodes: allow (all.yaml:2)"}},
		{"mode: audit", "mode: audit, allow: [{links: [wg0]}]", []string{
			"info: all nodes: once enforced, it opens all ports to everybody on wg0: allow (all.yaml:2)",
		}},
	} {
		var comparison consequence.Comparison
		comparison.Before.Config = parse(t, c.before)
		comparison.After.Config = parse(t, c.after)
		compare(&comparison)

		var got []string
		for _, e := range comparison.Found {
			if e.Setting != "" { // see TestPlanNamesEverySetting
				continue
			}

			severity := map[consequence.Importance]string{consequence.Outage: "harmful", consequence.Topology: "warning",
				consequence.Other: "info"}
			got = append(got, severity[e.Importance]+": "+strings.TrimPrefix(e.What, "firewall of "))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%q → %q:\ngot  %q\nwant %q", c.before, c.after, got, c.want)
		}
	}
}
