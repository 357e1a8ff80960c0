//go:build linux

package firewall

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

var owner = hostfit.Client{Address: netip.MustParseAddr("198.51.100.7"), Link: "eth0", Protocol: schema.TCP, Port: 22}

// A host boots with the saved rules, before it has read any document.
func TestCompatibleStateVersion8(t *testing.T) {
	stateDir := filepath.Join(compat.Root(t), "cmd/poplin/internal/compat/testdata/state-8")

	state, err := loadSaved(durable.OpenSpool(stateDir, ""))
	if err != nil {
		t.Fatal(err)
	}

	const stranger, office, node = "203.0.113.9", "198.51.100.7", "192.0.2.2"
	for _, c := range []struct {
		link, from string
		protocol   schema.Protocol
		to         string
		isDropped  bool
	}{
		{"eth0", stranger, schema.TCP, "192.0.2.1:22", false},
		{"eth0", stranger, schema.TCP, "192.0.2.1:30080", false},
		{"eth0", stranger, schema.UDP, "192.0.2.1:61000", false},
		{"eth0", stranger, schema.UDP, "192.0.2.1:61001", true},
		{"eth0", stranger, schema.TCP, "192.0.2.1:61000", true},
		{"eth0", stranger, schema.TCP, "192.0.2.1:30081", true},
		{"eth0", office, schema.TCP, "192.0.2.1:30081", false},
		{"eth0", office, schema.UDP, "192.0.2.1:8472", true},
		{"eth0", node, schema.UDP, "192.0.2.1:8472", false},
		{"eth0", node, schema.UDP, "10.96.0.10:53", false},
		{"eth0", node, schema.UDP, "192.0.2.1:53", true},
		{"wg0", stranger, schema.TCP, "192.0.2.1:9", false},
		{"poplin.1", "10.244.2.2", schema.TCP, "10.244.1.1:9", false},
		{"lo", "127.0.0.1", schema.TCP, "127.0.0.1:9", false},
	} {
		from := netip.AddrPortFrom(netip.MustParseAddr(c.from), 40000)
		packet := access.Packet{Link: c.link, Protocol: c.protocol, Source: from, Destination: netip.MustParseAddrPort(c.to)}

		if state.Rules.Drops(packet) != c.isDropped {
			t.Errorf("want %+v", c)
		}
	}

	if got := state.Learned; got.Underlay != "eth0" || len(got.Peers["node-2"]) != 1 || !slices.Equal(got.TunnelPorts, []uint16{8472}) {
		t.Errorf("got %+v", got)
	}
}

func TestCompatibleStateVersion11(t *testing.T) {
	state, err := loadSaved(durable.OpenSpool(filepath.Dir(compat.Fixtures(t, string(durable.FirewallPods))[0]), ""))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		link, from, to, bridge string
		isDropped              bool
	}{
		{"poplin.1", "10.244.2.0", "10.244.1.1:22", "", false},
		{"poplin.1", "10.244.2.10", "10.244.1.1:22", "", true},
		{"poplin-br0", "10.244.1.10", "10.244.1.1:22", "", true},
		{"poplin-br0", "10.244.1.10", "10.244.1.1:9", "", false},
		{"tun0", "100.64.0.1", "10.244.1.10:80", "poplin-br0", true},
		{"eth0", "100.64.0.1", "10.244.1.10:80", "poplin-br0", false},
	} {
		from, to := netip.AddrPortFrom(netip.MustParseAddr(c.from), 40000), netip.MustParseAddrPort(c.to)
		packet := access.Packet{Link: c.link, Protocol: schema.TCP, Source: from, Destination: to, Bridge: c.bridge}

		if state.Rules.Drops(packet) != c.isDropped {
			t.Errorf("want %+v", c)
		}
	}

	if len(state.pods.PeerSubnets) == 0 {
		t.Errorf("got %+v", state.pods)
	}
}

