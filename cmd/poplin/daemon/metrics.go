package daemon

import (
	"context"
	"net/http"

	"github.com/poplin-net/poplin/cmd/poplin/metrics"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Metrics implements api.Backend.
func (d *Daemon) Metrics() http.Handler { return d.metrics }

// serveMetrics answers scrapes on --metrics-address. The network must work without
// them, so a failure is only logged.
func (d *Daemon) serveMetrics(ctx context.Context) error {
	if d.o.MetricsAddress == "" {
		return nil
	}
	if err := d.metrics.Serve(ctx, d.o.MetricsAddress); ctx.Err() == nil {
		d.o.Log.Error("cannot serve metrics; correct --metrics-address and restart the daemon", "error", err)
	}
	return nil
}

// readMetrics returns the state of this node for a scrape.
func (d *Daemon) readMetrics() metrics.Node {
	if n := d.node.Load(); n != nil {
		n.denials.Refresh(context.Background())
	}

	snap := d.status.snapshot()
	n := metrics.Node{Status: d.Status(), Selected: metrics.SelectServices(snap.Result.Services, d.o.MetricsServices)}
	running := d.node.Load()
	if running == nil {
		return n
	}
	var keys []object.Element
	for _, s := range n.Selected {
		for _, f := range s.Frontends {
			keys = append(keys, report.CounterKey(f, object.SetConnections))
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
