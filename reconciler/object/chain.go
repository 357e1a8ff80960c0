package object

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// Method is how a chain selects the endpoint of a new connection.
type Method string

// The methods. Slots start at 0, or at LocalSlots in local chains. Endpoint ids
// start at FirstID, or at FirstLocalID in local chains.
const (
	// MethodPick selects a random slot. All slots are equally likely.
	MethodPick Method = ""
	// MethodHash selects a slot by a hash of the client's address.
	MethodHash Method = "hash"
	// MethodRecall selects the endpoint that the client has affinity to, if its
	// id is below ID. Without affinity the chain returns.
	MethodRecall Method = "recall"
	// MethodSticky jumps to the recall chain. If that returns, it selects a random
	// slot and goes to the stick chain of the slot's endpoint.
	MethodSticky Method = "sticky"
	// MethodStick records the client's affinity to the endpoint ID, and selects
	// that endpoint.
	MethodStick Method = "stick"
	// MethodSources sends the clients in the source ranges of Service to ChainExternal, and drops all others.
	MethodSources Method = "sources"
)

// The methods of chains that do not select endpoints. These are base chains that only
// some links need; package ruleset explains them.
const (
	// MethodHostSource gives connections of this host to pods behind Link a source that
	// peers accept. Address is an address of the host that they accept there, if any.
	MethodHostSource Method = "host-source"
	// MethodClientSource does the same for the hosts of client-ranges that connect through this host to pods behind Link.
	MethodClientSource Method = "client-source"
	// MethodSameBridge masquerades translated connections between ports of the bridge Link.
	MethodSameBridge Method = "same-bridge"
	// MethodHideDNAT hides address translation from the bridge Link, in frames to its MAC.
	MethodHideDNAT Method = "hide-dnat"
	// MethodRestoreDNAT undoes MethodHideDNAT when the packet has left the bridge Link.
	MethodRestoreDNAT Method = "restore-dnat"
	// MethodHideHairpin is MethodHideDNAT for connections of hairpin-endpoints to themselves only.
	MethodHideHairpin Method = "hide-hairpin"
	// MethodRestoreHairpin undoes MethodHideHairpin.
	MethodRestoreHairpin Method = "restore-hairpin"
	// MethodAwaitPaused drops the packets of unknown TCP connections to load-balancer addresses on Link.
	MethodAwaitPaused Method = "await-paused"
	// MethodGuardMesh drops packets from or to the addresses of a mesh, except those between nodes on Link and on RelayDevice.
	MethodGuardMesh Method = "guard-mesh"
	// MethodGuardBridge sends the connections that this host routes from the bridge Link to MethodBridgeRouted.
	MethodGuardBridge Method = "guard-bridge"
	// MethodBridgeRouted drops those to SetEngineBridges, and counts the rest. It is no base chain, and has no Link.
	MethodBridgeRouted Method = "bridge-routed"
	// MethodGuardClients lets the WireGuard clients on Link reach only pods, and the DNS server at Address if that is valid.
	MethodGuardClients Method = "guard-clients"
)

// LocalSlots is the first slot for endpoints of this node. Frontends with
// externalTrafficPolicy Local have such slots, for clients outside the cluster.
const LocalSlots = 1 << 16

// FirstID is the first slot for endpoint ids. In frontends with session affinity
// each endpoint has an id that it keeps for as long as it exists, while its other
// slots may change. The id is the same in all frontends of a service port.
// FirstLocalID is the first such slot for endpoints in local chains.
const (
	FirstID      = 1 << 31
	FirstLocalID = FirstID + 1<<30
)

// Chain is an nftables chain that selects the endpoint of a new connection, or that
// handles the packets of one link.
type Chain struct {
	Family schema.Family
	Method Method
	// NodePort chains are for node ports: frontends on the wildcard address.
	NodePort bool
	// Local chains use only the slots of this node's endpoints.
	Local bool
	Slots int // of pick, hash and sticky chains
	// Timeout is how many seconds affinity lasts without a new connection; of
	// recall, sticky and stick chains.
	Timeout int
	ID      int // of recall, sticky and stick chains; see the methods
	// Service is the digest of a service's name; of sources chains.
	Service string `json:",omitzero"`

	// Link, MAC and Address are for the chains of links; see the methods.
	Link    string     `json:",omitzero"`
	MAC     MAC        `json:",omitzero"`
	Address netip.Addr `json:",omitzero"`
}

// Name returns the chain's name in its table: pick-3, node-port-local-pick-3,
// hash-1021, recall-10800-8, sticky-10800-8-3, stick-10800-0, host-source/poplin.1.
func (c Chain) Name() string {
	switch {
	case c.Method.IsPolicy():
		return string(c.Method)
	case c.MAC != MAC{}:
		return fmt.Sprintf("%s/%s/%x", c.Method, c.Link, c.MAC[:])
	case c.Address.IsValid():
		return fmt.Sprintf("%s/%s/%x", c.Method, c.Link, c.Address.AsSlice()) // nft accepts no colons in names
	case c.Link != "":
		return fmt.Sprintf("%s/%s", c.Method, c.Link)
	case c.Method == MethodIsolatedIngress, c.Method == MethodBridgeRouted:
		return string(c.Method)
	}

	name := fmt.Sprintf("pick-%d", c.Slots)
	switch c.Method {
	case MethodHash:
		name = fmt.Sprintf("hash-%d", c.Slots)
	case MethodRecall, MethodStick:
		name = fmt.Sprintf("%s-%d-%d", c.Method, c.Timeout, c.ID)
	case MethodSticky:
		name = fmt.Sprintf("%s-%d-%d-%d", c.Method, c.Timeout, c.ID, c.Slots)
	}
	if c.Service != "" {
		name = sourcesPrefix + c.Service
	}
	if c.Local {
		name = "local-" + name
	}
	if c.NodePort {
		name = "node-port-" + name
	}
	return name
}

