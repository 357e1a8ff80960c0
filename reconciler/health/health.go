// Package health determines which of this node's pods are ready. A pod with
// readiness probes is ready when all of them succeed, by the rules of Kubernetes.
// Unlike there, a probe whose port has no listener fails at once, whatever its
// threshold. A pod without probes is ready when all of its declared TCP ports have a
// listener, or at once if it declares none.
//
// All probes run in the pod's network namespace, so they need no route and no
// firewall rule. Each probe has its own goroutine. The kernel
// is polled for listeners with one request per port (diag.go), because it
// reports no events for listen(2).
//
// Endpoints runs the same probes for the endpoints of EndpointSlices, from the host's
// network namespace.
package health

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// Pod is a pod whose network namespace exists.
type Pod struct {
	Name schema.Name
	// Netns is the name of its network namespace, "" for the host's.
	Netns string
	// Instance distinguishes a namespace from an earlier one of the same name.
	Instance  uint64
	Addresses []netip.Addr // probes use the first one
	TCPPorts  []uint16     // checked for listeners if there are no probes
	Probes    []schema.Probe
	// WasReady says that the pod was ready before the Prober knew it. It counts
	// as ready until a probe says otherwise.
	WasReady bool
}

// Options are the parameters of a Prober.
type Options struct {
	// Enter runs fn on a thread in a pod's network namespace. It is not called
	// for the host's namespace.
	Enter func(netns string, fn func() error) error
	// Commands allows exec probes. They run as the daemon's user, so whoever
	// can write the documents can run any command on this node.
	Commands bool
	Log      *slog.Logger
}

// Prober determines the readiness of pods. It is safe for concurrent use.
type Prober struct {
	checker checker
	log     *slog.Logger
	changes chan struct{}
	wake    chan struct{}
	slots   chan struct{} // limits concurrent exec probes
	// noDiagWarning limits the warning about a kernel without inet_diag to one.
	noDiagWarning sync.Once

	mu      sync.Mutex
	watches map[schema.Name]*watch
}

// checker runs single probes.
type checker interface {
	// probe returns nil for success. It returns soon after the context ends.
	probe(context.Context, Pod, schema.Probe) error
	// openPortCheck opens a port check for a pod.
	openPortCheck(Pod) (portCheck, error)
}

// portCheck checks which ports have a listener. It is not used concurrently.
type portCheck interface {
	// missing returns the ports without a listener at any of the addresses.
	missing(addresses []netip.Addr, ports []uint16) ([]uint16, error)
	// elsewhere returns the address that a listener of a missing port is bound to. It is invalid if there is none.
	elsewhere(port uint16) netip.Addr
	Close() error
}

// New returns a Prober without pods. It starts nothing.
func New(o Options) *Prober {
	return newProber(&host{enter: o.Enter, commands: o.Commands}, o.Log)
}

// maxCommands is the largest number of concurrent exec probes.
const maxCommands = 16

func newProber(l checker, log *slog.Logger) *Prober {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	return &Prober{
		checker: l, log: log, changes: make(chan struct{}, 1), wake: make(chan struct{}, 1),
		slots: make(chan struct{}, maxCommands), watches: map[schema.Name]*watch{},
	}
}

// Changes receives after the readiness of a pod changed.
func (p *Prober) Changes() <-chan struct{} { return p.changes }

// Configure sets the pods. An unchanged pod keeps its state. A changed pod
// keeps its readiness until the next probe, unless it has a new namespace.
func (p *Prober) Configure(pods []Pod) {
	p.mu.Lock()
	defer p.mu.Unlock()
	removed := p.watches
	p.watches = make(map[schema.Name]*watch, len(pods))
	changed := false
	for _, pod := range pods {
		old := removed[pod.Name]
		if old != nil && samePod(old.pod, pod) {
			p.watches[pod.Name] = old
			delete(removed, pod.Name)
			continue
		}
		wasReady := pod.WasReady
		if old != nil {
			wasReady = old.pod.Instance == pod.Instance && old.pod.Netns == pod.Netns && old.result().Ready
		}
		p.watches[pod.Name] = newWatch(pod, wasReady)
		now := p.watches[pod.Name].result().Ready
		changed = changed || now != (old != nil && old.result().Ready)
	}
	for _, w := range removed {
		w.cancel()
	}
	wake.Signal(p.wake)
	if changed {
		wake.Signal(p.changes)
	}
}

// samePod reports whether a watch for a is valid for b.
func samePod(a, b Pod) bool {
	if a.Netns != b.Netns || a.Instance != b.Instance || !slices.Equal(a.Addresses, b.Addresses) ||
		!slices.Equal(a.TCPPorts, b.TCPPorts) || len(a.Probes) != len(b.Probes) {
		return false
	}
	// An unchanged document has the same slice of probes.
	return len(a.Probes) == 0 || &a.Probes[0] == &b.Probes[0] || reflect.DeepEqual(a.Probes, b.Probes)
}

// Results returns the readiness of all configured pods.
func (p *Prober) Results() map[schema.Name]view.Readiness {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make(map[schema.Name]view.Readiness, len(p.watches))
	for name, w := range p.watches {
		out[name] = w.result()
	}
	return out
}
