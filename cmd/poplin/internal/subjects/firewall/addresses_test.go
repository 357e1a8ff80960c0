//go:build linux

package firewall

import (
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// A host gets an address at boot, from DHCP or from keepalived. That can happen while a packet is between two hooks.
func TestNoPacketPassesWhileAnAddressAppears(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	w := newWire(t)
	var kernel table.Table
	defer kernel.Close()
	if err := kernel.Load(access.Compile(parse(t, "{mode: enforce}", "{}"), nil, testHost), nil); err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- addAndRemove("198.18.0.1/32", 2000) }()

	p := access.Packet{
		Link: "eth0", Protocol: schema.TCP,
		Source: netip.MustParseAddrPort("198.51.100.1:0"), Destination: netip.MustParseAddrPort("198.18.0.1:5432"),
	}
	for len(done) == 0 {
		w.send(t, p)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}

	// A packet from inside must arrive, and does so after all others.
	p.Link = "virbr0"
	p.Destination = netip.MustParseAddrPort("192.0.2.1:5432")
	w.send(t, p)

	select {
	case port := <-w.arrived:
		if port != w.lastPort {
			t.Errorf("a packet has reached a closed port, and %d more have arrived", len(w.arrived))
		}
	case <-time.After(30 * time.Second):
		t.Error("the packet from inside has not arrived")
	}
}

func addAndRemove(prefix string, times int) error {
	link, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	address, err := netlink.ParseAddr(prefix)

	for ; err == nil && times > 0; times-- {
		if err = netlink.AddrAdd(link, address); err == nil {
			err = netlink.AddrDel(link, address)
		}
	}
	return err
}
