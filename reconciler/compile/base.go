package compile

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// sharedInputs has the inputs of all groups that do not belong to one service.
// Documents are compared by pointer, and peers without their pods. If sharedInputs
// is equal in two compilations, the groups are reused.
type sharedInputs struct {
	forwardSources map[uint16][]netip.Prefix

	cluster   *schema.Cluster
	confirmed *schema.Cluster
	nodes     []*schema.Node
	subnets   []*schema.Subnet
	localPods []*schema.Pod
	owned     []netip.Prefix
	lost      []netip.Prefix
	former    []record.Backend
	formerDNS []netip.Addr
	peers     []record.Peer
	host      Host
	// chainChanges counts the changes of the set of chains in use.
	chainChanges  int
	poolAddresses []netip.Addr
	bridged       []netip.Addr // see bridgedEndpoints
	// announced are the load-balancer addresses that this node announces.
	announced   []services.LoadBalancerAddress
	forwards    []schema.Forward
	hostPorts   []services.HostPorts
	dockerDrops []schema.Family
	anyPaused   bool
	relayed     []string
	pathMTUs    map[string]int

	problems []record.Problem // that the compilation reported
	fullMTUs map[string]int   // see Result.FullMTUs
}

func newSharedInputs(b *builder, s *compiledServices) sharedInputs {
	return sharedInputs{
		cluster: b.cluster, nodes: b.Config.Nodes, subnets: b.Config.Subnets, localPods: b.localPods, owned: b.View.Self.Subnets, lost: b.View.Self.Lost, former: b.View.Self.Former, formerDNS: b.View.Self.FormerDNS,
		peers: b.View.Peers, host: b.Host, chainChanges: s.chainChanges, poolAddresses: s.pools(b), announced: b.announced,
		forwards: b.forwards, forwardSources: b.forwardSources,
		confirmed: b.Confirmed, hostPorts: b.hostPorts, bridged: s.bridged.addresses(), dockerDrops: b.DockerDrops,
		anyPaused: len(b.View.Self.Paused) > 0, relayed: b.View.Self.Relayed, pathMTUs: b.View.Self.PathMTUs,
	}
}

func (x sharedInputs) equal(y sharedInputs) bool {
	return x.cluster == y.cluster && x.confirmed == y.confirmed && slices.Equal(x.nodes, y.nodes) && slices.Equal(x.subnets, y.subnets) &&
		slices.Equal(x.localPods, y.localPods) && slices.Equal(x.owned, y.owned) && slices.Equal(x.lost, y.lost) && slices.Equal(x.former, y.former) && slices.Equal(x.formerDNS, y.formerDNS) && x.chainChanges == y.chainChanges &&
		slices.Equal(x.poolAddresses, y.poolAddresses) && x.host.equal(y.host) && slices.EqualFunc(x.peers, y.peers, record.Peer.SameNode) &&
		slices.EqualFunc(x.announced, y.announced, services.LoadBalancerAddress.Equal) && slices.Equal(x.forwards, y.forwards) &&
		slices.EqualFunc(x.hostPorts, y.hostPorts, services.HostPorts.Equal) && slices.Equal(x.bridged, y.bridged) &&
		slices.Equal(x.dockerDrops, y.dockerDrops) && x.anyPaused == y.anyPaused && slices.Equal(x.relayed, y.relayed) &&
		maps.Equal(x.pathMTUs, y.pathMTUs) && maps.EqualFunc(x.forwardSources, y.forwardSources, slices.Equal)
}

func (h Host) equal(o Host) bool {
	return h.Node == o.Node && h.RunDir == o.RunDir && h.Resolved == o.Resolved && h.KernelWireGuard == o.KernelWireGuard &&
		h.PublicKey == o.PublicKey && h.BridgeNetfilter == o.BridgeNetfilter &&
		h.NoBridgeRules == o.NoBridgeRules && h.ForwardsIPv4 == o.ForwardsIPv4 && h.ForwardsIPv6 == o.ForwardsIPv6 && h.Underlay.Equal(o.Underlay) &&
		slices.EqualFunc(h.HostLinks, o.HostLinks, object.HostLink.Equal) && slices.Equal(h.NeighbourTables, o.NeighbourTables) &&
		maps.EqualFunc(h.PodAddresses, o.PodAddresses, slices.Equal[[]netip.Addr]) && sameResolver(h.Resolver, o.Resolver) &&
		slices.Equal(h.ClosedBridges, o.ClosedBridges) && h.Conntrack == o.Conntrack
}

func sameResolver(x, y schema.DNSConfig) bool {
	return slices.Equal(x.Nameservers, y.Nameservers) && slices.Equal(x.Searches, y.Searches) && slices.Equal(x.Options, y.Options)
}

// Equal reports whether u and o are equal.
func (u Underlay) Equal(o Underlay) bool {
	return u.Link == o.Link && u.MTU == o.MTU && u.IsBridge == o.IsBridge && slices.Equal(u.Addresses, o.Addresses) && slices.Equal(u.OnLink, o.OnLink)
}
