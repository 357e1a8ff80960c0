package metrics

import (
	"cmp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/procfs"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
)

// Node is the state of a node at a scrape.
type Node struct {
	api.Status
	// Selected are the services that get series.
	Selected []*services.Service
	// Counters has their elements of the set connections.
	Counters map[object.Element]nft.Count
	// Tunnels are the links of the overlay that do not count bytes by peer.
	Tunnels []string
	// Alerts counts the serious problems of the whole cluster, by the value of the label code.
	Alerts map[string]int
}

// collector implements prometheus.Collector.
type collector func() Node

// Describe describes nothing: the metrics are defined where they are computed.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads the node and sends its metrics.
func (read collector) Collect(out chan<- prometheus.Metric) {
	n, s := read(), scrape(out)
	s.daemon(n)
	s.rollout(n)
	s.peers(n)
	s.traffic(n)
	s.policies(n)
	s.services(n)
	s.projects(n)

	alerts := s.metric("poplin_alerts", "Serious problems of the whole cluster.", "code")
	for code, count := range n.Alerts {
		alerts(float64(count), code)
	}
}

// scrape receives the samples of one scrape.
type scrape chan<- prometheus.Metric

// metric defines a gauge or, if the name ends in _total, a counter. It returns a
// function that adds a sample.
func (s scrape) metric(name, help string, labels ...string) func(value float64, labels ...string) {
	desc, kind := prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	return func(value float64, labels ...string) {
		for i := range labels { // an invalid value would fail the scrape
			labels[i] = strings.ToValidUTF8(labels[i], "?")
		}
		s <- prometheus.MustNewConstMetric(desc, kind, value, labels...)
	}
}

// tally adds a metric with one label.
func (s scrape) tally(name, help, label string, values map[string]float64) {
	add := s.metric(name, help, label)
	for key, value := range values {
		add(value, key)
	}
}

func (s scrape) daemon(n Node) {
	s.metric("poplin_build_info", "Version of the daemon.", "version")(1, n.Version)
	s.metric("poplin_revision_info", "Revision that the node follows.", "revision", "digest")(1, n.Revision, n.Digest)
	s.metric("poplin_revision_rejected", "Whether the newest revision is invalid.")(oneIf(n.Rejected != nil))
	s.metric("poplin_revision_held_back", "Whether the newest revision waits for poplin ack.")(oneIf(n.HeldBack != nil))
	s.metric("poplin_in_sync", "Whether the host matches its revision.")(oneIf(n.InSync))
	s.metric("poplin_healthy", "Whether the node is in sync and has no critical problem.")(oneIf(n.Healthy))
	problems := map[string]float64{"critical": 0, "warning": 0}
	for _, p := range n.Problems {
		problems[string(p.Severity())]++
	}
	s.tally("poplin_problems", "Problems that poplin status lists.", "severity", problems)
}

func (s scrape) rollout(n Node) {
	r := cmp.Or(n.Rollout, &api.Rollout{})
	undecided := r.Revision != "" && r.Stopped == "" && r.Phase != record.PhaseRefused
	s.metric("poplin_revision_on_probation", "Whether a change of the network waits for its verdict.")(oneIf(undecided))
	s.metric("poplin_revision_rolled_back", "Whether the newest change has failed its probation.")(oneIf(r.Phase == record.PhaseFailed))
	if n.Sync == nil {
		return
	}

	s.metric("poplin_sync_refused", "Whether poplin sync refuses the newest revision of the source.")(oneIf(n.Sync.Refused != nil))
	failure := syncstate.Delivery(n.Sync, time.Now()).Failure
	s.metric("poplin_sync_up", "Whether poplin sync runs and reaches the source.")(oneIf(failure == ""))
	s.metric("poplin_sync_last_fetch_timestamp_seconds", "When the source last answered.")(float64(max(n.Sync.Fetched.Unix(), 0)))
}

func (s scrape) peers(n Node) {
	up := s.metric("poplin_peer_up", "Whether a peer is alive and answers through the overlay.", "node")
	mtu := s.metric("poplin_peer_path_mtu_bytes", "Size of the largest packet that reaches the pods of a peer.", "node")
	path := s.metric("poplin_peer_path", "The path to a peer in a mesh; always 1.", "node", "kind", "relay")
	roundTrip := s.metric("poplin_peer_round_trip_seconds", "Round trip of the last ping to a peer in a mesh.", "node")
	members := map[string]float64{"alive": 1, "failed": 0, "unknown": 0}
	for _, p := range n.Peers {
		members[p.State]++
		if !p.NeverJoined {
			up(oneIf(p.State == "alive" && !p.Silent), p.Name)
		}
		if p.Path != nil {
			path(1, p.Name, p.Path.Kind, p.Path.Relay)
		}
		if p.Path != nil && p.Path.RoundTrip > 0 {
			roundTrip(p.Path.RoundTrip, p.Name)
		}
		if p.PathMTU > 0 {
			mtu(float64(p.PathMTU), p.Name)
		}
	}
	s.tally("poplin_members", "Nodes of the cluster, including this one.", "state", members)
}

