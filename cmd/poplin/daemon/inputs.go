package daemon

import (
	"context"
	"net/netip"

	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// savedState has the inputs that come from the state directory. Only rounds change it, except
// for keys and attached, which are safe for concurrent use.
type savedState struct {
	addresses      map[schema.Name][]netip.Addr // of this node's pods
	addressHistory planner.AddressHistory
	released       []netip.Addr // only in memory
	backends       *backendHistory
	dns            dnsHistory
	keys           *wireguard.Keys
	attached       *containers.Attached
}

// loadState reads the state directory. An unreadable file is an error: without it, pods would
// get new addresses, for example.
func loadState(o Options) (*savedState, error) {
	var s savedState
	err := durable.Load(o.StateDir, durable.Addresses, &s.addresses)
	if err != nil {
		return nil, err
	}

	if s.backends, err = openBackendHistory(o.StateDir); err != nil {
		return nil, err
	}
	if s.keys, err = wireguard.OpenKeys(o.StateDir); err != nil {
		return nil, err
	}
	if s.attached, err = containers.OpenAttached(o.StateDir); err != nil {
		return nil, err
	}

	if s.dns, err = loadDNSHistory(o.StateDir); err != nil {
		o.Log.Warn("former addresses of the DNS server are unknown", "error", err)
	}
	if err = durable.Load(o.StateDir, durable.PodHistory, &s.addressHistory); err != nil {
		s.addressHistory = nil
		o.Log.Warn("former addresses of pods are unknown", "error", err)
	}
	return &s, nil
}

// addAddresses adds the addresses that pods and the DNS server have and had.
func (s *savedState) addAddresses(in *inputs) {
	in.PodAddresses = s.addresses
	in.AddressHistory = s.addressHistory
	in.Released = s.released

	confirmed := confirmedCluster(in.Revision).DNS.Addresses
	in.dns = s.dns.update(in.namespaces, confirmed)
	in.DNSAddresses = in.dns.addresses()
	if in.Revision.Fallback != nil { // a container that starts now gets them, too
		in.DNSAddresses = sortedAddresses(in.DNSAddresses, confirmed)
	}
}

// inputs are those of the planner, with what else a round needs from the same moment.
type inputs struct {
	planner.Inputs
	// namespaces has the inodes of the network namespaces of pods and containers, by name.
	namespaces map[string]uint64
	containers []containers.Container
	dns        dnsHistory
}

// cluster is the source of the inputs that gossip and probes deliver.
type cluster interface {
	// addPeers adds what is known about the other nodes.
	addPeers(in *planner.Inputs)
	// addHealth adds what is known about the health of this node and its pods.
	addHealth(in *inputs)
}

// gatherer reads the inputs of rounds and of plans, with or without a daemon. It must not be
// used concurrently.
type gatherer struct {
	o       Options
	targets targets
	saved   *savedState
	engines *engines
	// cluster is nil for --once, where only the documents describe the cluster.
	cluster  cluster
	noDaemon bool

	pods   podOutcome // of the last round
	caches inputCaches
}

// inputCaches keep the cost of a round in proportion to the change.
type inputCaches struct {
	links       *reconciler.Share
	labels      labelFilter
	deferral    deferral
	runtimePods planner.RuntimePods
}

// gather returns the inputs for the revision next, on a node that follows current. It changes
// neither the host nor the state directory.
func (g *gatherer) gather(ctx context.Context, current, next *revision.Revision, observed reconciler.State) (inputs, error) {
	next = g.caches.deferral.apply(next, g.o.Node)

	host, err := readHost(ctx, g.targets, g.o, next)
	if err != nil {
		return inputs{}, err
	}
	host.PublicKey = g.saved.keys.Public()

	if g.caches.links == nil {
		g.caches.links = reconciler.NewShare(reconciler.KindLink)
	}
	in := inputs{
		Inputs: planner.Inputs{
			Host: host, Revision: next, Observed: observed, Links: g.caches.links.Select(observed),
			Gossip: g.cluster != nil, NoDaemon: g.noDaemon, DockerDrops: g.targets.forward.Dropping(),
			PodsUp: g.pods.up, PodsFailed: g.pods.failed,
		},
		namespaces: g.targets.linux.Namespaces(),
	}

	g.engines.addContainers(&in)
	g.saved.addAddresses(&in)

	if in.Gossip {
		g.cluster.addPeers(&in.Inputs)
		in.Backends = g.saved.backends.all()
	}
	g.caches.labels.apply(in.Containers, current.Config, next.Config)

	in.Revision = g.caches.runtimePods.AddTo(next, in.Inputs)
	if in.Gossip {
		g.cluster.addHealth(&in)
	}
	return in, nil
}

// liveCluster is the cluster as a running daemon sees it.
type liveCluster struct {
	paths     *paths
	readiness *readiness
	unserved  *unservedAddresses
}

func (c liveCluster) addPeers(in *planner.Inputs) { c.paths.addPeers(in) }

func (c liveCluster) addHealth(in *inputs) {
	c.readiness.addHealth(in)
	in.Unserved = c.unserved.list()
}

// refresh updates the snapshot of a round for reports: gossip and probes continue between rounds.
func (c liveCluster) refresh(snap *report.Snapshot) {
	members := c.paths.members(snap.Inputs.Revision.Config)
	snap.Updating = snap.Updating || !membership.SameSnapshot(members, snap.Inputs.Members)
	snap.Inputs.Members = members
	snap.Inputs.Health = c.readiness.prober.Results()
}

// savedCluster is the cluster as the state directory has it.
type savedCluster struct {
	o       Options
	members membership.Snapshot
	current *revision.Revision
}

func (c savedCluster) addPeers(in *planner.Inputs) { in.Members = c.members }

func (c savedCluster) addHealth(in *inputs) {
	in.Health = lastHealth(c.o, in.namespaces, new(planner.RuntimePods).AddTo(c.current, in.Inputs), in.Revision)
}
