package object

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// SkeletonVersion is the version of the constant ruleset. It is part of the name of
// the marker chain, poplin-skeleton-VERSION. The value is released, so later changes of
// the ruleset raise the revision in package ruleset instead.
const SkeletonVersion = 10

// Table is the table poplin of one family with its constant skeleton: sets, maps,
// base chains and their rules.
type Table struct {
	Family  schema.Family
	Version int
	// Damage says what is missing from the skeleton or changed in it. It is empty
	// in every desired state. A damaged table is recreated with all its contents in
	// one transaction.
	Damage string
}

// DamageOnlyGuard is the damage of a table that was loaded at boot, or after a flush without a daemon.
const DamageOnlyGuard = "it has only the saved rules of the guarded links"

// TableName is the name of the tables of all families.
const TableName = "poplin"

// NewTable returns the table that a family should have.
func NewTable(f schema.Family) Table { return Table{Family: f, Version: SkeletonVersion} }

// TableFamily returns the family of a Table, Chain or Element, and 0 for other
// objects.
func TableFamily(o reconciler.Object) schema.Family {
	switch o := o.(type) {
	case Table:
		return o.Family
	case Chain:
		return o.Family
	case Element:
		return o.Family
	}
	return 0
}

func (t Table) Kind() reconciler.Kind   { return reconciler.KindTable }
func (t Table) Key() reconciler.Key     { return Table{Family: t.Family} }
func (t Table) Needs() []reconciler.Key { return nil }

func (t Table) String() string {
	text := fmt.Sprintf("table %s poplin", t.Family.NFT()) + option("skeleton", t.Version)
	if t.Damage != "" {
		text += " damaged: " + t.Damage
	}
	return text
}

// SetName names a set or map of the skeleton, or a set of a chain.
type SetName string

