package linux

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/poplin-net/poplin/reconciler/object"
)

func TestForwardsOnlyForPoplin(t *testing.T) {
	own, err := os.ReadFile("../../systemd/sysctl.d/50-poplin.conf")
	if err != nil {
		t.Fatal(err)
	}
	for other, want := range map[string]bool{
		"":                                   true,
		"#net.ipv4.ip_forward=1":             true,
		"net.ipv4.ip_forward = 0":            true,
		"# router\nnet.ipv4.ip_forward=1":    false,
		" -net/ipv4/conf/all/forwarding = 1": false,
	} {
		root := fstest.MapFS{"run/systemd/system/unit": {}, "etc/sysctl.d/other.conf": {Data: []byte(other)}}
		if forwardsOnlyForPoplin(root) {
			t.Errorf("%q without Poplin's file: got true", other)
		}
		root["usr/share/poplin/50-poplin.conf"] = &fstest.MapFile{Data: own}
		if got := forwardsOnlyForPoplin(root); got != want {
			t.Errorf("%q: got %t", other, got)
		}
	}
}

func TestLimitsAreOnlyRaised(t *testing.T) {
	for _, c := range []struct{ name, current, want string }{
		{"net/ipv4/neigh/default/gc_thresh3", "1024", "1024"},
		{"net/ipv6/neigh/default/gc_thresh2", "100000", "4096"},
		{conntrackMax, "1024", "1024"},
		{conntrackMax, "100000", "4096"},
		{conntrackMax, "0", "4096"}, // no limit
		{conntrackBuckets, "100000", "4096"},
		{"net/netfilter/nf_conntrack_tcp_timeout_established", "432000", "4096"},
		{"net/netfilter/nf_conntrack_tcp_timeout_close_wait", "0", "0"},
		{"net/core/somaxconn", "100000", "100000"},
	} {
		if got := effectiveValue(object.Sysctl{Name: c.name, Value: "4096"}, c.current); got != c.want {
			t.Errorf("%s=%s counts as %s, want %s", c.name, c.current, got, c.want)
		}
	}
}
