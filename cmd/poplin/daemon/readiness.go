package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/health"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// readiness tracks which pods of this node are ready. After a restart of the
// daemon, pods keep the readiness that was last announced until they are probed.
// Only rounds and plans call its methods.
type readiness struct {
	prober *health.Prober
	log    *slog.Logger
	dir    string
	// restored are pods that were ready before the restart and that the prober does
	// not know yet, with the inodes of their namespaces.
	restored map[schema.Name]uint64
	saved    map[schema.Name]uint64
}

// savedReadiness lists the pods that were announced as ready, with the inodes of
// their network namespaces (0: the host's). A reboot invalidates it.
type savedReadiness struct {
	Boot string                 `json:"boot"`
	Pods map[schema.Name]uint64 `json:"pods"`
}

// openReadiness loads the readiness that was last announced.
func openReadiness(stateDir string, prober *health.Prober, log *slog.Logger) *readiness {
	restored, err := loadReadiness(stateDir)
	if err != nil {
		log.Warn("cannot read the saved readiness of pods", "error", err)
	}
	return &readiness{prober: prober, log: log, dir: stateDir, restored: restored}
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

// lastHealth returns the last announced readiness of this node's pods in the
// revisions, or nil if it is unknown. It omits pods without a namespace.
func lastHealth(o Options, namespaces map[string]uint64, revisions ...*revision.Revision) map[schema.Name]health.Result {
	ready, err := loadReadiness(o.StateDir)
	if err != nil || ready == nil {
		return nil
	}
	out := map[schema.Name]health.Result{}
	for _, r := range revisions {
		if r == nil {
			continue
		}
		for _, p := range r.Config.Pods {
			if inode, exists := netnsInode(p, namespaces); exists && p.NodeName == o.Node {
				before, known := ready[p.Meta.Name]
				out[p.Meta.Name] = health.Result{Ready: known && before == inode}
			}
		}
	}
	return out
}

// readyResults returns a result for each ready pod.
func readyResults(ready map[schema.Name]uint64) map[schema.Name]health.Result {
	out := make(map[schema.Name]health.Result, len(ready))
	for name := range ready {
		out[name] = health.Result{Ready: true}
	}
	return out
}

// results returns the current readiness of pods. namespaces has the inodes of
// the pods' namespaces that exist.
func (r *readiness) results(c *schema.Config, node string, namespaces map[string]uint64) map[schema.Name]health.Result {
	if r.restored == nil {
		r.restored = podsWithoutChecks(c.PodsOn(node), namespaces)
	}
	if len(r.restored) > 0 {
		restored := map[schema.Name]uint64{}
		for _, p := range c.PodsOn(node) {
			inode, exists := netnsInode(p, namespaces)
			before, known := r.restored[p.Meta.Name]
			if exists && known && before == inode {
				restored[p.Meta.Name] = inode
			}
		}
		r.restored = restored
	}
	out := readyResults(r.restored)
	maps.Copy(out, r.prober.Results())
	return out
}

func (r *readiness) addHealth(in *inputs) {
	in.Health = r.results(in.Revision.Config, in.Node, in.namespaces)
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
	inode, exists := namespaces[planner.NetnsName(p)]
	return inode, exists
}

// configureProber configures the prober for the pods whose namespaces exist.
func (r *readiness) configureProber(in planner.Inputs, result planner.Result, namespaces map[string]uint64) {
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
	r.prober.Configure(pods)
}

func (r *readiness) probedPod(p *schema.Pod, inode uint64, addresses []netip.Addr) health.Pod {
	_, restored := r.restored[p.Meta.Name]
	delete(r.restored, p.Meta.Name)
	return health.Pod{
		Name: p.Meta.Name, Netns: planner.NetnsName(p), Instance: inode, Addresses: addresses,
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
func (r *readiness) saveReady(result planner.Result, namespaces map[string]uint64) {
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
	if err := durable.SaveWithoutSync(r.dir, durable.Readiness, savedReadiness{linux.BootID(), ready}); err != nil {
		r.log.Warn("cannot save the readiness of pods", "error", err)
		return
	}
	r.saved = ready
}

// probes is the component that runs the readiness probes.
type probes struct {
	*readiness
	o    Options
	kick func()
}

// Run implements component.
func (p *probes) Run(ctx context.Context) error {
	return runAll(ctx, p.prober.Run, func(ctx context.Context) error {
		for wake.Wait(ctx, p.prober.Changes()) {
			p.kick()
		}
		return nil
	})
}

// Problems implements component.
func (p *probes) Problems(snap report.Snapshot) []view.Problem {
	return disabledProbeProblems(p.o, snap.Inputs.Revision.Config)
}

// Prepare implements preparer.
func (p *probes) Prepare(in inputs, result planner.Result) {
	p.saveReady(result, in.namespaces)
	p.configureProber(in.Inputs, result, in.namespaces)
}

// disabledProbeProblems reports pods that never become ready because exec
// probes are disabled on this node.
func disabledProbeProblems(o Options, c *schema.Config) []view.Problem {
	var out []view.Problem
	for _, p := range c.Pods {
		if !o.ExecProbes && p.NodeName == o.Node && slices.ContainsFunc(p.Probes, func(probe schema.Probe) bool { return probe.Exec != nil }) {
			out = append(out, view.Problem{
				Code: "exec-probes-off", Subject: "pod " + p.Meta.Name.String(),
				What:   fmt.Sprintf("pod %s is not ready: this node does not run exec probes", p.Meta.Name),
				Remedy: "use another kind of probe, or start the daemon with --exec-probes (POPLIN_EXEC_PROBES=true); whoever writes the documents can then run commands on this node",
			})
		}
	}
	return out
}
