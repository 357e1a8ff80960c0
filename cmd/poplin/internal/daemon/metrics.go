package daemon

import (
	"context"
	"net/http"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/metrics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/scraping"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Metrics implements api.Backend.
func (d *Daemon) Metrics() http.Handler { return d.metrics }

// Discovery implements api.Backend.
func (d *Daemon) Discovery() http.Handler {
	return scraping.NewDiscovery(scraping.Source{LastRound: d.status.snapshot, Pods: d.Pods, Started: d.started, Address: d.o.MetricsAddress})
}

// readMetrics returns the state of this node for a scrape.
func (d *Daemon) readMetrics() metrics.Node {
	if n := d.node.Load(); n != nil {
		n.subjects.refresh(context.Background())
	}

	snap := d.status.snapshot()
	n := metrics.Node{Status: d.Status(), Selected: metrics.SelectServices(snap.Result.Services, d.o.MetricsServices)}
	running := d.node.Load()
	if running == nil {
		return n
	}
	n.Alerts = running.alerts.Counts()

	var keys []object.Element
	for _, s := range n.Selected {
		for _, f := range s.Frontends {
			keys = append(keys, round.CounterKey(f, object.SetConnections))
		}
	}
	var err error
	if n.Counters, err = running.targets.nft.CountersOf(keys); err != nil {
		d.o.Log.Warn("cannot read the counters of services", "error", err)
	}
	for g := range snap.Result.State.Groups() { // the group of a tunnel starts with its link
		if l, _ := g.Objects[0].(object.Link); l.Type == object.LinkVXLAN || l.Name == compile.WireGuardDevice {
			n.Tunnels = append(n.Tunnels, l.Name)
		}
	}
	return n
}
