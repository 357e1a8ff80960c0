package containers

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/health"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// ReadinessOptions configure a Readiness.
type ReadinessOptions struct {
	Node, StateDir string
	// ExecProbes enables exec probes.
	ExecProbes bool
	// Enter runs a function in the network namespace of a pod.
	Enter func(netns string, fn func() error) error
	// Kick requests a round.
	Kick func()
	Log  *slog.Logger
}

// Readiness tracks which pods of this node are ready. After a restart of the
// daemon, pods keep the readiness that was last announced until they are probed.
// It is safe for concurrent use.
type Readiness struct {
	o      ReadinessOptions
	prober *health.Prober

	mu sync.Mutex
	// restored are pods that were ready before the restart and that the prober does
	// not know yet, with the inodes of their namespaces.
	restored map[schema.Name]uint64
	saved    map[schema.Name]uint64
	// probed are the pods that the prober has.
	probed []health.Pod
}

// savedReadiness lists the pods that were announced as ready, with the inodes of
// their network namespaces (0: the host's). A reboot invalidates it.
type savedReadiness struct {
	Boot string                 `json:"boot"`
	Pods map[schema.Name]uint64 `json:"pods"`
}

// OpenReadiness loads the readiness that was last announced.
func OpenReadiness(o ReadinessOptions) *Readiness {
	restored, err := loadReadiness(o.StateDir)
	if err != nil {
		o.Log.Warn("cannot read the saved readiness of pods", "error", err)
	}

	prober := health.New(health.Options{Enter: o.Enter, Commands: o.ExecProbes, Log: o.Log})
	return &Readiness{o: o, prober: prober, restored: restored}
}

// loadReadiness loads the pods that were ready. The map is nil if nothing is
// known, and empty if the host has rebooted since.
func loadReadiness(stateDir string) (map[schema.Name]uint64, error) {
	var last savedReadiness
	err := durable.Load(stateDir, durable.Readiness, &last)
	if err == nil && last.Pods != nil && last.Boot != linux.BootID() {
		return map[schema.Name]uint64{}, nil
	}
	return last.Pods, err
}

// LastHealth returns the last announced readiness of some pods of this node, or nil if it is unknown. It
// omits pods without a namespace.
func LastHealth(stateDir string, pods []*schema.Pod, namespaces map[string]uint64) map[schema.Name]view.Readiness {
	ready, err := loadReadiness(stateDir)
	if err != nil || ready == nil {
		return nil
	}

	out := map[schema.Name]view.Readiness{}
	for _, p := range pods {
		if inode, exists := netnsInode(p, namespaces); exists {
			before, known := ready[p.Meta.Name]
			out[p.Meta.Name] = view.Readiness{Ready: known && before == inode}
		}
	}
	return out
}

// readyResults returns a result for each ready pod.
func readyResults(ready map[schema.Name]uint64) map[schema.Name]view.Readiness {
	out := make(map[schema.Name]view.Readiness, len(ready))
	for name := range ready {
		out[name] = view.Readiness{Ready: true}
	}
	return out
}

// Health returns the current readiness of this node's pods, and changes nothing. namespaces has the inodes
// of the pods' namespaces that exist.
func (r *Readiness) Health(pods []*schema.Pod, namespaces map[string]uint64) map[schema.Name]view.Readiness {
	r.mu.Lock()
	defer r.mu.Unlock()

	out := readyResults(r.stillRestored(pods, namespaces))
	maps.Copy(out, r.prober.Results())
	return out
}

// Probed returns the last results of the probes.
func (r *Readiness) Probed() map[schema.Name]view.Readiness { return r.prober.Results() }

// stillRestored returns the pods that count as ready until they are probed, with the inodes of their namespaces.
func (r *Readiness) stillRestored(pods []*schema.Pod, namespaces map[string]uint64) map[schema.Name]uint64 {
	if r.restored == nil {
		return podsWithoutChecks(pods, namespaces)
	}

	out := map[schema.Name]uint64{}
	for _, p := range pods {
		if before, known := r.restored[p.Meta.Name]; known {
			if inode, exists := netnsInode(p, namespaces); exists && before == inode {
				out[p.Meta.Name] = inode
			}
		}
	}
	return out
}

// podsWithoutChecks returns the pods that are ready because they exist, with the inodes of
// their namespaces. They stay endpoints in the first round although no readiness was saved.
func podsWithoutChecks(pods []*schema.Pod, namespaces map[string]uint64) map[schema.Name]uint64 {
	out := map[schema.Name]uint64{}
	for _, p := range pods {
		if inode, exists := netnsInode(p, namespaces); exists && p.Engine == "" && len(p.Probes)+len(tcpPorts(p)) == 0 {
			out[p.Meta.Name] = inode
		}
	}
	return out
}

