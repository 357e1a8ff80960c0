package daemon

import (
	"context"
	"net/netip"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh/names"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// savedState has the inputs that come from the state directory. Only rounds change it, except
// for spool, keys, attached and nodeNames, which are safe for concurrent use.
type savedState struct {
	spool          *durable.Spool
	addresses      map[schema.Name][]netip.Addr // of this node's pods
	addressHistory round.AddressHistory
	released       []netip.Addr // only in memory
	backends       *backendHistory
	dns            dnsHistory
	keys           *wireguard.Keys
	attached       *containers.Attached
	nodeNames      *names.Resolver
}

// loadState reads the state directory. An unreadable file is an error: without it, pods would
// get new addresses, for example.
func loadState(o Options) (*savedState, error) {
	s := savedState{spool: durable.OpenSpool(o.StateDir, o.RunDir)}
	err := s.spool.Load(durable.Addresses, &s.addresses)
	if err != nil {
		return nil, err
	}

	if s.backends, err = openBackendHistory(s.spool); err != nil {
		return nil, err
	}
	if s.keys, err = wireguard.OpenKeys(o.StateDir); err != nil {
		return nil, err
	}
	if s.attached, err = containers.OpenAttached(s.spool); err != nil {
		return nil, err
	}

	s.nodeNames = names.Open(s.spool, o.Log)
	if s.dns, err = loadDNSHistory(s.spool); err != nil {
		o.Log.Warn("former addresses of the DNS server are unknown", "error", err)
	}
	if err = s.spool.Load(durable.PodHistory, &s.addressHistory); err != nil {
		s.addressHistory = nil
		o.Log.Warn("former addresses of pods are unknown", "error", err)
	}
	return &s, nil
}

// addAddresses adds the addresses that pods and the DNS server have and had.
func (s *savedState) addAddresses(in *inputs, r runner.Allowed) {
	in.PodAddresses = s.addresses
	in.AddressHistory = s.addressHistory
	in.Released = s.released

	confirmed := r.ConfirmedCluster().DNS.Addresses
	in.dns = s.dns.update(in.namespaces, confirmed)
	in.DNSAddresses = in.dns.addresses()
	if r.Fallback != nil { // a container that starts now gets them, too
		in.DNSAddresses = sortedAddresses(in.DNSAddresses, confirmed)
	}
}

// inputs are those of round.Compute, with what else a round needs from the same moment.
type inputs struct {
	round.Inputs
	// namespaces has the inodes of the network namespaces of pods and containers, by name.
	namespaces map[string]uint64
	dns        dnsHistory
}

// machine is the source of the inputs that the kernel and the container engines deliver.
type machine interface {
	// addHost adds the properties of the host, its containers and its network namespaces.
	addHost(ctx context.Context, in *inputs) error
}

// cluster is the source of the inputs that gossip and probes deliver.
type cluster interface {
	// addPeers adds what is known about the other nodes.
	addPeers(in *round.Inputs)
	// addHealth adds what is known about the health of this node and its pods. It may run during a round.
	addHealth(in *inputs)
}

// gatherer reads the inputs of rounds and of plans, with or without a daemon. It must not be
// used concurrently.
type gatherer struct {
	saved   *savedState
	machine machine
	// cluster is nil for --once, where only the documents describe the cluster.
	cluster  cluster
	noDaemon bool

	pods  podOutcome // of the last round
	links *reconciler.Share
}

// reading has inputs in which documents and containers are still apart.
type reading struct {
	apart   inputs
	cluster cluster
}

// read returns all that rounds change, for a revision. It changes neither the host nor the state directory.
func (g *gatherer) read(ctx context.Context, r runner.Allowed, observed reconciler.State) (reading, error) {
	if g.links == nil {
		g.links = reconciler.NewShare(reconciler.KindLink)
	}
	in := inputs{Inputs: round.Inputs{
		Revision: r.Revision, Observed: observed, Links: g.links.Select(observed),
		Gossip: g.cluster != nil, NoDaemon: g.noDaemon, PodsUp: g.pods.up, PodsFailed: g.pods.failed,
	}}

	if err := g.machine.addHost(ctx, &in); err != nil {
		return reading{}, err
	}
	in.PublicKey = g.saved.keys.Public()
	in.NextKey = g.saved.keys.Next()
	in.NodeNames = g.saved.nodeNames.Addresses()
	g.saved.addAddresses(&in, r)

	if in.Gossip {
		g.cluster.addPeers(&in.Inputs)
		in.Backends = g.saved.backends.all()
	}
	return reading{in, g.cluster}, nil
}

// complete turns the containers of all nodes into pods, and adds the health of those of this node. That takes
// long in a large cluster, so a plan does it while rounds go on.
func (r reading) complete(pods *containers.Pods) inputs {
	in := r.apart
	in.Inputs = pods.AddTo(in.Inputs)
	if in.Gossip {
		r.cluster.addHealth(&in)
	}
	return in
}

// liveCluster is the cluster as a running daemon sees it.
type liveCluster struct {
	paths     *monitor.Paths
	mesh      *mesh.Mesh
	readiness *containers.Readiness
	unserved  *monitor.Unserved
	departure *monitor.Departure
	subjects  connectedParts
}

func (c liveCluster) addPeers(in *round.Inputs) {
	c.paths.AddPeers(in)
	c.mesh.AddPaths(in)
	c.mesh.AddRouters(in, hostfacts.GatewayMAC)
}

func (c liveCluster) addHealth(in *inputs) {
	// A drain ends after its pod has lost its readiness. In this order, no round sees the former readiness without the drain.
	c.subjects.addInputs(&in.Inputs)
	in.Health = c.readiness.Health(in.Revision.Config.PodsOn(in.Node), in.namespaces)
	in.Unserved, in.Fault = c.unserved.List()
	in.Leaving = c.departure.IsLeaving()
}

// setIdle lets the probes rest while the overlay carries no traffic.
func (c liveCluster) setIdle(isIdle bool) {
	c.paths.SetIdle(isIdle)
	c.mesh.SetIdle(isIdle)
}

// refresh updates the snapshot of a round for reports: gossip and probes continue between rounds.
func (c liveCluster) refresh(snap *round.Snapshot) {
	members := c.paths.Members(snap.Inputs.Revision.Config)
	snap.Updating = snap.Updating || !membership.SameSnapshot(members, snap.Inputs.Members)
	snap.Inputs.Members = members
	snap.Inputs.Health = c.readiness.Probed()
}

// savedCluster is the cluster as the state directory has it.
type savedCluster struct {
	stateDir string
	members  peerlist.Snapshot
	subjects parts
}

func (c savedCluster) addPeers(in *round.Inputs) { in.Members = c.members }

func (c savedCluster) addHealth(in *inputs) {
	in.Health = containers.LastHealth(c.stateDir, in.Revision.Config.PodsOn(in.Node), in.namespaces)
	c.subjects.addSavedInputs(&in.Inputs)
}
