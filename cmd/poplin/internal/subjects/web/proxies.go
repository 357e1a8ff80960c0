// Package web is the daemon's side of poplin-ingress: the daemon decides, and the proxy serves.
//
//	subject.go              all that the daemon knows of this package
//	table.go, backends.go   what a proxy gets: routes, their endpoints and passwords, and its peers
//	identities.go           the headers that only a login may set
//	hidden.go               the addresses behind which nodes hide clients
//	socket.go, report.go    the socket on which proxies read their tables and report
//	units.go                starting and stopping them with systemd
//	status.go, problems.go  what people see
//	outages.go              the routes that fail here, grouped by their cause
//	closures.go             the routes that a proxy keeps closed, such as while their login server is down
//	diagnosis.go            the words for that cause, such as the policy that denies the proxy
//	survey.go               how requests end at all proxies
//	metrics.go              what Prometheus sees
//	rules/, view/           see package subjects
package web

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// silence is the time without a report after which a proxy counts as down: two reports are overdue.
const silence = 2*ingress.ReportInterval + 2*time.Second

// Options configure Proxies.
type Options struct {
	RunDir string
	// HasHostFault reports whether a node knows why it loses the packets of pods, such as its firewall. It may be nil.
	HasHostFault func(node string) bool
	// Kick requests a round.
	Kick func()
	Ask  questions.Transport
	Log  *slog.Logger
}

// Proxies keeps the proxies of this node running and informed. It is safe for concurrent use.
type Proxies struct {
	o     Options
	units *units
	// prepared signals a new round. Tables are computed beside the rounds, so that many routes do not delay the kernel.
	prepared chan struct{}
	reading  sync.Mutex // held while a report is read
	// survey has the answers of the other nodes with proxies. They are asked only while a person looks at the routes.
	survey    questions.Recent[surveyAnswer]
	forecasts forecasts

	mu        sync.Mutex
	lastRound lastRound
	// local has the proxies of this node by the names of their network namespaces. It is nil until a round is known.
	local map[string]*proxy
	// tabled is the view from which their tables were computed.
	tabled view.View
	// changed is closed and replaced when local or a table changes.
	changed chan struct{}
}

// lastRound is what tables are computed from.
type lastRound struct {
	in     round.Inputs
	result round.Result
	// namespaces has the inodes of the network namespaces that exist, by name.
	namespaces map[string]uint64
	// retries has the time of the last request to retry each certificate. It is replaced, not changed.
	retries map[string]time.Time
}

func (r lastRound) config() *schema.Config { return r.in.Revision.Config }

// proxy is a proxy pod of this node.
type proxy struct {
	table *ingress.Table
	// report is the last one. heard is its time, or else when the pod appeared.
	report ingress.Report
	heard  time.Time
	// nextRound is the time of the last round that was scheduled for a new key.
	nextRound time.Time
	// expiry requests the round that withdraws the key of a silent proxy.
	expiry *time.Timer
}

// isRunning reports whether the proxy has reported lately.
func (p *proxy) isRunning() bool { return p.report.Fingerprint != "" && !p.isSilent() }

func (p *proxy) isSilent() bool { return time.Since(p.heard) > silence }

// New returns Proxies that know no round yet.
func New(o Options) *Proxies {
	return &Proxies{o: o, units: newUnits(o), prepared: make(chan struct{}, 1), changed: make(chan struct{})}
}

// Prepare takes the desired state of a round. Before gossip is joined, the endpoints on other nodes are unknown, so
// the proxies keep the tables that they have.
func (p *Proxies) Prepare(in round.Inputs, result round.Result, namespaces map[string]uint64) {
	if in.Gossip && !in.Members.Joined {
		return
	}

	p.mu.Lock()
	p.lastRound = lastRound{in, result, namespaces, p.lastRound.retries}
	p.mu.Unlock()
	wake.Signal(p.prepared)
}

// Run serves the proxies until ctx ends. They keep running after that.
func (p *Proxies) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return p.units.run(ctx) })
	group.Go(func() error {
		// The network must work without proxies, which are then reported as down.
		if err := companion.Serve(ctx, p.o.RunDir, ingress.Program, p.handler()); err != nil {
			p.o.Log.Error("cannot serve the proxies of ingress classes", "error", err)
		}
		return nil
	})

	for wake.Wait(ctx, p.prepared) {
		p.update()
	}
	return group.Wait()
}

// update computes the tables of the last round, and passes them on.
func (p *Proxies) update() {
	p.mu.Lock()
	r := p.lastRound
	p.mu.Unlock()

	tables := r.tables()

	p.mu.Lock()
	defer p.mu.Unlock()

	local := make(map[string]*proxy, len(tables))
	var runnable []string
	for name, table := range tables {
		local[name] = p.local[name]
		if local[name] == nil || local[name].table.Class != table.Class {
			local[name] = &proxy{heard: time.Now()}
		}
		local[name].table = table

		if table.Netns != 0 {
			runnable = append(runnable, name)
		}
	}

	p.local = local
	p.tabled = r.result.View
	close(p.changed)
	p.changed = make(chan struct{})
	p.units.set(runnable)
}

// ServedView returns the view by which the running proxies send requests. It is empty while one of them has an older table.
func (p *Proxies) ServedView() view.View {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, local := range p.local {
		if !local.isSilent() && local.report.Version != local.table.Version {
			return view.View{}
		}
	}
	return p.tabled
}

// WithKeys returns the pods that this node publishes, with the fingerprints of the proxies that are running.
func (p *Proxies) WithKeys(pods []record.Pod) []record.Pod {
	running := p.running()
	if len(running) == 0 {
		return pods
	}

	pods = slices.Clone(pods)
	for i, pod := range pods {
		pods[i].ProxyKey = running[object.NamespaceName(pod.Namespace, pod.Name)].report.Fingerprint
	}
	return pods
}

// snapshot returns copies of the proxies of this node, by the names of their network namespaces.
func (p *Proxies) snapshot() map[string]proxy {
	p.mu.Lock()
	defer p.mu.Unlock()

	out := make(map[string]proxy, len(p.local))
	for name, local := range p.local {
		out[name] = *local
	}
	return out
}

// running is snapshot without the proxies that are down.
func (p *Proxies) running() map[string]proxy {
	out := p.snapshot()
	maps.DeleteFunc(out, func(_ string, local proxy) bool { return !local.isRunning() })
	return out
}
