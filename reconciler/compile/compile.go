// Package compile computes the desired state of a host from documents, the view and the
// properties of the host. It is pure: the same inputs give the same state. No other package adds
// objects to that state. Groups whose inputs did not change keep their pointers.
//
// Links, routes and settings: host.go (bridges), pods.go, tunnel.go, vxlan.go, wireguard.go,
// mesh.go, clients.go, mtu.go, peers.go (routes to peers) and balancers.go (load-balancer addresses). Files:
// resolv_conf.go, environment.go and subnet_file.go. nftables: tables.go, chains.go, guard.go,
// services.go, affinity.go, hairpin.go, forwards.go and host_ports.go. NetworkPolicy: policies.go, bypass.go and
// bypass_docker.go. Addresses of this node and its pods: subnets.go and ipam.go.
package compile

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Input has everything that the desired state depends on.
type Input struct {
	Config   *schema.Config
	View     view.View
	Host     Host
	Revision string
	// Observed is the current state of the host. A new compiler reads the slots of
	// endpoints from it, so that they survive a restart. After that the compiler
	// remembers them.
	Observed reconciler.State
	// NoGossipYet says that no gossip was received yet. Until then this node keeps
	// announcing the load-balancer addresses in Observed, but no others, because another
	// node may have them.
	NoGossipYet bool
	// Confirmed is the Cluster to which the node may still return, or nil. It decides the
	// resolv.conf of pods, because a process may read that only once.
	Confirmed *schema.Cluster

	// DockerDrops has the families in which Docker has set the policy of the chain FORWARD to DROP.
	DockerDrops []schema.Family
	// DockerPorts are the ports of Docker's bridge. They are needed only if the documents isolate pods.
	DockerPorts []DockerPort
	// HasIPv6 says that the host has IPv6. It is needed only with DockerPorts.
	HasIPv6 bool
}

// Host has the properties of the host that the desired state depends on.
type Host struct {
	Node     string
	Underlay Underlay
	// HostLinks are the host's own links, including that of the underlay.
	HostLinks []object.HostLink
	// BridgeNetfilter says that the br_netfilter module is loaded, so that bridges can
	// pass their packets to netfilter.
	BridgeNetfilter bool
	// ForwardsIPv4 and ForwardsIPv6 say that this host forwarded packets before Poplin
	// did, for purposes that Poplin does not know.
	ForwardsIPv4, ForwardsIPv6 bool
	// ClosedBridges says where Docker drops packets from other hosts to its containers.
	ClosedBridges []object.ClosedBridge `json:",omitempty"`
	// NeighbourTables are the families whose limits of neighbour entries can be changed.
	NeighbourTables []schema.Family
	// Conntrack says which settings of connection tracking can be changed.
	Conntrack object.Conntrack `json:",omitzero"`
	// NoBridgeRules says that the kernel has no nftables rules for bridges.
	NoBridgeRules bool
	// KernelWireGuard says that the kernel supports WireGuard. PublicKey is the key of
	// this node, in base64.
	KernelWireGuard bool
	PublicKey       string
	// NextKey replaces PublicKey as soon as the Node document has it; "": there is none.
	NextKey string `json:",omitempty"`
	// PodAddresses are the addresses that Assign gave to this node's pods.
	PodAddresses map[schema.Name][]netip.Addr
	// RunDir is the directory for files that other programs read. If it is "", there
	// are no such files, and none for pods.
	RunDir string
	// Resolver is the host's DNS configuration, for pods that use it.
	Resolver schema.DNSConfig
	// Resolved says that the host uses systemd-resolved.
	Resolved bool
}

// Underlay is this node's connection to the network between the nodes.
type Underlay struct {
	Link      string
	Addresses []netip.Addr // the preferred family first
	MTU       int          // bytes
	OnLink    []netip.Prefix
	IsBridge  bool // Link is a bridge, maybe of virtual machines
}

// forwards reports whether this host forwards packets of a family for others.
func (h Host) forwards(f schema.Family) bool {
	return f == schema.IPv4 && h.ForwardsIPv4 || f == schema.IPv6 && h.ForwardsIPv6
}