// The sets and maps, with their keys and values. Node ports are frontends on the
// wildcard address, 0.0.0.0 or ::, and always in special-services.
const (
	// SetServices: daddr . l4proto . dport → number of Chain, for frontends that
	// only pick an endpoint or refuse; see NumberOf.
	SetServices SetName = "services"
	// SetPicks: the number of a chain, in Slot → verdict, the chain.
	SetPicks SetName = "picks"
	// SetSpecialServices: daddr . l4proto . dport → verdict, for all other frontends.
	SetSpecialServices SetName = "special-services"
	// SetEndpoints: daddr . l4proto . dport . slot → addr . port.
	SetEndpoints SetName = "endpoints"
	// SetStandby: the same for the UDP endpoints that serve, but get no new flows. No
	// rule looks it up: when an endpoint is in neither map any more, its flows move.
	// For TCP and SCTP, it has all endpoints of a service that resets connections:
	// those of an endpoint end when it was in this map, and is in neither any more.
	// From FirstID on, it has the ids of paused endpoints, whose affinity entries stay.
	SetStandby SetName = "standby"
	// SetOutsideServices: daddr . l4proto . dport → verdict for clients outside the
	// cluster, for frontends that treat them differently.
	SetOutsideServices SetName = "outside-services"
	// SetInsideServices: the same key → verdict for pods and this host.
	SetInsideServices SetName = "inside-services"
	// SetSourceRanges (intervals): daddr . l4proto . dport . saddr of the clients
	// that may use a restricted frontend. Only release 0.5.0 fills it, and its elements must
	// work until they are replaced. Now each service has a set; see Chain.SourcesSet.
	SetSourceRanges SetName = "source-ranges"
	// SetSticky: daddr . l4proto . dport . slot → verdict, the stick chain of the
	// slot's endpoint.
	SetSticky SetName = "sticky"
	// SetAffinityPorts: daddr . l4proto . dport of frontends with session affinity →
	// Number of their service port.
	SetAffinityPorts SetName = "affinity-ports"
	// SetAffinity: number of a service port . saddr . id of the endpoint that the
	// client has affinity to. Rules add its elements; it has none in a plan.
	SetAffinity SetName = "affinity"
	// SetLimitedClients: saddr of pods that filled the conntrack table. They open no
	// connections until their element times out. It has no elements in a plan.
	SetLimitedClients SetName = "limited-clients"
	// SetNodePortAddresses (intervals): local addresses that accept node ports.
	SetNodePortAddresses SetName = "node-port-addresses"
	// SetClusterAddresses: the cluster IPs. They answer ping.
	SetClusterAddresses SetName = "cluster-addresses"
	// SetLoadBalancerAddresses: addresses that only services use. They answer ping,
	// and reject packets to ports that no service has.
	SetLoadBalancerAddresses SetName = "load-balancer-addresses"
	// SetServiceRanges (intervals): packets to it that match no frontend are rejected.
	SetServiceRanges SetName = "service-ranges"
	// SetHairpin: saddr . daddr, both the address of the same local pod. A pod that
	// connects to itself through a service is masqueraded.
	//
	// A node with WireGuard clients or outside clients adds the addresses of other hosts in their
	// subnets, which clients must not reach.
	// A new set would make an upgrade replace the tables of all nodes.
	SetHairpin SetName = "hairpin"
	// SetHairpinEndpoints: the same for the other endpoints in this node's subnets.
	// Unlike pods, they are not exempt from policies when they connect to themselves.
	SetHairpinEndpoints SetName = "hairpin-endpoints"
	// SetPodRanges (intervals): the cluster's pod ranges.
	SetPodRanges SetName = "pod-ranges"
	// SetLocalSubnets (intervals): the subnets of this node.
	SetLocalSubnets SetName = "local-subnets"
	// SetMasqueradeSubnets (intervals): the subnets of this node whose pods are
	// masqueraded when they connect to addresses outside the pod ranges.
	SetMasqueradeSubnets SetName = "masquerade-subnets"
	// SetMasqueradeExclude (intervals): destinations for which pods are not
	// masqueraded: pod ranges, configured ranges, multicast, broadcast.
	SetMasqueradeExclude SetName = "masquerade-exclude"
	// SetMasqueradeServices: daddr . l4proto . dport of frontends other than
	// cluster IPs → verdict that says which connections to endpoints on other nodes
	// are masqueraded.
	SetMasqueradeServices SetName = "masquerade-services"
	// SetPodSource: the wildcard address → the source address of service connections
	// that this node masquerades and sends to pods of other nodes.
	SetPodSource SetName = "pod-source"
	// SetTraffic (with counters): daddr . l4proto . dport of each frontend. It
	// counts the packets of the frontend's connections in both directions.
	SetTraffic SetName = "traffic"
	// SetConnections (with counters): the same key as traffic. It counts the first
	// packet of each connection that is sent to an endpoint.
	SetConnections SetName = "connections"
	// SetGuardedPorts: l4proto . dport of the ports that are for nodes only → verdict
	// that says who else may send to them on this node.
	SetGuardedPorts SetName = "guarded-ports"
	// SetNodeOnlyPorts: the same key. Only this node's daemon and kernel may send to
	// these ports of peers.
	SetNodeOnlyPorts SetName = "node-only-ports"
	// SetPeers: the underlay addresses of peers.
	SetPeers SetName = "peers"
	// SetUnknownPeers (with counters): the same key as guarded-ports. It counts the
	// packets from others, which are dropped.
	SetUnknownPeers SetName = "unknown-peers"
	// SetGuardedLinks: iifname of links that receive packets from peers' pods →
	// verdict that says which source addresses are accepted there.
	SetGuardedLinks SetName = "guarded-links"
	// SetPeerSubnets (intervals): the subnets of peers.
	SetPeerSubnets SetName = "peer-subnets"
	// SetForeignSources (with counters): the same key as guarded-links. It counts
	// the packets with other source addresses, which are dropped.
	SetForeignSources SetName = "foreign-sources"
	// SetOutsideLinks: iifname of links to hosts outside the cluster.
	SetOutsideLinks SetName = "outside-links"
	// SetPeerLinks: iifname of outside links on which peers connect to pods from their
	// own addresses. There are none if all packets between nodes are encrypted.
	SetPeerLinks SetName = "peer-links"
	// SetClientRanges (intervals): the hosts outside the cluster that may connect to
	// pods and cluster IPs.
	SetClientRanges SetName = "client-ranges"
	// SetClosedLinks: iifname of outside links from which this host forwards packets
	// to pods and services only.
	SetClosedLinks SetName = "closed-links"
	// SetResolvers: iifname . daddr . l4proto . dport of the nameservers that containers
	// use → the cluster's DNS server, which answers for them.
	SetResolvers SetName = "resolvers"
	// SetMetadataAddresses (intervals): addresses of cloud providers' metadata
	// services, which identify the node by its address. Pods may not reach them.
	SetMetadataAddresses SetName = "metadata-addresses"
)

// The sets of the chain bridge-routed.
const (
	// SetEngineBridges: oifname of the networks of Docker and podman.
	SetEngineBridges SetName = "engine-bridges"
	// SetRoutedBridges (with counters): iifname of outside links that are bridges. It counts the
	// first packets that this host routes for outside hosts.
	SetRoutedBridges SetName = "routed-bridges"
)

// PodLinkPrefix starts the names of the host's ends of pods' veth pairs, and of no other
// bridge port. The table of the family bridge drops what arrives on such a link unless an
// element allows it, so that a new link is not open until its elements exist.
const PodLinkPrefix = "poplin"

// The sets of the family bridge. Links are the host's ends of pods' veth pairs.
const (
	// SetPodIPv4: iifname . ether saddr . IPv4 address that a pod may send from.
	SetPodIPv4 SetName = "pod-ipv4"
	// SetPodIPv6: the same for IPv6.
	SetPodIPv6 SetName = "pod-ipv6"
	// SetSpoofed (with counters): iifname. It counts the frames from other addresses,
	// which are dropped.
	SetSpoofed SetName = "spoofed"
)

