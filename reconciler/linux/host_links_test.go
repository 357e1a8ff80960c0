package linux_test

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
)

func TestHostLinks(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	for line := range strings.Lines(`link add br0 up type bridge
		link add eth0 up master br0 type veth peer name veth0
		link add eth1 up type veth peer name veth1
		address add 192.0.2.1/24 dev eth1
		route add 203.0.113.0/28 dev eth1
		route add 198.51.100.0/24 via 192.0.2.9
		link add guests up type bridge
		link add wan up type bridge
		route add default dev wan table 100
		link add bgp4 up type bridge
		route add default dev bgp4 proto bgp
		route add 198.18.0.0/24 dev bgp4 proto bgp
		link add bgp6 up type bridge
		route add ::/0 dev bgp6 proto bgp`) {
		ip(t, line)
	}

	// The kernel tells a bridge up to a second late that its port has no carrier.
	n := newNode(t)
	var links []object.HostLink
	eventually(t, "br0 has no carrier", func() bool {
		var err error
		links, err = n.HostLinks(t.Context())
		must(t, err)

		return slices.ContainsFunc(links, func(l object.HostLink) bool { return l.Name == "br0" && l.NoCarrier })
	})

	got := map[string]string{}
	for _, l := range links {
		if l.Uplink {
			got[l.Name] = fmt.Sprint(l.Networks)
		}
	}
	want := map[string]string{"br0": "[]", "eth1": "[192.0.2.0/24 203.0.113.0/28]", "wan": "[]", "bgp4": "[]", "bgp6": "[]"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("uplinks (-want +got):\n%s", diff)
	}

	for _, step := range []string{"link add veth2 type veth peer name veth3", "link set veth2 up master guests", "link delete veth2"} {
		ip(t, step)
		after, err := n.HostLinks(t.Context())
		must(t, err)

		if diff := cmp.Diff(links, after, cmp.Comparer(object.HostLink.Equal)); diff != "" {
			t.Errorf("a container changed the links with %q:\n%s", step, diff)
		}
	}
}

// A routing daemon's table is not read. Each parsed route would take several allocations.
func TestHostLinksOfRouter(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	const routes = 5000

	batch := "link add eth0 up type veth peer name veth0\n"
	for i := range routes {
		batch += fmt.Sprintf("route add 10.%d.%d.0/24 dev eth0 proto bgp\n", i>>8, i&255)
	}
	must(t, os.WriteFile("/run/batch", []byte(batch), 0o600))
	ip(t, "-batch /run/batch")
	n := newNode(t)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := n.HostLinks(t.Context())
	must(t, err)
	runtime.ReadMemStats(&after)

	if allocations := after.Mallocs - before.Mallocs; allocations > routes {
		t.Errorf("%d allocations with %d routes", allocations, routes)
	}
}

func TestUnderlayKeepsItsAddress(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	ip(t, "link add eth0 up type veth peer name veth0")
	n := newNode(t)

	for _, added := range []string{"2001:db8::5", "2001:db8::1", "2001:db8::9"} {
		ip(t, "address add "+added+"/64 dev eth0 nodad")
		u, err := n.Underlay(t.Context(), "eth0")
		must(t, err)

		if got := fmt.Sprint(u.Addresses); got != "[2001:db8::5]" {
			t.Errorf("after %s was added, the underlay has %s", added, got)
		}
	}
}