// Result is a compiled state.
type Result struct {
	State    reconciler.State
	Services []*services.Service
	Outside  services.Outside
	// HostPorts are those of this node's pods.
	HostPorts []services.HostPorts
	// Announced are the load-balancer addresses that this node announces.
	Announced []netip.Addr
	Problems  []record.Problem
	// MTU is the MTU of this node's pods, in bytes.
	MTU int
	// FullMTUs has the MTU that the routes to a peer would have without view.Self.PathMTUs, by its name.
	FullMTUs map[string]int
	// Subnets are the subnets of this node.
	Subnets []Subnet
}

// Compiler computes the desired state after each change, and reuses the groups that the
// change does not affect; see services.Resolver for what that saves. It must not be used
// concurrently; Fork returns an independent copy.
type Compiler struct {
	config   *schema.Config
	resolver *services.Resolver
	families []schema.Family
	services compiledServices
	// environments depend only on the documents of services.
	environments environments
	sharedInputs sharedInputs
	groups       map[string]*reconciler.Group // all groups except those in services and environments
	state        reconciler.State             // of the fields above
	policies     policy.Compiler
}

// New returns an empty compiler.
func New() *Compiler { return &Compiler{} }

// Fork returns an independent copy of c with the same cached results, so that a plan can be
// computed while the daemon runs.
func (c *Compiler) Fork() *Compiler {
	f := *c
	f.resolver = nil               // a resolver follows one sequence of Configs and cannot be shared
	f.policies = policy.Compiler{} // it changes the groups that it has cached
	f.services.uses = maps.Clone(c.services.uses)
	f.services.portNumbers = maps.Clone(c.services.portNumbers)
	f.services.bridged.uses = maps.Clone(c.services.bridged.uses)
	return &f
}

// Compile computes the desired state.
func (c *Compiler) Compile(in Input) Result {
	switch {
	case c.resolver == nil:
		c.resolver = services.NewResolver(in.Config)
	case c.config != in.Config:
		c.resolver.Update(in.Config)
	}
	c.config = in.Config
	b := &builder{Input: in, cluster: in.Config.Cluster, localPods: in.Config.PodsOn(in.Host.Node)}
	b.subnets = OwnSubnets(in.Config, in.Host.Node, slices.Concat(in.View.Self.Subnets, in.View.Self.Lost))
	b.families = families(in.Config)
	b.mtu = PodMTU(b.cluster.Overlay, b.Host.Underlay.MTU, b.podsFitIPv6Tunnels())
	var removed, added []*reconciler.Group
	if !slices.Equal(c.families, b.families) {
		c.families, removed = b.families, c.services.reset()
	}
	underlay := in.Host.Underlay.Addresses
	resolved, outside := c.resolver.Resolve(in.View, underlay), c.resolver.Outside(in.View, underlay)
	b.announced = b.announcedHere(outside.LoadBalancerAddresses)
	hostPorts, refusedPorts := c.resolver.HostPorts(in.Host.Node, in.Host.addresses(), in.Host.PodAddresses)
	b.hostPorts = hostPorts
	b.forwards = outside.Forwards
	b.forwardSources = outside.ForwardSources
	before, after := c.services.compile(b, resolved)
	removed, added = append(removed, before...), after
	before, after = c.environments.compile(b)
	removed, added = append(removed, before...), append(added, after...)
	before, after = c.replaceSharedGroups(c.sharedGroups(b))
	removed, added = append(removed, before...), append(added, after...)
	c.state = c.state.Replace(removed, added)

	policies, policyProblems := c.policyGroups(b)
	return Result{
		State: c.state.Replace(nil, policies), Services: resolved, Outside: outside,
		Problems:  slices.Concat(policyProblems, c.sharedInputs.problems, refusedPorts, outside.Problems),
		Announced: addressesOf(b.announced), HostPorts: hostPorts,
		MTU: b.mtu, FullMTUs: c.sharedInputs.fullMTUs, Subnets: b.subnets,
	}
}

