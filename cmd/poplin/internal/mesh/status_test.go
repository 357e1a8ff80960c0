package mesh

import (
	"log/slog"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

func TestCauseOfLostRelay(t *testing.T) {
	for _, c := range []struct {
		address string
		pingErr error
		code    record.ProblemCode
		remedy  string
	}{
		{"203.0.113.10", nil, "relay-unreachable", "UDP port 51820 is open"},
		{"2001:db8::10", nil, "relay-unreachable", "use IPv4: give Node vps such an address"},
		{"203.0.113.10", syscall.EPERM, "paths-untested", "CAP_NET_RAW"},
	} {
		var snap report.Snapshot
		cluster := &schema.Cluster{Overlay: schema.Overlay{Mesh: true, Port: 51820}}
		snap.Inputs.Revision = &revision.Revision{Config: &schema.Config{Cluster: cluster}}
		snap.Result.Host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10")}
		snap.Result.View.Peers = []view.Peer{{Name: "vps", Info: record.Info{Underlay: []netip.Addr{netip.MustParseAddr(c.address)}}}}

		m := New(nil, slog.New(slog.DiscardHandler), nil)
		m.peers = map[string]*peer{"vps": {name: "vps", isRelay: true, choice: choice{kind: noPath}}}
		m.setPingError(c.pingErr)

		got := m.Problems(snap)
		if len(got) != 1 || got[0].Code != c.code || !got[0].Critical || !strings.Contains(got[0].Remedy, c.remedy) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
