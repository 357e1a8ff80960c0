// Package metrics exports the state of a node to Prometheus. Most metrics are
// computed from the node's status at each scrape, so they agree with `poplin
// status` and cost nothing in between. docs/reference/metrics.md describes them.
package metrics

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/poplin-net/poplin/reconciler"
)

// Metrics counts what rounds do, and answers scrapes.
type Metrics struct {
	http.Handler
	registry        *prometheus.Registry
	duration        prometheus.Histogram
	failures, drift *prometheus.CounterVec
}

// New returns the metrics of a node. Each scrape calls read.
func New(read func() Node) *Metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector(read), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	with := promauto.With(registry)
	return &Metrics{
		Handler:  promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}),
		registry: registry,
		duration: with.NewHistogram(prometheus.HistogramOpts{
			Name: "poplin_apply_duration_seconds", Help: "Duration of updates that changed the host.", Buckets: prometheus.ExponentialBuckets(0.001, 4, 9),
		}),
		failures: with.NewCounterVec(prometheus.CounterOpts{Name: "poplin_apply_failures_total", Help: "Updates that failed."}, []string{"target"}),
		drift:    with.NewCounterVec(prometheus.CounterOpts{Name: "poplin_drift_repaired_total", Help: "Objects repaired after others changed them."}, []string{"kind"}),
	}
}

// Register adds the metrics of a part of the daemon.
func (m *Metrics) Register(c prometheus.Collector) { m.registry.MustRegister(c) }

// RecordRound counts a round. names has the names of all targets.
func (m *Metrics) RecordRound(r reconciler.Round, names map[reconciler.Target]string) {
	if r.Err != nil {
		r.Plan = r.Done
	}
	if len(r.Plan) > 0 {
		m.duration.Observe(r.Took.Seconds())
	}
	// Series start at 0, so that Prometheus sees the first increase.
	for target, name := range names {
		m.failures.WithLabelValues(name).Add(oneIf(r.Failed[target]))
		for _, kind := range target.Kinds() {
			m.drift.WithLabelValues(kind.String())
		}
	}
	for _, op := range r.Plan {
		if op.Cause == reconciler.CauseDrift {
			m.drift.WithLabelValues(op.Object().Kind().String()).Inc()
		}
	}
}
