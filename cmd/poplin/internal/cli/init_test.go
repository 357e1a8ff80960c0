package cli

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

func TestInit(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "README.md"), nil, 0o644))
	args := []string{"init", dir, "--node", "no=192.168.1.10", "--node", "123=192.168.1.11", "--pod-cidr", "10.8.0.0/14"}
	if code, out, errs := command(t, args...); code != exit.Done || !strings.Contains(out, "Created") || strings.Contains(out, "0.1.0") {
		t.Fatalf("code %d\n%s%s", code, out, errs)
	}

	tree, err := source.Read(dir)
	must(t, err)
	c, diagnostics := parser.New().Parse(tree.Files)
	if c == nil || len(diagnostics) > 0 {
		t.Fatalf("%+v", diagnostics)
	}

	if len(c.Nodes) != 2 || c.Pods[0].NodeName != "no" || c.Cluster.PodCIDRs[0].String() != "10.8.0.0/14" || c.Cluster.Overlay.Backend != schema.BackendVXLAN {
		t.Errorf("%+v", c)
	}
	if c.PolicyMode() != schema.PolicyEnforce || !c.Cluster.GuardsUplinks() || c.Cluster.NetworkPolicy != "" || c.Cluster.GuardedLinks != "" {
		t.Errorf("the defaults must be safe, and need no lines: %+v", c.Cluster)
	}
	if code, _, errs := command(t, args...); code != exit.Runtime || !strings.Contains(errs, "already has documents") {
		t.Errorf("a second time: code %d: %s", code, errs)
	}
}

func readConfig(t *testing.T, dir string) *schema.Config {
	t.Helper()
	tree, err := source.Read(dir)
	must(t, err)

	c, diagnostics := parser.New().Parse(tree.Files)
	if c == nil {
		t.Fatalf("%+v", diagnostics)
	}
	return c
}

func TestInitEncryptsBetweenPublicAddresses(t *testing.T) {
	for nodes, want := range map[string]schema.Backend{
		"a=203.0.113.10,b=203.0.113.11": schema.BackendWireGuard,
		"a=203.0.113.10":                schema.BackendWireGuard,
		"a=192.0.2.1,b=192.168.1.2":     schema.BackendVXLAN,
		"a=100.64.0.1,b=100.64.0.2":     schema.BackendVXLAN,
	} {
		dir := t.TempDir()
		expect(t, "init "+dir+" --node "+nodes, exit.Done)
		expect(t, "validate --strict "+dir, exit.Done)

		if got := readConfig(t, dir).Cluster.Overlay.Backend; got != want {
			t.Errorf("%s: got %s, want %s", nodes, got, want)
		}
	}
}

func TestInitAuditsHostsThatItCannotInspect(t *testing.T) {
	for _, flags := range []string{"--node a=192.0.2.1", "--node a=192.0.2.1 --ingress"} {
		dir := t.TempDir()
		expect(t, "init "+dir+" "+flags, exit.Done, "a only audits, because it cannot be inspected",
			"`poplin status ports`,\nadd .* spec.firewall.allow, and set mode: enforce")

		tree, err := source.Read(dir)
		must(t, err)
		if c, diagnostics := parser.New().Parse(tree.Files); c == nil || c.Cluster.Firewall.Mode != schema.FirewallAudit {
			t.Errorf("%s: %+v %+v", flags, c, diagnostics)
		}
	}
}

func TestInitAllowsEngines(t *testing.T) {
	dir := t.TempDir()
	code, _, errs := command(t, "init", dir, "--node", "a=192.0.2.1", "--runtime-pods", "docker,podman", "--runtime-pods", "docker")
	if code != exit.Done {
		t.Fatalf("code %d: %s", code, errs)
	}

	tree, err := source.Read(dir)
	must(t, err)
	if c, diagnostics := parser.New().Parse(tree.Files); c == nil || fmt.Sprint(c.Cluster.RuntimePods) != "[docker podman]" {
		t.Errorf("%+v %+v", c, diagnostics)
	}
}

