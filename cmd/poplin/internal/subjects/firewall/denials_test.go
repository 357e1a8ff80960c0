//go:build linux

package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

func TestAuditNamesWhatEnforceWouldDrop(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	w := newWire(t)
	step := rules.Step{
		Before: access.Compile(parse(t, "{mode: audit}", "{}"), nil, testHost),
		After:  access.Compile(parse(t, "{mode: enforce, allow: [{ports: [67/udp], links: [wg0]}]}", "{}"), nil, testHost),
	}
	dhcp := access.Port(schema.UDP, 67)

	var kernel table.Table
	defer kernel.Close()
	if err := kernel.Load(step.Before, []schema.Ports{dhcp}); err != nil {
		t.Fatal(err)
	}

	packet := func(link, from string, protocol schema.Protocol, to string) access.Packet {
		source := netip.AddrPortFrom(netip.MustParseAddr(from), 0)
		return access.Packet{Link: link, Protocol: protocol, Source: source, Destination: netip.MustParseAddrPort(to)}
	}
	w.passes(t, []access.Packet{
		packet("eth0", "0.0.0.0", schema.UDP, "255.255.255.255:67"),
		packet("wg0", "0.0.0.0", schema.UDP, "255.255.255.255:67"),
		packet("br-lan", "fe80::2", vrrp, "[ff02::1]:0"),
		packet("eth0", "192.0.2.7", schema.UDP, "172.17.0.2:514"),
		packet("eth0", "192.0.2.8", schema.UDP, "192.0.2.1:9"),  // nothing takes this one,
		packet("eth0", "192.0.2.8", schema.TCP, "172.17.0.2:9"), // and nothing answers this one
	}, func(access.Packet) bool { return true })

	// Further rules keep the clients, and the age.
	if err := kernel.Load(step.Before, []schema.Ports{dhcp}); err != nil {
		t.Fatal(err)
	}

	a := answer{Host: testHost}
	a.Ports.Ports = describePorts([]use{{port: dhcp, program: "dnsmasq"}, {port: access.Port(vrrp, 0), program: "keepalived"}}, step.Before)
	denied, err := a.addDenials(newLocator(testHost, step.Before))
	if err != nil {
		t.Fatal(err)
	}
	addClients(&a.Host, denied)

	var listed []string
	for _, p := range a.Ports.Ports {
		for _, d := range p.Denied {
			listed = append(listed, fmt.Sprintf("%s %s", portsOf(p), d.Client()))
		}
	}

	slices.Sort(listed)
	want := []string{"514/udp 192.0.2.7", "67/udp 0.0.0.0 on eth0", "67/udp 0.0.0.0 on wg0", "vrrp fe80::2 on br-lan"}
	if !slices.Equal(listed, want) {
		t.Errorf("status: got %q, want %q", listed, want)
	}

	lines := lists.Map(lostClients(step, a), func(c api.Consequence) string { return c.What })
	want = []string{
		"alpha: vrrp (keepalived) loses fe80::2 on br-lan",
		"alpha: 67/udp (dnsmasq) loses 0.0.0.0 on eth0",
		"alpha: 514/udp of 172.17.0.2 (container on docker0) loses 192.0.2.7",
	}
	if !slices.Equal(lines, want) {
		t.Errorf("plan: got %q, want %q", lines, want)
	}

	if age := time.Since(a.Ports.RecordedSince); age < 0 || age > time.Hour {
		t.Errorf("the audit is %s old", age)
	}
}
