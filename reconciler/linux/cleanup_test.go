package linux_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
)

const (
	redirects = "net/ipv4/conf/all/accept_redirects"
	forwardUp = "net/ipv4/conf/up0/forwarding"
)

// hostDump returns the host's network configuration as text.
func hostDump(t *testing.T) string {
	t.Helper()
	out := ip(t, "-br link") + ip(t, "-br address") + ip(t, "route show table all") + ip(t, "-6 route show table main") + ip(t, "netns list")
	for _, name := range []string{"net/ipv4/ip_forward", redirects, forwardUp, "net/ipv4/conf/lo/forwarding", "net/ipv4/conf/lo/rp_filter"} {
		out += name + "=" + sysctl(t, name) + "\n"
	}
	mounts, err := os.ReadFile("/proc/thread-self/mountinfo")
	must(t, err)

	// The host's own mounts begin with the last one at /run. It has inherited those before from the machine, which may remove them.
	var own string
	for line := range strings.Lines(string(mounts)) {
		path := strings.Fields(line)[4]
		if path == "/run" {
			own = ""
		}
		own += "mount " + path + "\n"
	}
	return out + own
}

func TestCleanupRestores(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	ip(t, "link add up0 type bridge")
	ip(t, "address add 192.0.2.1/24 dev up0")
	setSysctl(t, redirects, "0") // a hardened setting
	setSysctl(t, forwardUp, "1") // one link already forwards
	before := hostDump(t)
	n := newNode(t)
	loRP := object.Sysctl{Name: "net/ipv4/conf/lo/rp_filter", Value: "2"}
	state := append(example(), loRP)
	n.settle(t, state...)
	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{}))
	n.wantState(t)
	if sysctl(t, "net/ipv4/ip_forward") != "1" {
		t.Error("forwarding was disabled, but cleanup must keep it by default")
	}
	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
	if after := hostDump(t); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	if _, err := os.Stat(durable.Sysctls.In(n.options.StateDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("record of settings: %v", err)
	}
	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
	// The target still works.
	n.settle(t, state...)
}

func TestSysctlsOfOthersAreKept(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	ip(t, "link add up0 type bridge")
	setSysctl(t, "net/ipv4/conf/up0/rp_filter", "1")
	n := newNode(t)
	rp := object.Sysctl{Name: "net/ipv4/conf/up0/rp_filter", Value: "2"}
	n.settle(t, forward, rp)
	// Another program changes a managed setting and one of its side effects.
	setSysctl(t, "net/ipv4/conf/up0/rp_filter", "0")
	setSysctl(t, redirects, "1")
	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
	for name, want := range map[string]string{
		"net/ipv4/conf/up0/rp_filter": "0", redirects: "1", "net/ipv4/ip_forward": "0",
	} {
		if got := sysctl(t, name); got != want {
			t.Errorf("%s=%s, want %s", name, got, want)
		}
	}
	// A setting that already had the right value before is not restored.
	setSysctl(t, "net/ipv4/ip_forward", "1")
	n.settle(t, forward)
	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
	if sysctl(t, "net/ipv4/ip_forward") != "1" {
		t.Error("forwarding was disabled although it was enabled before")
	}
	// A setting that is no longer desired is restored at once.
	setSysctl(t, "net/ipv4/conf/up0/rp_filter", "1")
	n.settle(t, rp)
	again := reopen(t, n.options)
	again.settle(t)
	if got := sysctl(t, "net/ipv4/conf/up0/rp_filter"); got != "1" {
		t.Errorf("rp_filter=%s, want 1", got)
	}
}

// TestMinimumsFollowTheOwner checks that a minimum never lowers the owner's value, and that
// cleanup returns to the last value that the owner chose.
func TestMinimumsFollowTheOwner(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	timeout := object.Sysctl{Name: "net/netfilter/nf_conntrack_tcp_timeout_close_wait", Value: "3600"}
	n := newNode(t)

	for _, c := range []struct{ first, later, running string }{
		{"60", "7200", "7200"},
		{"7200", "7200", "7200"},
		{"7200", "30", "3600"},
		{"60", "30", "3600"},
	} {
		for _, value := range []string{c.first, c.later} {
			setSysctl(t, timeout.Name, value)
			n.settle(t, timeout)
		}
		running := sysctl(t, timeout.Name)

		must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
		if restored := sysctl(t, timeout.Name); running != c.running || restored != c.later {
			t.Errorf("%+v: got %s, and %s after the cleanup", c, running, restored)
		}
	}
}

// TestSettingThatWasRightAtFirst checks that a cleanup restores a value which the host got after the first start.
func TestSettingThatWasRightAtFirst(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	liberal := object.Sysctl{Name: "net/netfilter/nf_conntrack_tcp_be_liberal", Value: "1"}
	n := newNode(t)

	for _, value := range []string{"1", "0"} {
		setSysctl(t, liberal.Name, value)
		n.settle(t, liberal)
	}

	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
	if got := sysctl(t, liberal.Name); got != "0" {
		t.Errorf("%s after the cleanup, want 0", got)
	}
}

// TestReservedPortsAreShared checks the list of reserved ports, which several
// programs share. The target adds its ports and removes only those that it
// added.
func TestReservedPortsAreShared(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	const list = "net/ipv4/ip_local_reserved_ports"
	want := func(text string) {
		t.Helper()
		if got := sysctl(t, list); got != text {
			t.Errorf("the list is %s, not %s", got, text)
		}
	}
	setSysctl(t, list, "8080,30100,32000-33000")
	n := newNode(t)
	ports := func(text string) object.Sysctl { return object.Sysctl{Name: list, Value: text} }
	n.settle(t, ports("30000-32767"))
	want("8080,30000-33000")
	n.wantState(t, ports("30000-32767"))
	// Others add ports, and remove some of the target's.
	setSysctl(t, list, "8080,9090,30100-33000")
	n.settle(t, ports("30000-32767"))
	want("8080,9090,30000-33000")
	n.settle(t, ports("30000-30200"))
	want("8080,9090,30000-30200,32000-33000")
	n = reopen(t, n.options)
	n.settle(t, ports("30000-30200"))
	n.settle(t)
	want("8080,9090,30100,32000-33000")
	n.settle(t, ports("40000-40000"))
	want("8080,9090,30100,32000-33000,40000")
	must(t, n.Cleanup(t.Context(), linux.CleanupOptions{RestoreSysctls: true}))
	want("8080,9090,30100,32000-33000")
	setSysctl(t, list, "\n")
	n.settle(t, ports("30000-32767"))
	want("30000-32767")
	n.settle(t)
	want("")
}