func (s scrape) traffic(n Node) {
	bytes := map[[2]string]uint64{}
	for _, p := range n.Overlay.Peers { // two tunnels have the same peer while the port changes
		bytes[[2]string{p.Node, "transmit"}] += p.SentBytes
		bytes[[2]string{p.Node, "receive"}] += p.ReceivedBytes
	}
	if self, err := procfs.Self(); err == nil {
		links, _ := self.NetDev() // links that cannot be read have no samples
		for _, name := range n.Tunnels {
			if link, ok := links[name]; ok {
				bytes[[2]string{"", "transmit"}] += link.TxBytes
				bytes[[2]string{"", "receive"}] += link.RxBytes
			}
		}
	}
	overlay := s.metric("poplin_overlay_bytes_total", "Bytes through the overlay; by peer only with the backend udp.", "node", "direction")
	for labels, count := range bytes {
		overlay(float64(count), labels[:]...)
	}
	dropped := map[string]float64{"unknown-peer": 0, "foreign-source": 0}
	for key, count := range n.Dropped {
		if !strings.HasPrefix(key, "gossip ") {
			key = key[strings.LastIndex(key, " ")+1:] // without the port, link or pod
		}
		dropped[strings.ReplaceAll(key, " ", "-")] += float64(count)
	}
	s.tally("poplin_dropped_packets_total", "Packets and gossip messages that were dropped.", "reason", dropped)
	if n.DNS != nil {
		requests := s.metric("poplin_dns_requests_total", "DNS queries that were answered.", "type", "rcode")
		for reply, count := range n.DNS.Replies {
			requests(float64(count), reply.Type, reply.Rcode)
		}
	}
}

func (s scrape) projects(n Node) {
	states := map[string]float64{string(api.ProjectOK): 0, string(api.ProjectRefused): 0, string(api.ProjectFailed): 0}
	for state, count := range cmp.Or(n.Projects, &api.ProjectCounts{}).Here {
		states[string(state)] = float64(count)
	}
	s.tally("poplin_projects", "Compose projects of this node.", "state", states)
}

func (s scrape) policies(n Node) {
	if n.Policies == nil {
		return
	}

	denials := s.metric("poplin_policy_denials_total", "First packets of connections that NetworkPolicy denies.", "direction", "action")
	denials(float64(n.Policies.Dropped.Ingress), "ingress", "dropped")
	denials(float64(n.Policies.Dropped.Egress), "egress", "dropped")
	denials(float64(n.Policies.Audited.Ingress), "ingress", "audited")
	denials(float64(n.Policies.Audited.Egress), "egress", "audited")
}

func (s scrape) services(n Node) {
	ready := s.metric("poplin_pod_ready", "Whether a pod of this node is ready.", "namespace", "pod")
	for _, p := range n.Pods {
		ready(oneIf(p.Ready), p.Namespace, p.Name)
	}
	s.metric("poplin_services_omitted", "Services without series because of --metrics-services.")(float64(max(n.Services-len(n.Selected), 0)))
	endpoints := s.metric("poplin_service_endpoints", "Endpoints of a service.", "namespace", "service", "state")
	connections := s.metric("poplin_service_connections_total", "Connections that this node sent to endpoints of a service.", "namespace", "service")
	for _, service := range n.Selected {
		name := service.Document.Meta.Name
		ready, total := service.Counts()
		endpoints(float64(ready), name.Namespace, name.Name, "ready")
		endpoints(float64(total-ready), name.Namespace, name.Name, "not_ready")
		// An incomplete sum would look like a reset of the counter.
		sum, complete := uint64(0), len(service.Frontends) > 0
		for _, f := range service.Frontends {
			count, found := n.Counters[round.CounterKey(f, object.SetConnections)]
			sum, complete = sum+count.Packets, complete && found
		}
		if complete {
			connections(float64(sum), name.Namespace, name.Name)
		}
	}
}

// SelectServices returns up to limit services. Those that have endpoints but no ready
// one come first, because operators need them most.
func SelectServices(all []*services.Service, limit int) []*services.Service {
	var down, others []*services.Service
	for _, s := range all {
		if ready, total := s.Counts(); ready == 0 && total > 0 {
			down = append(down, s)
		} else {
			others = append(others, s)
		}
	}
	return append(down, others...)[:min(limit, len(all))]
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