func TestInitWritesNothingInvalid(t *testing.T) {
	for args, want := range map[string]string{
		"":                                      "needs its own --node",
		"--node a=192.0.2.1 --runtime-pods lxc": "must be docker, podman or cni",
		"--node alpha":                          "NAME=ADDRESS",
		"--node Alpha=192.0.2.1":                "Alpha",
		"--node a=192.0.2.1 --node b=192.0.2.1": "192.0.2.1",
		"--node a=10.244.0.1 --pod-cidr 10.244.0.0/16": "10.244.0.0/16",
	} {
		dir := filepath.Join(t.TempDir(), "new")
		code, _, errs := command(t, append([]string{"init", dir}, strings.Fields(args)...)...)
		if _, err := os.Stat(dir); err == nil || code == exit.Done || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %v: %s", args, code, err, errs)
		}
	}
}

func TestInitWithoutSecondFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	if code, out, _ := command(t, "init", "--node", "a=192.0.2.1", "b=192.0.2.2"); code != exit.Usage {
		t.Errorf("code %d: %s", code, out)
	}
}

func TestInitChoosesFamilies(t *testing.T) {
	for args, want := range map[string]string{
		"--node a=192.0.2.1":                                 "[IPv4] [IPv4]",
		"--node a=2001:db8::1 --node b=2001:db8::2":          "[IPv6] [IPv6]",
		"--node a=192.0.2.1 --node a=2001:db8::1":            "[IPv4 IPv6] [IPv4 IPv6]",
		"--node a=192.0.2.1 --pod-cidr fd00:1::/48":          "[IPv6] [IPv6] warning",
		"--node a=2001:db8::1 --service-cidr 10.97.0.0/16":   "[IPv4] [IPv4] warning",
		"--node a=fd00:244::1 --node b=fd00:96::1":           "[IPv6] [IPv6]",
		"--node a=192.0.2.1 --node b=2001:db8::2":            "[IPv4] [IPv4] warning",
		"--node a=2001:db8::1 --service-cidr fd00:244::/112": "[IPv6] [IPv6]",
	} {
		dir := t.TempDir()
		code, _, errs := command(t, append([]string{"init", dir}, strings.Fields(args)...)...)
		if code != exit.Done {
			t.Errorf("%s: code %d: %s", args, code, errs)
			continue
		}

		tree, err := source.Read(dir)
		must(t, err)
		c, _ := parser.New().Parse(tree.Files)

		families := func(ranges []netip.Prefix) (out []schema.Family) {
			for _, p := range ranges {
				out = append(out, schema.FamilyOf(p.Addr()))
			}
			return out
		}
		got := fmt.Sprint(families(c.Cluster.PodCIDRs), families(c.Cluster.ServiceCIDRs))
		if strings.Contains(errs, "has no IPv") {
			got += " warning"
		}
		if got != want {
			t.Errorf("%s: got %s, want %s: %s", args, got, want, errs)
		}
	}
}

func TestInitMesh(t *testing.T) {
	dir, state := t.TempDir(), t.TempDir()
	args := []string{"init", dir, "--mesh", "--state-dir", state, "--node"}
	self := cmdutil.DefaultNode() + "=203.0.113.10"

	for nodes, want := range map[string]string{self + ",other=192.0.2.2": "poplin enroll", "other=192.0.2.2": "on the public host"} {
		if code, _, errs := command(t, append(args, nodes)...); code == exit.Done || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d: %s", nodes, code, errs)
		}
	}
	if code, _, errs := command(t, append(args, self)...); code != exit.Done {
		t.Fatalf("code %d: %s", code, errs)
	}

	tree, err := source.Read(dir)
	must(t, err)
	c, diagnostics := parser.New().Parse(tree.Files)
	if c == nil || len(diagnostics) > 0 || len(c.Relays()) != 1 {
		t.Fatalf("%+v %+v", c, diagnostics)
	}

	if n := c.Nodes[0]; len(n.Addresses) > 0 || n.Advertise.Addr().String() != "203.0.113.10" {
		t.Errorf("an address that the host lacks must be advertised: %+v", n)
	}

	_, out, errs := command(t, "enroll", "--config", dir, "--state-dir", state, "--run-dir", state)
	if !strings.Contains(out, c.Nodes[0].PublicKey) {
		t.Errorf("the host does not have the key %s:\n%s%s", c.Nodes[0].PublicKey, out, errs)
	}
}
