package round

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// TestForecastMTU checks the MTU of a peer whose underlay has a smaller one than
// this node's.
func TestForecastMTU(t *testing.T) {
	for _, c := range []struct {
		before, after string
		now, want     int
	}{
		{"{backend: udp}", "{backend: udp}", 1372, 1372},
		{"{backend: udp}", "{backend: vxlan}", 1372, 1350},
		{"{backend: udp}", "{backend: udp, mtu: 1300}", 1372, 1300},
		{"{backend: udp, mtu: 1300}", "{backend: udp}", 1300, 1472}, // the peer's underlay is unknown
	} {
		config := func(overlay string) *revision.Revision {
			text := strings.Replace(goldentest.ClusterText, "{backend: udp}", overlay, 1)
			return &revision.Revision{Config: goldentest.Config(t, text), Digest: overlay}
		}
		in := Inputs{Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{MTU: 1500}}, Revision: config(c.after)}
		peer := record.Peer{Info: record.Info{Backend: record.Backend{Kind: "udp"}, MTU: c.now, Underlay: goldentest.Addresses("192.0.2.2")}}
		if got := in.forecastMTU(config(c.before).Config, peer); got != c.want {
			t.Errorf("%s → %s: %d, want %d", c.before, c.after, got, c.want)
		}
	}
}
