//go:build linux

package firewall

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// parse returns a cluster with two nodes and a Service. The arguments are spec.firewall of the Cluster and of the node alpha.
func parse(t interface{ Fatalf(string, ...any) }, common, own string) *schema.Config {
	documents := fmt.Sprintf(`{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], externalIPCIDRs: [203.0.113.0/24], firewall: %s}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: alpha}, spec: {addresses: [192.0.2.1], firewall: %s}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2, "2001:db8::2"]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, externalIPs: [203.0.113.80], selector: {app: web},
  ports: [{port: 80, nodePort: 30080}]}}
`, common, own)

	config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(documents)}})
	if config == nil {
		t.Fatalf("%v\n%s", diagnostics, documents)
	}
	return config
}

var testHost = hostfit.Access{
	Node: "alpha", Addresses: hostAddresses, SSHPorts: []uint16{22}, HasSSH: true, Engines: []string{"docker0"}, Guests: []string{"virbr0"},
	PeerSubnets: []netip.Prefix{netip.MustParsePrefix("10.244.2.0/24")}, Learned: hostfit.Learned{Underlay: "wg1"},
}

func drawSettings(t *rapid.T, modes ...string) string {
	list := func(values ...string) string {
		return "[" + strings.Join(rapid.SliceOfN(rapid.SampledFrom(values), 1, 3).Draw(t, "list"), ", ") + "]"
	}
	ports := func() string {
		return list("22", "80", "30080", "5432", "5432/udp", "5430-5432", "5432-5434", "5433", "5431-5433/udp", "1-65535", "65535", "1")
	}

	var entries []string
	for range rapid.IntRange(0, 5).Draw(t, "entries") {
		var fields []string
		has := rapid.SampledFrom([]int{1, 2, 3, 3, 3, 3, 4, 5, 6, 7, 7, 8, 10, 11, 14}).Draw(t, "fields")
		if has&1 != 0 {
			fields = append(fields, "ports: "+ports())
		}
		if has&2 != 0 {
			fields = append(fields, "from: "+list("nodes", "198.51.100.0/30", "198.51.100.2/31", "198.51.100.3", "198.51.100.4",
				"128.0.0.0/1", "0.0.0.0/0", `"2001:db8:1::/126"`, `"2001:db8:1::4"`, `"::/0"`))
		}
		if has&4 != 0 {
			fields = append(fields, "links: "+list("eth0", "wg0", "wg*", "br-lan", "wg"))
		}
		if has&8 != 0 {
			fields = append(fields, "protocols: "+list("vrrp", "111", "113"))
		}
		entries = append(entries, "{"+strings.Join(fields, ", ")+"}")
	}

	// Many senders of one port get a set of their own.
	if rapid.IntRange(0, 3).Draw(t, "crowd") == 0 {
		var senders []string
		for i := range 20 {
			senders = append(senders, fmt.Sprintf("198.51.100.%d", 1+2*i), fmt.Sprintf(`"2001:db8:1::%x"`, 1+2*i))
		}
		entries = append(entries, "{ports: "+ports()+", from: ["+strings.Join(senders, ", ")+"]}")
	}

	settings := "allow: [" + strings.Join(entries, ", ") + "]"
	if mode := rapid.SampledFrom(modes).Draw(t, "mode"); mode != "" {
		settings += ", mode: " + mode
	}
	if rapid.Bool().Draw(t, "restricts") {
		settings += ", restrict: " + ports()
	}
	return "{" + settings + "}"
}

func drawPacket(t *rapid.T) access.Packet {
	from := netip.MustParseAddr(rapid.SampledFrom([]string{
		"198.51.100.1", "198.51.100.2", "198.51.100.3", "198.51.100.4", "198.51.100.5", "192.0.2.2", "192.0.2.3", "10.244.3.3", "100.64.0.1",
		"2001:db8:1::3", "2001:db8:1::4", "2001:db8:1::5", "2001:db8::2", "10.244.2.0",
	}).Draw(t, "from"))

	others := lists.Map(append(slices.Sorted(maps.Keys(routedAddresses)), "127.0.0.1"), netip.MustParseAddr)
	destinations := slices.Concat(hostAddresses, hostAddresses, others)
	to := rapid.SampledFrom(lists.Filter(destinations, func(a netip.Addr) bool { return a.Is4() == from.Is4() })).Draw(t, "to")
	ports := []uint16{1, 22, 22, 22, 53, 68, 80, 5353, 5429, 5430, 5431, 5432, 5433, 5434, 5435, 8286, 8472, 30080, 65535}
	port := rapid.SampledFrom(ports).Draw(t, "port")

	protocol := rapid.SampledFrom([]schema.Protocol{schema.TCP, schema.TCP, schema.TCP, schema.UDP, schema.UDP, vrrp}).Draw(t, "protocol")
	if protocol == vrrp {
		port = 0
	}

	return access.Packet{
		Link:     rapid.SampledFrom(append([]string{"eth0", "eth0", "eth0"}, testLinks...)).Draw(t, "link"),
		Protocol: protocol, Source: netip.AddrPortFrom(from, 0), Destination: netip.AddrPortFrom(to, port),
		Bridge: routedAddresses[to.String()],
	}
}

