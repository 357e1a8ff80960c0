package round

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Inputs are everything that a node's desired state is computed from. The same
// inputs give the same state: in the daemon, for plan, and on another host.
type Inputs struct {
	compile.Host                    // PodAddresses are the last assigned ones
	Revision     *revision.Revision `json:"-"`
	Members      peerlist.Snapshot
	// NodeNames has the last known addresses of the DNS names that nodes advertise.
	NodeNames map[string][]netip.Addr `json:",omitempty"`
	// AddressHistory has the addresses to which pods return if a change is undone.
	AddressHistory AddressHistory `json:",omitempty"`
	// Released has the addresses that pods have given up while there were policies, the earliest first.
	Released []netip.Addr `json:",omitempty"`
	// Backends are the backends by which peers may currently reach this node.
	Backends []record.Backend
	// DNSAddresses are the addresses of the DNS server that running pods may
	// still have in their resolv.conf.
	DNSAddresses []netip.Addr
	// Containers are the containers of this node that can be pods. Revision has them
	// as documents; see RuntimePods.
	Containers []Container
	// Health is the readiness of this node's pods. If it is nil, pods are ready
	// as soon as they are up.
	Health map[schema.Name]view.Readiness
	// Conditions are the results of the monitor and the mesh.
	view.Conditions
	// Relayed says of the peers of a mesh whether their path leads through a relay. A missing one keeps the route that it has.
	Relayed map[string]bool `json:",omitempty"`
	// Draining are the pods of this node whose programs are about to stop.
	Draining []schema.Name `json:",omitempty"`
	// KeptFiles are the paths of files that stay for now, also if nothing else needs them. A plan has none.
	KeptFiles []string `json:"-"`
	// Fault is as in record.Info.
	Fault record.Fault `json:",omitempty"`
	// DockerDrops has the families in which Docker has set the policy of the chain FORWARD to DROP.
	DockerDrops []schema.Family
	// DockerPorts are the ports of Docker's bridge. They are needed only if the revision isolates pods.
	DockerPorts []compile.DockerPort `json:",omitempty"`
	// HasIPv6 says that the host has IPv6. It is needed only with DockerPorts.
	HasIPv6 bool `json:",omitempty"`
	// Facts describe what else is on the host. Only plans have them.
	Facts *hostfit.Facts `json:",omitempty"`
	// Gossip says that Members has the liveness of nodes. Without gossip
	// (--once) only the documents describe the cluster.
	Gossip bool
	// NoDaemon says that no daemon is running. Then the desired state omits what
	// only a running daemon applies: the devices and peers of the backends udp
	// and wireguard.
	NoDaemon bool
	// NoNewAddresses says that all pods with a document keep the addresses that they
	// have, or none, because new ones could not be saved.
	NoNewAddresses bool `json:"-"`

	Observed reconciler.State `json:"-"`
	// Links are the links in Observed. The field is optional.
	Links reconciler.State `json:"-"`
	// PodsUp has the network namespaces of pods that were up after the last
	// round. It keeps a pod ready while this round repairs it.
	PodsUp map[string]bool `json:"-"`
	// PodsFailed has the network namespaces of pods whose link or address the last round could
	// not create.
	PodsFailed map[string]bool `json:"-"`
}

// hasPodIn reports whether a pod of this node has an address of the subnet.
func (in Inputs) hasPodIn(subnet netip.Prefix) bool {
	for _, addresses := range in.PodAddresses {
		if slices.ContainsFunc(addresses, subnet.Contains) {
			return true
		}
	}
	return false
}

// UnderlayAddresses returns the addresses at which other nodes reach n. An
// advertised address (1:1 NAT) replaces the address of the same family.
func UnderlayAddresses(n *schema.Node) []netip.Addr {
	if !n.Advertise.Addr().IsValid() {
		return nil
	}

	out := []netip.Addr{n.Advertise.Addr()}
	for _, a := range n.Addresses {
		if a.Is4() != n.Advertise.Addr().Is4() {
			out = append(out, a)
		}
	}
	return out
}

