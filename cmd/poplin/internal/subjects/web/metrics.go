package web

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/schema"
)

func describeMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("poplin_ingress_"+name, help, append([]string{"class"}, labels...), nil)
}

var (
	upMetric        = describeMetric("up", "Whether the proxy of a class runs on this node.")
	endpointsMetric = describeMetric("endpoints", "Ready endpoints of the route of an Ingress that has the fewest.", "ingress")
	requestsMetric  = describeMetric("requests_total", "Requests that the proxy has answered.", "ingress", "code")
	retriesMetric   = describeMetric("retries_total", "Attempts that went to another endpoint after a failure.", "ingress")
	durationMetric  = describeMetric("response_seconds", "Time until the header of a response.", "ingress")
	expiryMetric    = describeMetric("certificate_expiry_timestamp_seconds", "End of a certificate; 0 if it cannot be had.", "name")
)

// Collector returns the metrics of this node's proxies. They come from their reports, so proxies need no port for scrapes.
func (p *Proxies) Collector(lastRound func() round.Snapshot) prometheus.Collector {
	return collector{p, lastRound}
}

type collector struct {
	proxies   *Proxies
	lastRound func() round.Snapshot
}

// Describe describes nothing, because a node without proxies has none of the metrics.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	snap := c.lastRound()

	seen := map[string]bool{}
	for _, local := range c.proxies.snapshot() {
		class := local.table.Class
		if seen[class] { // the same series twice would fail the whole scrape
			continue
		}
		seen[class] = true

		up := 0.0
		if local.isRunning() {
			up = 1
		}
		out <- prometheus.MustNewConstMetric(upMetric, prometheus.GaugeValue, up, class)

		for document, count := range (lastRound{in: snap.Inputs, result: snap.Result}).fewestEndpoints(class) {
			out <- prometheus.MustNewConstMetric(endpointsMetric, prometheus.GaugeValue, float64(count), class, document.String())
		}
		for _, s := range local.report.Certificates {
			if s.Origin != "" || s.Failure != "" {
				out <- prometheus.MustNewConstMetric(expiryMetric, prometheus.GaugeValue, float64(max(s.NotAfter.Unix(), 0)), class, s.Name)
			}
		}
		for _, t := range local.report.Traffic {
			collectTraffic(out, class, t)
		}
	}
}

// fewestEndpoints returns the lowest number of endpoints among the routes of each document. A refused route has none.
func (r lastRound) fewestEndpoints(class string) map[schema.Name]int {
	out := map[schema.Name]int{}
	for _, route := range r.config().Routes {
		needsNone := route.Refusal == "" && (route.Options.Location != nil || route.Backend.ExternalName != "")
		if route.Class != class || needsNone {
			continue
		}

		count := len(r.describeRoute(route).Endpoints)
		if fewest, found := out[route.Document]; !found || count < fewest {
			out[route.Document] = count
		}
	}
	return out
}

func collectTraffic(out chan<- prometheus.Metric, class string, t ingress.Traffic) {
	var total uint64
	for i, count := range t.Responses {
		total += count
		out <- prometheus.MustNewConstMetric(requestsMetric, prometheus.CounterValue, float64(count), class, t.Document, strconv.Itoa(i+1)+"xx")
	}

	buckets := map[float64]uint64{}
	for i, bound := range ingress.LatencyBounds {
		buckets[bound] = t.Latency[i]
	}
	out <- prometheus.MustNewConstHistogram(durationMetric, total, t.Seconds, buckets, class, t.Document)
	out <- prometheus.MustNewConstMetric(retriesMetric, prometheus.CounterValue, float64(t.Retries), class, t.Document)
}