// Element is one element of a set or map. The set determines which
// fields are used; the others are zero.
type Element struct {
	Family schema.Family
	// Number is an identity, a list of policies or a service port (value).
	Number   uint32 `json:",omitzero"`
	Set      SetName
	Link     string          // key
	MAC      MAC             // key
	LastPort uint16          `json:",omitzero"` // key: the end of a range that starts at Port
	Address  netip.Addr      // key
	Prefix   netip.Prefix    // key, in interval sets
	Protocol schema.Protocol // key
	Port     uint16          // key
	Slot     uint32          // key
	// Target is the endpoint of a slot (value), or an address with port 0.
	Target netip.AddrPort
	// Chain is the chain that handles the packet (value).
	Chain string
}

func (e Element) Kind() reconciler.Kind { return reconciler.KindElement }

func (e Element) Key() reconciler.Key {
	e.Target, e.Chain, e.Number = netip.AddrPort{}, "", 0
	return e
}

// Needs returns the key of the table, or of the chain that brings the set. The nftables target adds
// the chain that an element refers to before the element; see reconciler/nft.
func (e Element) Needs() []reconciler.Key {
	if c, ok := e.Set.Chain(e.Family); ok {
		return []reconciler.Key{Table{Family: e.Family}, c}
	}
	return []reconciler.Key{Table{Family: e.Family}}
}

// RefersTo reports whether key is that of the chain to which the element sends packets, or of
// the element of picks on the way there.
func (e Element) RefersTo(key reconciler.Key) bool {
	switch key := key.(type) {
	case Chain:
		return e.Chain != "" && key.Family == e.Family && key.Name() == e.Chain
	case Element:
		return e.Set == SetServices && key.Set == SetPicks && key.Family == e.Family && ChainOf(key.Slot) == e.Chain
	}
	return false
}

// Unit returns a key that is the same for all elements of a frontend, of a chain's set or of policies, and else the element's own.
func (e Element) Unit() reconciler.Key {
	if e.Set.IsPolicy() {
		return Element{Set: SetIdentities}
	}
	if _, ok := e.Set.Chain(e.Family); ok {
		return Element{Family: e.Family, Set: e.Set}
	}
	if !e.Address.IsValid() || e.Port == 0 {
		return e.Key()
	}
	return Element{Family: e.Family, Link: e.Link, Address: e.Address, Protocol: e.Protocol, Port: e.Port}
}

// Overrides returns the key of the same frontend in special-services, because
// packets that match in services never get there.
func (e Element) Overrides() reconciler.Key {
	if e.Set != SetServices {
		return nil
	}
	e.Set = SetSpecialServices
	return e.Key()
}

func (e Element) String() string {
	var key []string
	if e.Link != "" {
		key = append(key, e.Link)
	}
	if e.MAC != (MAC{}) {
		key = append(key, e.MAC.String())
	}
	if e.Address.IsValid() {
		key = append(key, e.Address.String())
	}
	if e.Slot != 0 && e.Set.IsPolicy() {
		key = append(key, priorityText(e.Slot))
	}
	key = append(key, e.portText()...)
	switch {
	case e.Set == SetEndpoints || e.Set == SetStandby || e.Set == SetSticky || e.Set == SetPicks:
		key = append(key, fmt.Sprint(e.Slot))
	case e.Set == SetHairpin || e.Set == SetHairpinEndpoints:
		key = append(key, e.Address.String())
	}
	if e.Prefix.IsValid() {
		key = append(key, e.Prefix.String())
	}
	text := fmt.Sprintf("element %s poplin %s { %s", e.Family.NFT(), e.Set, strings.Join(key, " . "))
	switch {
	case e.Set == SetPodSource:
		text += " : " + e.Target.Addr().String()
	case e.Target.IsValid():
		text += fmt.Sprintf(" : %s . %d", e.Target.Addr(), e.Target.Port())
	case e.Chain == "":
	case e.Set == SetServices:
		text += " : " + e.Chain
	default:
		text += " : goto " + e.Chain
	}
	if e.Number != 0 {
		text += " : " + priorityText(e.Number)
	}
	return text + " }"
}

// portText returns the protocol and the ports of the key.
func (e Element) portText() (parts []string) {
	switch {
	case e.Protocol != 0:
		parts = append(parts, e.Protocol.NFT())
	case e.Set == SetPolicyPorts:
		parts = append(parts, "0-255")
	}

	switch {
	case e.LastPort != 0 && e.LastPort != e.Port:
		parts = append(parts, fmt.Sprint(e.Port, "-", e.LastPort))
	case e.Port != 0:
		parts = append(parts, fmt.Sprint(e.Port))
	}
	return parts
}

// priorityText returns a number as nft lists a priority.
func priorityText(n uint32) string { return fmt.Sprintf("%x:%x", n>>16, n&0xffff) }