// TestPlanExplainAndKernelAgree loads two random revisions into the kernel, one over the other, and sends packets to both.
func TestPlanExplainAndKernelAgree(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	w := newWire(t)
	var kernel table.Table
	defer kernel.Close()

	measure := func(t *rapid.T, r access.Ruleset, packets []access.Packet) []bool {
		var err error
		if r.IsOn() {
			err = kernel.Load(r, nil)
		} else {
			_, err = kernel.Remove()
		}
		if err != nil {
			t.Fatal(err)
		}

		isExplained := func(p access.Packet) bool {
			packet := ruleset.Packet{Link: p.Link, Protocol: p.Protocol, Source: p.Source.Addr(), Destination: p.Destination}
			_, drops := explain(r, packet, ruleset.Hop{Local: p.Bridge == "", Link: p.Bridge}, ruleset.Path{})
			return !drops
		}

		passes := w.passes(t, packets, isExplained)
		for i, p := range packets {
			if passes[i] != isExplained(p) {
				t.Fatalf("%+v: the kernel passes it: %t; explain says the opposite", p, passes[i])
			}
		}
		return passes
	}

	rapid.Check(t, func(t *rapid.T) {
		draw := func() access.Ruleset {
			common := drawSettings(t, "enforce", "enforce", "enforce", "audit", "")
			config := parse(t, common, drawSettings(t, "", "", "", "", "enforce", "off"))
			return access.Compile(config, nil, testHost)
		}
		step := rules.Step{Before: draw(), After: draw()}
		packets := rapid.SliceOfN(rapid.Custom(drawPacket), 40, 40).Draw(t, "packets")

		before, after := measure(t, step.Before, packets), measure(t, step.After, packets)
		for i, p := range packets {
			checkPlan(t, step, p, before[i], after[i])
		}
	})
}

// checkPlan compares the lines of a plan with what the kernel has done to a packet.
func checkPlan(t *rapid.T, step rules.Step, p access.Packet, passed, passes bool) {
	to := p.Destination
	client := hostfit.Client{Address: p.Source.Addr(), Link: p.Link, Protocol: p.Protocol, Port: to.Port(), To: to.Addr()}
	a := answer{Host: hostfit.Access{Node: "alpha"}}
	addClients(&a.Host, []hostfit.RoutedClient{{Client: client, Bridge: p.Bridge}})
	a.Ports.Ports = []view.Port{{Port: client.Port, Protocol: p.Protocol.Name(), Program: "server"}}

	lines := lostClients(step, a)
	want := fmt.Sprintf("alpha: %s (server) loses %s", access.Port(p.Protocol, client.Port), client.Address)
	if p.Bridge != "" {
		want = strings.Replace(want, "(server)", fmt.Sprintf("of %s (%s)", client.To, destinationName(p.Bridge)), 1)
	}
	if isLost := passed && !passes; isLost != (len(lines) > 0) || (isLost && lines[0].What != want) {
		t.Fatalf("%+v passed: %t, passes: %t; the plan has %+v", p, passed, passes, lines)
	}

	// The rest is about the ports that the host has for others.
	if p.Bridge != "" || to.Addr().IsLoopback() {
		return
	}

	// The lines that need no host must cover each packet whose fate changes.
	isListed := func(r, other access.Ruleset) bool {
		r.Grants = r.Beyond(other)
		return r.Check(p).Passes
	}
	isInside := slices.Contains([]string{"docker0", "poplin-br0", "virbr0"}, p.Link)

	switch bothEnforce := step.Before.Enforces() && step.After.Enforces(); {
	case bothEnforce && passes && !passed && !isListed(step.After, step.Before):
		t.Fatalf("%+v opens, but the plan has only %+v", p, step.After.Beyond(step.Before))
	case bothEnforce && passed && !passes && !isListed(step.Before, step.After):
		t.Fatalf("%+v closes, but the plan has only %+v", p, step.Before.Beyond(step.After))
	case passes && !passed && len(step.Opened()) == 0:
		t.Fatalf("%+v opens, but a rollback would not say so", p)
	}

	// Status must not call a port closed that somebody outside reaches. The external IP of the Service has a row of its own,
	// because its packets never reach a program with the same port.
	row := a.Ports.Ports[0]
	if p.Protocol == schema.TCP && to == netip.MustParseAddrPort("203.0.113.80:80") {
		row.Addresses = []netip.Addr{to.Addr()}
	}

	verdict, _ := judge(step.After, row)
	if verdict == view.Closed && step.After.Enforces() && passes && !isInside {
		t.Fatalf("%+v passes a port that status calls closed", p)
	}
}
