package linux_test

import (
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// TestNetworkAddressAsSource adds the broadcast route that kernels before 5.14 add themselves.
func TestNetworkAddressAsSource(t *testing.T) {
	if !onFreshHost(t) {
		return
	}

	const addBroadcast = "route replace broadcast 10.9.1.0 dev pods table local proto kernel scope link src 10.9.1.1"
	n := newNode(t)
	ip(t, "link add pods up type bridge")
	ip(t, "address add 10.9.1.1/24 dev pods noprefixroute")
	ip(t, addBroadcast)

	subnet := route("", "10.9.1.0/24", "", "pods", 0)
	subnet.Source = netip.MustParseAddr("10.9.1.1")
	n.settle(t, subnet)

	if got := ip(t, "route show table local type broadcast dev pods"); strings.Contains(got, "10.9.1.0") || !strings.Contains(got, ".255") {
		t.Errorf("want only the last address as a broadcast address:\n%s", got)
	}

	// The broadcast route may exist already.
	ip(t, addBroadcast)
	ip(t, "link add overlay up type bridge")
	ip(t, "address add 10.9.1.0/32 dev overlay")

	peer := route("", "10.9.2.0/24", "", "overlay", 0)
	peer.Source = netip.MustParseAddr("10.9.1.0")
	n.settle(t, subnet, peer)
}

// TestProxyDelayWithoutSysctl hides the sysctls that user namespaces lack before Linux 5.17.
func TestProxyDelayWithoutSysctl(t *testing.T) {
	if !onFreshHost(t) {
		return
	}

	ip(t, "link add lan.7 up type bridge")
	var settings []reconciler.Object
	for _, family := range []string{"ipv4", "ipv6"} {
		must(t, unix.Mount("tmpfs", "/proc/sys/net/"+family+"/neigh", "tmpfs", 0, ""))
		settings = append(settings, object.Sysctl{Name: "net/" + family + "/neigh/lan.7/proxy_delay", Value: "0"})
	}

	wantDelay := func(milliseconds string) {
		t.Helper()
		if got := ip(t, "ntable show dev lan.7"); strings.Count(got, "proxy_delay "+milliseconds+" ") != 2 {
			t.Errorf("want %s ms in both families:\n%s", milliseconds, got)
		}
	}

	n := newNode(t)
	n.settle(t, settings...)
	wantDelay("0")

	n.settle(t)
	wantDelay("800")
}