// The owner has logged in through a VPN in a container, which 0.5.0 admitted without an entry.
func TestUpgradeKeepsLoginsOfContainers(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	shell(t, "ip link add docker0 up type veth peer name vpn; ip link set vpn up; ip address add 172.17.0.1/16 dev docker0")

	bin := t.TempDir()
	const journal = "#!/bin/sh\necho 'Accepted publickey for root from 172.17.0.2 port 40000 ssh2'\n"
	if err := os.WriteFile(filepath.Join(bin, "journalctl"), []byte(journal), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)

	restricted := parse(t, "{mode: enforce, restrict: [22]}", "{}")
	f := Firewall{o: contract.Process{Log: slog.New(slog.DiscardHandler)}}
	f.state.Rules = access.Compile(restricted, nil, testHost)
	f.state.Rules.Inside = []string{"lo", "poplin*", "pop.*", "docker0"}
	f.state.Rules.Pods = access.PodRules{}

	// admits runs a revision, and reports whether a container can log in.
	admits := func(c *schema.Config, container string) bool {
		f.keepLogins(t.Context(), c, testHost)

		h := testHost
		h.KeptLogins = f.state.pods.KeptLogins
		f.state.Rules = access.Compile(c, nil, h)
		return f.state.Rules.AdmitsLogin(hostfit.Client{Address: netip.MustParseAddr(container), Link: "docker0", Protocol: schema.TCP}, h)
	}

	if !admits(restricted, "172.17.0.2") || admits(restricted, "172.17.0.3") || !admits(restricted, "172.17.0.2") {
		t.Errorf("after the upgrade: kept %+v", f.state.pods.KeptLogins)
	}

	withEntry := parse(t, "{mode: enforce, restrict: [22], allow: [{ports: [22], links: [docker0]}]}", "{}")
	if !admits(withEntry, "172.17.0.2") || admits(restricted, "172.17.0.2") {
		t.Errorf("after an entry has come and gone: kept %+v", f.state.pods.KeptLogins)
	}
}

func TestHoldOutlastsTheLogin(t *testing.T) {
	dir, stateDir, log := t.TempDir(), t.TempDir(), slog.New(slog.DiscardHandler)
	documents := revision.NewFollower(log, stateDir, subjects.Guards)
	options := contract.Process{Node: "alpha", StateDir: stateDir, Spool: durable.OpenSpool(stateDir, ""), Documents: documents, Log: log}

	f := New(options)
	live := []hostfit.Client{owner}
	documents.SetHostCheck(func(current, next *schema.Config) guard.Reasons {
		h := access.AssumedHost("alpha")
		h.Logins = slices.Concat(live, f.state.Logins)
		f.Remember(h)
		return guard.All(guard.Step{Before: current, After: next, Facts: &hostfit.Facts{Access: &h}}, rules.Guards.Guards...)
	})

	// offer delivers a revision, lets time pass, and restarts the firewall.
	offer := func(settings string, wantHeld bool) {
		t.Helper()
		cluster := "{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {podCIDRs: [10.244.0.0/16], " +
			"serviceCIDRs: [10.96.0.0/16], firewall: {mode: enforce, " + settings + "}}}"
		if err := os.WriteFile(filepath.Join(dir, "cluster.yaml"), []byte(cluster), 0o644); err != nil {
			t.Fatal(err)
		}

		tree, err := source.Read(dir)
		if err != nil {
			t.Fatal(err)
		}
		documents.Offer(source.Snapshot{Tree: tree, State: source.StateOK})
		if isHeld := documents.HeldConfig() != nil; isHeld != wantHeld {
			t.Fatalf("%s: held back: %t", settings, isHeld)
		}

		f.loginsRead = time.Time{}
		if err := f.save(); err != nil {
			t.Fatal(err)
		}
		f = New(options)
	}

	offer("", false)
	offer("restrict: [22]", true)

	live = nil
	offer("restrict: [22, 80]", true)
	offer("restrict: [22], typo: 1", false)
	offer("restrict: [22]", true)

	offer("", false)
	offer("restrict: [22]", false)
}

func TestPlanNamesClientsOfPortsWithoutListener(t *testing.T) {
	h := testHost
	h.Clients = []hostfit.Client{owner, owner}
	h.Clients[0].Port = 3389
	h.Clients[1].Protocol = schema.UDP

	step := rules.Step{After: access.Compile(parse(t, "{mode: enforce}", "{}"), nil, h)}
	if got := lostClients(step, answer{Host: h}); len(got) != 1 || got[0].What != "alpha: 3389/tcp (no listener) loses 198.51.100.7" {
		t.Errorf("got %+v", got)
	}
}

func TestSourcePorts(t *testing.T) {
	f := Firewall{o: contract.Process{ConfigDir: t.TempDir()}}
	f.state.Learned.SourcePorts = []uint16{1}

	server := func(name, address string, isSource bool) hostfit.Server {
		return hostfit.Server{Name: name, Address: netip.MustParseAddrPort(address), IsSource: isSource}
	}
	c := parse(t, "{}", "{}")
	c.Nodes[0].Advertise = netip.MustParseAddrPort("203.0.113.1:8286")

	got := f.sourcePorts(c, []hostfit.Server{
		server("git.example.com:9418", "192.0.2.1:9418", true),
		server("alpha:3000", "127.0.1.1:3000", true),
		server("cloud.example.com:8443", "203.0.113.1:8443", true),
		server("localhost:3128", "127.0.0.1:3128", true),
		server("other.example.com:443", "192.0.2.9:443", true),
		server("192.0.2.1:5432", "192.0.2.1:5432", false),
	}, testHost)

	if want := []uint16{9418, 3000, 8443}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := f.sourcePorts(c, nil, testHost); got != nil {
		t.Errorf("without a source: got %v", got)
	}
}
