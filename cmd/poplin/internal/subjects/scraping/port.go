// Package scraping is what Prometheus talks to: the metrics port of a node
// (port.go), and the lists of targets for its HTTP service discovery
// (discovery.go, targets.go). Package metrics has the metrics themselves.
package scraping

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema/wake"
)

// Off is the value of --metrics-address that keeps the port closed, whatever the Cluster says.
const Off = "off"

// retryInterval is the pause before another attempt to open the port.
const retryInterval = 3 * time.Second

// Options configure a Port.
type Options struct {
	// Address is the flag --metrics-address: [ADDRESS]:PORT, Off, or "" to follow the Cluster.
	Address            string
	Metrics, Discovery http.Handler
	Log                *slog.Logger
}

// Port is the metrics port of a node. It is safe for concurrent use.
type Port struct {
	o       Options
	changed chan struct{}
	cluster atomic.Pointer[clusterPort]
	problem atomic.Pointer[record.Problem]
}

// clusterPort is what spec.metrics means for this node. It is zero without that field.
type clusterPort struct {
	port    uint16
	clients []netip.Prefix
}

// NewPort returns a Port that is closed until Run opens it.
func NewPort(o Options) *Port {
	p := &Port{o: o, changed: make(chan struct{}, 1)}
	p.cluster.Store(&clusterPort{})
	return p
}

// Prepare takes the port and its clients from a round.
func (p *Port) Prepare(in round.Inputs, result round.Result) {
	cluster := in.Revision.Config.Cluster
	next := &clusterPort{port: cluster.Metrics.Port}
	if next.port != 0 {
		next.clients = slices.Concat(cluster.Metrics.AllowFrom, result.View.PodRanges(cluster.PodCIDRs))
		addNode := func(addresses []netip.Addr) {
			for _, a := range addresses {
				next.clients = append(next.clients, netip.PrefixFrom(a, a.BitLen()))
			}
		}

		addNode(in.Underlay.Addresses)
		for _, peer := range result.View.Peers {
			addNode(addressesOf(in, peer))
		}
	}

	if last := p.cluster.Swap(next); last.port != next.port {
		wake.Signal(p.changed)
	}
}

// addressesOf returns the addresses of a node's host. A peer of a mesh has none until it has a subnet, because a stranger at
// this site may have that of its underlay.
func addressesOf(in round.Inputs, node record.Peer) []netip.Addr {
	if node.Name != in.Node && in.Revision.Config.Roams(node.Name) {
		return node.Inner
	}
	return node.HostAddresses()
}

// Problems reports a port that cannot be opened.
func (p *Port) Problems(round.Snapshot) []record.Problem {
	if problem := p.problem.Load(); problem != nil {
		return []record.Problem{*problem}
	}
	return nil
}

// address returns where the port should be open now, or "".
func (p *Port) address() string {
	switch port := p.cluster.Load().port; {
	case p.o.Address == Off:
		return ""
	case p.o.Address == "" && port != 0:
		return ":" + strconv.Itoa(int(port))
	}
	return p.o.Address
}

// Run keeps the port open until ctx ends. The network must work without
// metrics, so it reports a failure as a problem and tries again.
func (p *Port) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		var retry <-chan time.Time
		if address := p.address(); address == "" {
			p.problem.Store(nil)
		} else if err := p.serveWhileWanted(ctx, address); err != nil {
			p.report(address, err)
			retry = time.After(retryInterval)
		} else {
			continue
		}

		select {
		case <-ctx.Done():
		case <-p.changed:
		case <-retry:
		}
	}
	return nil
}

// serveWhileWanted answers on an address until ctx ends, or the address changes.
func (p *Port) serveWhileWanted(ctx context.Context, address string) error {
	listener, err := Listen(ctx, address)
	if err != nil {
		return err
	}
	p.problem.Store(nil)

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- Serve(ctx, listener, p.handler()) }()

	for {
		select {
		case <-p.changed:
			if p.address() != address {
				stop()
			}
		case err := <-ended:
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
	}
}

// report records why the port is closed, and logs a new cause.
func (p *Port) report(address string, err error) {
	remedy := "stop the program that has the port, or change spec.metrics.port in the Cluster"
	if p.o.Address != "" {
		remedy = "stop the program that has the port, or correct --metrics-address and restart the daemon"
	}

	problem := record.Problem{
		Code: "metrics-not-listening", Subject: "metrics port " + address,
		What: fmt.Sprintf("cannot serve metrics: %v", err), Remedy: remedy,
	}
	if last := p.problem.Swap(&problem); last == nil || last.What != problem.What {
		p.o.Log.Error("cannot serve metrics; "+remedy, "error", err)
	}
}

// handler returns the routes of the port. The host's flag opens the metrics to
// everybody. Only the Cluster opens the discovery, which shows more.
func (p *Port) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /discovery/", p.restrict(p.o.Discovery))
	if p.o.Address != "" {
		mux.Handle("GET /metrics", p.o.Metrics)
	} else {
		mux.Handle("GET /metrics", p.restrict(p.o.Metrics))
	}
	return mux
}

// restrict passes on only the requests of the clients that spec.metrics allows.
func (p *Port) restrict(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cluster := p.cluster.Load()
		client := addressOf(r.RemoteAddr)
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		isHost := client.IsLoopback() || local != nil && client == addressOf(local.String())

		switch {
		case cluster.port == 0:
			http.Error(w, "this port serves the discovery only if the Cluster has spec.metrics", http.StatusForbidden)
		case isHost || view.Owns(cluster.clients, client):
			next.ServeHTTP(w, r)
		default:
			w.Header().Set("Connection", "close")
			http.Error(w, fmt.Sprintf("%s is not in spec.metrics.allowFrom of the Cluster", client), http.StatusForbidden)
		}
	})
}

// addressOf returns the address in ADDRESS:PORT, in a form that prefixes can contain.
func addressOf(text string) netip.Addr {
	at, _ := netip.ParseAddrPort(text) // no prefix contains the zero value
	return at.Addr().Unmap().WithZone("")
}

// Listen opens a TCP port, also on an address that the host gets only later.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_IP, syscall.IP_FREEBIND, 1) })
	}}
	return config.Listen(ctx, "tcp", address)
}

// Serve answers a limited number of connections until ctx ends.
func Serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	server := &http.Server{Handler: handler, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 8 << 10}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { server.Close() })()

	limit := listen.Limit{Total: 64, PerClient: 16}
	return server.Serve(limit.Listener(listener))
}

// Published returns record.Info.MetricsPort for a node with the flag --metrics-address.
func Published(flag string, underlay []netip.Addr) int {
	if flag == "" {
		return 0
	}

	host, text, _ := net.SplitHostPort(flag)
	port, _ := strconv.ParseUint(text, 10, 16)
	a, err := netip.ParseAddr(host)
	switch {
	case port == 0 || host == "localhost":
		return -1
	case err == nil && !a.IsUnspecified() && (len(underlay) == 0 || a != underlay[0]):
		return -1
	}
	return int(port)
}
