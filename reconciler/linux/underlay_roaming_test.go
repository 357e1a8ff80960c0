package linux_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestRoamingUnderlayExposesNothing(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	n := newNode(t)

	// eth0 has the default route, and eth1 no carrier.
	ip(t, "link add eth0 up type veth peer name veth0")
	ip(t, "link add eth1 up type veth peer name veth1")
	ip(t, "link set veth0 up")

	for _, c := range []struct{ name, eth0, eth1, choice, hint, want string }{
		{"a new lease", "192.168.1.50", "", "", "192.168.1.10", "192.168.1.50"},
		{"another router", "192.168.178.50", "", "", "192.168.1.10", "192.168.178.50"},
		{"from cable to Wi-Fi", "192.168.1.50", "192.168.1.10", "", "192.168.1.10", "192.168.1.50"},
		{"another public address", "203.0.113.5", "", "", "192.0.2.5", "203.0.113.5"},
		{"a private link without carrier", "203.0.113.5", "10.0.0.5", "", "10.0.0.5", "10.0.0.5"},
		{"a private link without its address", "203.0.113.5", "", "", "10.0.0.5", ""},
		{"the same beside public IPv6", "2001:db8::5", "", "", "10.0.0.6", ""},
		{"a VPN that is late", "192.168.1.50", "", "", "100.64.0.5", ""},
		{"the flag's network is gone", "192.168.1.50", "", "10.0.0.5", "192.168.1.10", ""},
		{"a new lease in the flag's network", "10.0.0.6", "", "10.0.0.5", "192.168.1.10", "10.0.0.6"},
	} {
		ip(t, "address flush dev eth0")
		ip(t, "-4 address flush dev eth1")
		ip(t, "address add "+c.eth0+"/24 dev eth0 nodad")
		ip(t, "route replace default dev eth0")
		if c.eth1 != "" {
			ip(t, "address add "+c.eth1+"/24 dev eth1")
		}

		u, err := n.RoamingUnderlay(t.Context(), c.choice, []netip.Addr{netip.MustParseAddr(c.hint)})
		must(t, err)

		if got := strings.Trim(fmt.Sprint(u.Addresses), "[]"); got != c.want {
			t.Errorf("%s: the underlay has %q, want %q", c.name, got, c.want)
		}
	}
}
