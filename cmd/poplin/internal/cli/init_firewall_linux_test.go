package cli

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// onServer makes the test's network that of a mail server with Docker's bridge.
func onServer(t *testing.T) {
	sh(t, `ip link set lo up; ip link add eth0 up type veth peer name lan; ip link set lan up; ip address add 192.0.2.1/24 dev eth0
		ip link add docker0 type bridge; ip link set docker0 up; ip address add 172.17.0.1/16 dev docker0
		echo 0 >/proc/sys/net/ipv4/ip_forward; echo 0 >/proc/sys/net/ipv6/conf/all/forwarding`)

	for _, address := range []string{":22", ":25", ":80", "192.0.2.1:993", ":6000", ":6001", "127.0.0.1:5432", "172.17.0.1:6379"} {
		l, err := net.Listen("tcp", address)
		must(t, err)
		t.Cleanup(func() { l.Close() })
	}
	listenPacket(t, "udp", ":68")
	listenPacket(t, "udp", ":3478")
}

func listenPacket(t *testing.T, network, address string) net.PacketConn {
	c, err := net.ListenPacket(network, address)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// firewallIn returns the mode of the Cluster, and the mode and the open ports of each Node.
func firewallIn(t *testing.T, dir string) string {
	c := readConfig(t, dir)
	out := string(c.Cluster.Firewall.Mode)

	for _, n := range c.Nodes {
		var ports []schema.Ports
		for _, e := range n.Firewall.Allow {
			ports = append(ports, e.Ports...)
		}
		out += fmt.Sprintf(" %s%v", n.Firewall.Mode, ports)
	}
	return out
}

func TestInitEnforcesWhereItIsSafe(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}
	onServer(t)

	self := " --state-dir " + t.TempDir() + " --node " + cmdutil.DefaultNode() + "=192.0.2.1"
	check := func(flags, want, output string) {
		t.Helper()
		dir := t.TempDir()
		expect(t, "init "+dir+self+flags, exit.Done, output)

		if got := firewallIn(t, dir); got != want {
			t.Errorf("%s: got %s, want %s", flags, got, want)
		}
	}

	const served = "[25/tcp 993/tcp 6000-6001/tcp 3478/udp]" // the proxy opens port 80
	check(" --ingress", "enforce "+served, `\{ports: \[25/tcp\]\} # \w`)
	check(" --ingress --mesh", "enforce "+served, "The firewall closes all ports but")
	check(" --ingress --node zz-other=192.0.2.2", "enforce "+served+" audit[]", "zz-other only audits, because it cannot be inspected")

	vrrp := listenPacket(t, "ip4:112", "0.0.0.0")
	check(" --ingress", "audit "+served, "only audits, because it runs the protocol VRRP")
	vrrp.Close()

	sh(t, "ip link add vpn0 up type vxlan id 1 dstport 3479")
	check(" --ingress", "audit "+strings.Replace(served, "]", " 3479/udp]", 1), "only audits, because it runs a VPN or a tunnel on vpn0")

	sh(t, "ip link delete vpn0; ip link delete docker0; ip address add 198.51.100.1/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward")
	check(" --ingress", "audit "+strings.Replace(served, " 3478", " 6379/tcp 3478", 1), "only audits, because it routes for other hosts")
}

func TestEnrollKeepsServedPortsOpen(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}
	onServer(t)

	cluster := `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], firewall: {%s}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: alpha}, spec: {addresses: [192.0.2.9]}}
`
	check := func(settings, want, output string) {
		t.Helper()
		dir, state := t.TempDir(), t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "cluster.yaml"), fmt.Appendf(nil, cluster, settings), 0o644))

		code, out, errs := command(t, "enroll", "--node", "beta", "--underlay", "eth0",
			"--config", dir, "--state-dir", state, "--run-dir", state)
		if code != exit.Done || !strings.Contains(errs, output) {
			t.Fatalf("%s: code %d: %s", settings, code, errs)
		}

		must(t, os.WriteFile(filepath.Join(dir, "beta.yaml"), []byte(out), 0o644))
		if got := firewallIn(t, dir); got != want {
			t.Errorf("%s: got %s, want %s", settings, got, want)
		}
	}

	const served = "[25/tcp 80/tcp 993/tcp 6000-6001/tcp 3478/udp]"
	check("mode: enforce", "enforce [] "+served, "{ports: [25/tcp]}")
	check("mode: enforce, restrict: [22, 80], allow: [{ports: [22, 25], from: [192.0.2.10]}, {ports: [993]}]",
		"enforce [] [6000-6001/tcp 3478/udp]", "only to the clients that the Cluster allows:\n  - {ports: [25/tcp]}")

	listenPacket(t, "ip4:112", "0.0.0.0")
	check("mode: enforce", "enforce [] audit"+served, "beta only audits, because it runs the protocol VRRP")
	check("mode: audit", "audit [] "+served, "")
	check(`mode: "off"`, "off [] []", "")

	// The Node is also printed if it needs a change of the Cluster.
	sh(t, "ip address flush dev eth0; ip address add 203.0.113.2/24 dev eth0")
	cluster = strings.Replace(cluster, "192.0.2.9", "203.0.113.1", 1)
	check(`mode: "off"`, "off [] []", "set spec.overlay.backend to wireguard")
}
