package scraping

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

func TestStrangerAtTheAddressOfAPeer(t *testing.T) {
	config := &schema.Config{Cluster: &schema.Cluster{}}
	config.Cluster.Overlay.Mesh = true
	config.Cluster.Metrics.Port = 8287

	var result round.Result
	lease := netip.MustParseAddr("192.168.1.10")
	result.View.Peers = []record.Peer{{Name: "without-subnet", Info: record.Info{Underlay: []netip.Addr{lease}}}}

	p := newPort("")
	p.Prepare(round.Inputs{Revision: &revision.Revision{Config: config}}, result)
	if view.Owns(p.cluster.Load().clients, lease) {
		t.Error("it may read the metrics")
	}
}
