package nft

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

func TestDenied(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	tables := target(t, n)
	if got, err := tables.Denied(t.Context()); err != nil || len(got.Flows) > 0 {
		t.Fatalf("without tables: %v, %v", got, err)
	}

	add := func(set string, elements ...string) {
		path := filepath.Join(t.TempDir(), "elements")
		if err := os.WriteFile(path, fmt.Appendf(nil, "add element %s { %s }\n", set, strings.Join(elements, ",")), 0o600); err != nil {
			t.Fatal(err)
		}
		n.run("nft -f " + path)
	}
	applyState(t, tables, state(host(nil)))
	add("ip6 poplin egress-denied", "fd24::2 . 2001:db8::9 . udp . 53 counter packets 7 bytes 500 timeout 1h expires 40m")
	add("ip poplin ingress-denied", "192.0.2.9 . 10.244.1.2 . 0 . 0 counter packets 1 bytes 20 timeout 1h")

	got, err := tables.Denied(t.Context())
	query := got.Flows[DeniedFlow{address("fd24::2"), netip.MustParseAddrPort("[2001:db8::9]:53"), schema.UDP, true}]
	other := got.Flows[DeniedFlow{address("192.0.2.9"), netip.MustParseAddrPort("10.244.1.2:0"), 0, false}]
	if err != nil || got.Full || query.Packets != 7 || query.Age.Round(10*time.Minute) != 20*time.Minute || other.Packets != 1 {
		t.Fatalf("%+v, %v", got, err)
	}

	var scan []string
	for port := 1; port < ruleset.DeniedSize; port++ {
		scan = append(scan, fmt.Sprintf("192.0.2.9 . 10.244.1.2 . tcp . %d timeout 1h", port))
	}
	for len(scan) > 0 { // the socket of nft may be small
		size := min(len(scan), 1024)
		add("ip poplin ingress-denied", scan[:size]...)
		scan = scan[size:]
	}
	if got, err := tables.Denied(t.Context()); err != nil || !got.Full || len(got.Flows) != ruleset.DeniedSize+1 {
		t.Errorf("after a scan: %d flows, full %t, %v", len(got.Flows), got.Full, err)
	}
}