// netnsInode returns the inode of a pod's namespace, and whether that exists.
func netnsInode(p *schema.Pod, namespaces map[string]uint64) (uint64, bool) {
	if p.HostNetwork {
		return 0, true
	}
	inode, exists := namespaces[round.NetnsName(p)]
	return inode, exists
}

// configureProber configures the prober for the pods whose namespaces exist.
func (r *Readiness) configureProber(in round.Inputs, result round.Result, namespaces map[string]uint64) {
	var pods []health.Pod
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		inode, exists := netnsInode(p, namespaces)
		if !exists || in.EngineHealth(p.Meta.Name) != "" { // without a result, a pod is not ready
			continue
		}
		addresses := result.PodAddresses[p.Meta.Name]
		if p.HostNetwork {
			addresses = in.Underlay.Addresses
		}
		pods = append(pods, r.probedPod(p, inode, addresses))
	}
	r.probed = pods
	r.prober.Configure(pods)
}

// Reprobe forgets the readiness of a pod whose program has ended. Like a new pod, it is not ready until its checks pass.
func (r *Readiness) Reprobe(name schema.Name) {
	r.mu.Lock()
	defer r.mu.Unlock()

	i := slices.IndexFunc(r.probed, func(p health.Pod) bool { return p.Name == name })
	if i < 0 {
		return
	}

	r.probed[i].WasReady = false
	r.prober.Configure(slices.Delete(slices.Clone(r.probed), i, i+1))
	r.prober.Configure(r.probed)
}

func (r *Readiness) probedPod(p *schema.Pod, inode uint64, addresses []netip.Addr) health.Pod {
	_, restored := r.restored[p.Meta.Name]
	delete(r.restored, p.Meta.Name)
	return health.Pod{
		Name: p.Meta.Name, Netns: round.NetnsName(p), Instance: inode, Addresses: addresses,
		TCPPorts: tcpPorts(p), Probes: p.Probes, WasReady: restored,
	}
}

// tcpPorts returns the ports on which a pod must listen. A label of a container only names a port.
func tcpPorts(p *schema.Pod) []uint16 {
	var out []uint16
	for _, port := range p.Ports {
		if port.Protocol == schema.TCP && (p.Engine == "" || port.Name == "") {
			out = append(out, port.Port)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// saveReady saves which pods are announced as ready, for the next start. It does
// not wait for the disk: if the file is lost, pods are not ready until they are
// probed.
func (r *Readiness) saveReady(result round.Result, namespaces map[string]uint64) {
	ready := map[schema.Name]uint64{}
	for _, p := range result.View.Self.Pods {
		if p.Ready {
			// Pods on the host network are not in namespaces, and get 0.
			ready[schema.Name{Namespace: p.Namespace, Name: p.Name}] = namespaces[object.NamespaceName(p.Namespace, p.Name)]
		}
	}
	if r.saved != nil && maps.Equal(ready, r.saved) {
		return
	}
	if err := durable.SaveWithoutSync(r.o.StateDir, durable.Readiness, savedReadiness{linux.BootID(), ready}); err != nil {
		r.o.Log.Warn("cannot save the readiness of pods", "error", err)
		return
	}
	r.saved = ready
}

// Run runs the probes until ctx ends.
func (r *Readiness) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.prober.Run(ctx) })

	for wake.Wait(ctx, r.prober.Changes()) {
		r.o.Kick()
	}
	return group.Wait()
}

// Prepare saves which pods a round announces as ready, and probes the pods of that round from now on.
func (r *Readiness) Prepare(in round.Inputs, result round.Result, namespaces map[string]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.restored = r.stillRestored(in.Revision.Config.PodsOn(in.Node), namespaces)
	r.saveReady(result, namespaces)
	r.configureProber(in, result, namespaces)
}

// Problems reports pods that never become ready because exec probes are disabled on this node.
func (r *Readiness) Problems(snap round.Snapshot) []record.Problem {
	var out []record.Problem
	for _, p := range snap.Inputs.Revision.Config.PodsOn(r.o.Node) {
		if !r.o.ExecProbes && slices.ContainsFunc(p.Probes, func(probe schema.Probe) bool { return probe.Exec != nil }) {
			out = append(out, record.Problem{
				Code: "exec-probes-off", Subject: "pod " + p.Meta.Name.String(),
				What:   fmt.Sprintf("pod %s is not ready: this node does not run exec probes", p.Meta.Name),
				Remedy: "use another kind of probe, or start the daemon with --exec-probes (POPLIN_EXEC_PROBES=true); whoever writes the documents can then run commands on this node",
			})
		}
	}
	return out
}
