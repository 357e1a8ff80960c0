//gate:norace The package has no goroutines.

package allocator

import (
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// TestAutomatic checks that automatic addresses and ports are usable, never
// those of DNS, and that all of them can be assigned.
func TestAutomatic(t *testing.T) {
	for _, text := range []string{"10.96.0.0/28", "10.0.0.0/8", "fd00::/124", "fd00::/64", "fd00::/112"} {
		p := netip.MustParsePrefix(text)
		dns := []netip.Addr{schema.RangeOf(p).At(10), schema.RangeOf(p).At(3)}
		pool := ClusterIPs(p, dns)
		seen := map[netip.Addr]bool{}
		for i := range 2000 {
			a := pool.Choose(schema.Name{Namespace: "default", Name: strconv.Itoa(i)}.String())
			if !p.Contains(a) || a == schema.RangeOf(p).First || a == schema.RangeOf(p).Last || slices.Contains(dns, a) {
				t.Fatalf("%s: %s", p, a)
			}
			seen[a] = true
		}
		if want := min(pool.size, 1900); uint64(len(seen)) < want {
			t.Errorf("%s: %d different addresses", p, len(seen))
		}
	}
	r := schema.PortRange{First: 30000, Last: 32767}
	seen := map[uint16]bool{}
	for i := range 20000 {
		port := NodePorts(r).Choose(schema.Name{Namespace: "default", Name: strconv.Itoa(i)}.String() + " ")
		if port < 31384 || port > 32767 {
			t.Fatal(port)
		}
		seen[port] = true
	}
	if len(seen) != 1384 {
		t.Errorf("%d different node ports", len(seen))
	}
	for last := uint16(1); last < 6; last++ {
		half := NodePorts(schema.PortRange{First: 1, Last: last})
		if half.size == 0 || half.at(half.size-1) != last {
			t.Errorf("1-%d: %d ports", last, half.size)
		}
	}
}

// TestAutomaticStays checks that these numbers do not change. They are part of
// the format: a change would move the addresses of running services.
func TestAutomaticStays(t *testing.T) {
	pool := ClusterIPs(netip.MustParsePrefix("10.96.0.0/16"), []netip.Addr{netip.MustParseAddr("10.96.0.10")})
	name := schema.Name{Namespace: "default", Name: "web"}
	if got := pool.Choose(name.String()).String(); got != "10.96.219.156" {
		t.Errorf("cluster IP %s", got)
	}
	if got := NodePorts(schema.PortRange{First: 30000, Last: 32767}).Choose(name.String() + " http"); got != 32367 {
		t.Errorf("node port %d", got)
	}
}