// PublishedAddresses returns the underlay addresses that a node publishes: those
// of its document, or else those that it found on its host. A roaming node always publishes the latter.
func PublishedAddresses(c *schema.Config, node string, found []netip.Addr) []netip.Addr {
	if n := c.Node(node); n != nil && n.Advertise.Addr().IsValid() && !c.Roams(node) {
		return UnderlayAddresses(n)
	}
	return found
}

// PreferFamily sorts the addresses of the preferred underlay family first.
func PreferFamily(addresses []netip.Addr, family string) []netip.Addr {
	out := slices.Clone(addresses)
	if family == "ipv4" || family == "ipv6" {
		slices.SortStableFunc(out, func(a, b netip.Addr) int {
			return compile.CompareTrueFirst(a.Is4() == (family == "ipv4"), b.Is4() == (family == "ipv4"))
		})
	}
	return out
}

// NetnsName returns the name of a pod's network namespace, "" for the host's.
func NetnsName(p *schema.Pod) string {
	if p.HostNetwork {
		return ""
	}
	return object.NamespaceName(p.Namespace, p.Meta.Name.Name)
}

// IsExternal reports whether a node does not run Poplin.
func IsExternal(c *schema.Config, node string) bool {
	n := c.Node(node)
	return n != nil && n.External
}

// Cause returns why the result of this round differs from the previous one.
func Cause(oldInputs, newInputs Inputs, oldResult, newResult Result) reconciler.Cause {
	switch {
	case oldInputs.Revision == nil:
		return reconciler.CauseStart
	case oldInputs.Revision.Digest != newInputs.Revision.Digest, oldInputs.Revision.Fallback != newInputs.Revision.Fallback,
		!slices.Equal(clientKeys(oldInputs), clientKeys(newInputs)):
		return reconciler.CauseConfig
	case !oldInputs.Underlay.Equal(newInputs.Underlay), !reflect.DeepEqual(oldInputs.Resolver, newInputs.Resolver),
		!slices.Equal(oldInputs.DockerDrops, newInputs.DockerDrops), oldInputs.BridgeNetfilter != newInputs.BridgeNetfilter,
		!slices.Equal(oldInputs.ClosedBridges, newInputs.ClosedBridges),
		!slices.EqualFunc(oldInputs.HostLinks, newInputs.HostLinks, object.HostLink.Equal):
		return reconciler.CauseHost
	case !slices.Equal(oldResult.View.Self.Relayed, newResult.View.Self.Relayed), !maps.Equal(oldInputs.PathMTUs, newInputs.PathMTUs),
		!slices.Equal(oldInputs.Backends, newInputs.Backends), !slices.Equal(oldInputs.DNSAddresses, newInputs.DNSAddresses),
		oldInputs.Members.Joined != newInputs.Members.Joined, !slices.Equal(oldInputs.Members.Claims, newInputs.Members.Claims),
		!slices.Equal(oldInputs.Members.Owners, newInputs.Members.Owners), !slices.EqualFunc(oldResult.View.Peers, newResult.View.Peers, equalExceptReadiness):
		return reconciler.CauseMembership
	}
	return reconciler.CauseHealth
}

// equalExceptReadiness reports whether two views of a peer are equal except for
// the readiness of its pods.
func equalExceptReadiness(a, b record.Peer) bool {
	if !a.SameNode(b) || a.HasHostPods != b.HasHostPods || len(a.Pods) != len(b.Pods) {
		return false
	}
	if len(a.Pods) == 0 || &a.Pods[0] == &b.Pods[0] {
		return true
	}
	return slices.EqualFunc(a.Pods, b.Pods, func(a, b record.Pod) bool {
		return a.Namespace == b.Namespace && a.Name == b.Name && slices.Equal[[]netip.Addr](a.Addresses, b.Addresses)
	})
}

// clientKeys returns the keys of this node's clients. A revocation changes them within one revision.
func clientKeys(in Inputs) []string {
	if in.Revision.Config == nil {
		return nil
	}

	var out []string
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		if p.IsClient() {
			out = append(out, p.ClientKey)
		}
	}
	return out
}