// sharedGroups returns the groups that do not belong to one service, or nil if none of their
// inputs changed.
func (c *Compiler) sharedGroups(b *builder) []*reconciler.Group {
	inputs := newSharedInputs(b, &c.services)
	inputs.poolAddresses = slices.DeleteFunc(slices.Concat(inputs.poolAddresses, b.cluster.LANDNS.Addresses), c.resolver.IsForeign)
	if c.groups != nil && c.sharedInputs.equal(inputs) {
		return nil
	}
	b.mesh = b.layOutMesh()
	hostPorts, chains := b.hostPortGroups(c.services.uses)
	forwards, chains := b.forwardGroups(chains)
	lan, chains := b.lanGroup(inputs.poolAddresses, chains)
	groups := append(b.host(), lan)
	groups = append(groups, forwards...)
	groups = append(groups, hostPorts...)
	groups = append(groups, b.pods()...)
	groups = append(groups, b.peers()...)
	groups = append(groups, b.loadBalancers()...)
	groups = append(groups, b.awaitPaused(inputs.poolAddresses))
	groups = append(groups, b.dnsAddresses(), b.tableElements(inputs.poolAddresses), b.guard(), b.subnetFile(), b.chains(chains))
	groups = append(groups, b.linkChains(), b.hairpinEndpoints(inputs.bridged), b.dockerExemptions(), b.dockerAdditions())
	groups = append(groups, b.clientGuard(), b.clientSettings(groups))
	b.removeUnfitIPv6(groups)

	inputs.problems = b.problems
	inputs.fullMTUs = b.fullMTUs
	c.sharedInputs = inputs
	return groups
}

// replaceSharedGroups compares groups with the previous ones, and returns which were removed
// and added. A group that is equal to the previous one keeps its pointer, and with it the
// revision that introduced it.
func (c *Compiler) replaceSharedGroups(groups []*reconciler.Group) (removed, added []*reconciler.Group) {
	if groups == nil && c.groups != nil {
		return nil, nil
	}
	now := make(map[string]*reconciler.Group, len(groups))
	for _, g := range groups {
		if g == nil {
			continue
		}
		old := c.groups[g.Name]
		if old != nil && old.Origin.String() == g.Origin.String() && slices.Equal(old.Objects, g.Objects) {
			now[g.Name] = old
			continue
		}
		now[g.Name] = g
		added = append(added, g)
	}
	for name, old := range c.groups {
		if now[name] != old {
			removed = append(removed, old)
		}
	}
	c.groups = now
	return removed, added
}

// builder has the inputs and intermediate results of one compilation.
type builder struct {
	Input
	cluster   *schema.Cluster
	subnets   []Subnet
	families  []schema.Family
	mtu       int
	localPods []*schema.Pod // of this node
	// announced are the load-balancer addresses that this node announces.
	announced []services.LoadBalancerAddress
	hostPorts []services.HostPorts
	forwards  []schema.Forward // of all nodes
	// forwardSources is as in services.Outside.
	forwardSources map[uint16][]netip.Prefix
	problems       []record.Problem

	mesh     *meshLayout    // nil without a mesh
	fullMTUs map[string]int // becomes Result.FullMTUs

	usesWireGuard bool                       // this node has a WireGuard device
	keys          map[string]string          // node names by public key
	usesUDP       bool                       // this node has a tunnel of the udp backend
	vteps         map[object.FDBEntry]string // node names by MAC address of the VXLAN device
	nodes         map[string]*schema.Node    // by name
}

// report adds a problem, unless it was reported before.
func (b *builder) report(p record.Problem) {
	p = p.WithSeverity()
	if !slices.Contains(b.problems, p) {
		b.problems = append(b.problems, p)
	}
}

func (b *builder) origin(p schema.Place) reconciler.Origin {
	return reconciler.Origin{File: p.File, Line: p.Line, Revision: b.Revision}
}

// alias returns the alias that marks a link as poplin's.
func (b *builder) alias(name string) string {
	return "poplin " + b.cluster.Meta.Name.Name + "/" + name
}

func (b *builder) hasFamily(f schema.Family) bool { return slices.Contains(b.families, f) }

// families returns the address families of the cluster's ranges, IPv4 first.
func families(c *schema.Config) []schema.Family {
	var out []schema.Family
	ranges := slices.Concat(c.Cluster.PodCIDRs, c.Cluster.ServiceCIDRs)
	for _, f := range []schema.Family{schema.IPv4, schema.IPv6} {
		if slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return schema.FamilyOf(p.Addr()) == f }) {
			out = append(out, f)
		}
	}
	return out
}
