package daemon

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/announce"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// TestHealthSockets checks that health checks use node-port addresses.
func TestHealthSockets(t *testing.T) {
	underlay := []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}
	ranges := []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
	for name, test := range map[string]struct {
		primary, all bool
		ranges       []netip.Prefix
		families     []schema.Family
		want         string
	}{
		"primary":            {primary: true, families: []schema.Family{schema.IPv4, schema.IPv6}, want: "192.0.2.1:30090 [] [2001:db8::1]:30090 []"},
		"of one family":      {primary: true, families: []schema.Family{schema.IPv6}, want: "[2001:db8::1]:30090 []"},
		"all":                {all: true, ranges: ranges, families: []schema.Family{schema.IPv4}, want: "0.0.0.0:30090 []"},
		"ranges":             {ranges: ranges, families: []schema.Family{schema.IPv4}, want: "0.0.0.0:30090 [198.51.100.0/24]"},
		"ranges and primary": {primary: true, ranges: ranges, families: []schema.Family{schema.IPv4}, want: "0.0.0.0:30090 [198.51.100.0/24 192.0.2.1/32 2001:db8::1/128]"},
	} {
		config := &schema.Config{Cluster: &schema.Cluster{}}
		n := &config.Cluster.NodePortAddresses
		n.Primary, n.All, n.CIDRs = test.primary, test.all, test.ranges
		in := round.Inputs{Host: compile.Host{Underlay: compile.Underlay{Addresses: underlay}},
			Revision: &revision.Revision{Config: config}}
		check := services.HealthCheck{Service: &schema.Service{Families: test.families}, Port: 30090, Ready: 3}
		var got []string
		for _, s := range healthSockets(in, check, true) {
			got = append(got, fmt.Sprint(s.At, " ", s.Within))
			if s.HealthCheck.Ready != 3 || !s.HealthCheck.Healthy {
				t.Errorf("%s: %+v", name, s.HealthCheck)
			}
		}
		if text := strings.Join(got, " "); text != test.want {
			t.Errorf("%s: got %s, want %s", name, text, test.want)
		}
	}
}

func TestAddressesToAnnounce(t *testing.T) {
	joined := round.Inputs{Gossip: true, Members: peerlist.Snapshot{Joined: true}}
	result := round.Result{Host: compile.Host{Underlay: compile.Underlay{Link: "eth0"}}}
	result.Announced = []netip.Addr{netip.MustParseAddr("192.0.2.240")}
	result.View.Peers = []record.Peer{{Name: "node-2", State: record.Alive}}
	plain := addressesToAnnounce(joined, result, 1)
	if !slices.Equal(plain.Addresses, result.Announced) || plain.Link != "eth0" || plain.Contested {
		t.Errorf("got %+v", plain)
	}
	if again := addressesToAnnounce(joined, result, 1); again.Trigger != plain.Trigger {
		t.Error("the trigger changed without a reason")
	}
	if notJoined := addressesToAnnounce(round.Inputs{Gossip: true}, result, 1); len(notJoined.Addresses) > 0 {
		t.Error("addresses are announced before gossip has joined")
	}
	suspected := joined
	suspected.Members.Suspected = 1
	peerFailed := result
	peerFailed.View.Peers = []record.Peer{{Name: "node-2", State: record.Failed}}
	for name, h := range map[string]announce.AddressSet{
		"new generation": addressesToAnnounce(joined, result, 2), "suspected by a peer": addressesToAnnounce(suspected, result, 1), "a failed peer": addressesToAnnounce(joined, peerFailed, 1),
	} {
		if h.Trigger == plain.Trigger {
			t.Errorf("%s does not change the trigger", name)
		}
	}
	if !addressesToAnnounce(joined, peerFailed, 1).Contested {
		t.Error("with a failed peer the addresses are not contested")
	}
}