// NumberOf returns the number of a chain in the maps services and picks: the
// number of slots for a pick chain that is neither local nor for node ports, and 0
// for ChainRefuse. ok is false for all other chains.
func NumberOf(chain string) (number uint32, ok bool) {
	n, _ := strconv.ParseUint(strings.TrimPrefix(chain, "pick-"), 10, 32)
	return uint32(n), chain == ChainOf(uint32(n))
}

// ChainOf returns the name of the chain with a number; see NumberOf.
func ChainOf(number uint32) (chain string) {
	if number == 0 {
		return ChainRefuse
	}
	return fmt.Sprintf("pick-%d", number)
}

// Recall returns the recall chain that a sticky chain jumps to.
func (c Chain) Recall() Chain {
	c.Method, c.Slots = MethodRecall, 0
	return c
}

// sourcesPrefix starts the names of the chain and of the set for the source ranges of a service.
const sourcesPrefix = string(MethodSources) + "-"

// SourcesChain returns the chain that checks the clients of a service or forward, except at its node ports.
func SourcesChain(f schema.Family, name string) Chain {
	digest := sha256.Sum256([]byte(name))
	return Chain{Family: f, Method: MethodSources, Service: hex.EncodeToString(digest[:8])}
}

// SourcesSet returns the set (intervals) with the source ranges that a sources chain admits.
func (c Chain) SourcesSet() SetName { return SetName(sourcesPrefix + c.Service) }

// Chain returns the chain with which a set is created and deleted. ok is false for the sets of the skeleton.
func (s SetName) Chain(f schema.Family) (_ Chain, ok bool) {
	if s == SetEngineBridges || s == SetRoutedBridges {
		return Chain{Family: f, Method: MethodBridgeRouted}, true
	}

	service, ok := strings.CutPrefix(string(s), sourcesPrefix)
	return Chain{Family: f, Method: MethodSources, Service: service}, ok
}

// Required returns the chain that c jumps to, or whose sets it uses. ok is false if c needs only the skeleton.
func (c Chain) Required() (_ Chain, ok bool) {
	switch {
	case c.Method == MethodSticky:
		return c.Recall(), true
	case c.Method == MethodSources && c.NodePort:
		return c.SourcesSet().Chain(c.Family)
	case c.Method == MethodGuardBridge:
		return Chain{Family: c.Family, Method: MethodBridgeRouted}, true
	}
	return Chain{}, false
}

func (c Chain) Kind() reconciler.Kind { return reconciler.KindChain }
func (c Chain) Key() reconciler.Key   { return c }

func (c Chain) Needs() []reconciler.Key {
	needs := []reconciler.Key{Table{Family: c.Family}}
	if required, ok := c.Required(); ok {
		needs = append(needs, required.Key())
	}
	return needs
}

func (c Chain) String() string { return fmt.Sprintf("chain %s poplin %s", c.Family.NFT(), c.Name()) }

// The chains of the skeleton that map elements refer to.
const (
	// ChainRefuse rejects a packet with a TCP reset or ICMP port unreachable. It
	// is for frontends without endpoints.
	ChainRefuse = "refuse"
	// ChainNoFrontend rejects packets to a service address on a port that no
	// service has.
	ChainNoFrontend = "no-frontend"
	// ChainDiscard drops a packet. It is for frontends whose traffic policy is
	// Local while all endpoints are on other nodes.
	ChainDiscard = "discard"
	// ChainExternal looks the frontend up in outside-services for clients outside
	// the cluster, and in inside-services for pods and this host.
	ChainExternal = "external"
	// ChainNodePortExternal is the same for node ports.
	ChainNodePortExternal = "node-port-external"
	// ChainRestricted sends clients in source-ranges to ChainExternal, and drops
	// packets of others. Only the elements of release 0.5.0 refer to it.
	ChainRestricted = "restricted"
	// ChainNodePortRestricted is the same for node ports.
	ChainNodePortRestricted = "node-port-restricted"
	// ChainMasqueradeAll masquerades a connection.
	ChainMasqueradeAll = "masquerade-all"
	// ChainMasqueradeInside masquerades connections of pods and of this host.
	// Clients outside the cluster only get endpoints of this node, and keep their
	// address.
	ChainMasqueradeInside = "masquerade-inside"
	// ChainGuardPort accepts packets from peers to a tunnel port of this node, and
	// drops those from others.
	ChainGuardPort = "guard-port"
	// ChainGuardGossip drops packets from pods to the gossip port of this node.
	ChainGuardGossip = "guard-gossip"
	// ChainOutside drops connections of hosts outside the cluster to pods and cluster
	// IPs.
	ChainOutside = "outside"
	// ChainRouted drops connections that this host would forward for hosts outside
	// the cluster.
	ChainRouted = "routed"
	// ChainGuardTunnel accepts packets whose source is in a peer's subnet, and
	// drops all others.
	ChainGuardTunnel = "guard-tunnel"
	// ChainGuardDirect drops packets whose source is in the pod ranges but not in
	// a peer's subnet.
	ChainGuardDirect = "guard-direct"
	// ChainGuardPods drops packets whose source is in the pod ranges.
	ChainGuardPods = "guard-pods"
)
