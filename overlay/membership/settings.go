package membership

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// Settings is what the documents say about membership. The zero value names no
// nodes and asks for no subnet.
type Settings struct {
	ledger.Policy
	// Roster lists the nodes of the documents. If it is empty, every node with the
	// gossip key is a member.
	Roster []RosterNode
	// Retention is how long a failed node keeps its claims if there is no roster;
	// 0: forever.
	Retention time.Duration
	// AllowedCIDRs are the addresses from which gossip is accepted, in addition to
	// those of the roster. Without both, all are.
	AllowedCIDRs []netip.Prefix

	// NodeKeys says that a record counts only if its own node has sealed it with the key
	// that the roster has. The claims that are known then stay as they are.
	NodeKeys bool
	// PinnedOnly drops all claims. It has an effect only with NodeKeys.
	PinnedOnly bool
	// PrivateKeys are this node's X25519 keys, of which peers may expect any: at most three.
	// Without NodeKeys, they are used only for peers that have it.
	PrivateKeys [][32]byte
}

// RosterNode is a node that the documents name.
type RosterNode struct {
	Name      string
	Addresses []netip.Addr // underlay, as other nodes reach them
	// Local are the addresses on the host, which 1:1 NAT may hide from some nodes.
	Local []netip.Addr
	// Gossip is where to dial the node; the zero value: at each of its addresses,
	// at this node's own port.
	Gossip   netip.AddrPort
	External bool // runs no daemon and counts as alive
	// PublicKey is the node's X25519 key in base64, or "".
	PublicKey string
	// Tunnelled says that its gossip uses only the address in Gossip, which is inside a tunnel.
	// Its other addresses may then be those of other nodes, too.
	Tunnelled bool
}

// gossipAddresses returns the addresses at which the node may be a member.
func (n RosterNode) gossipAddresses() []netip.Addr {
	if n.Tunnelled {
		return []netip.Addr{n.Gossip.Addr()}
	}
	return n.Addresses
}

// Announcement is what this node publishes about itself.
type Announcement struct {
	record.Info
	// NeedsDaemon says that packets for the node's pods are lost while the daemon
	// is stopped.
	NeedsDaemon bool
	// DaemonAddresses are the load-balancer addresses that the daemon itself serves. It adds them to Unserved when it stops.
	DaemonAddresses []netip.Prefix
	Pods            []record.Pod
	// FreshPods says that no pod with a document was up when the daemon started, as after a boot.
	FreshPods bool
}

// podsIn lists the pods that have an address of the subnet: those with a document, and the containers.
func (a Announcement) podsIn(p netip.Prefix) (documented, containers []string) {
	for _, pod := range a.Pods {
		switch name := pod.Namespace + "/" + pod.Name; {
		case !slices.ContainsFunc(pod.Addresses, p.Contains):
		case pod.Engine == "":
			documented = append(documented, name)
		default:
			containers = append(containers, name)
		}
	}
	return documented, containers
}

// roster holds the nodes that the documents name.
type roster struct {
	known bool                  // documents have arrived
	nodes map[string]RosterNode // replaced by update, never changed
	// addresses are those of the nodes with a daemon; replaced by update.
	addresses map[netip.Addr]bool
	// names are those of the last documents, which an earlier run may have read.
	names   []string
	removed map[string]bool // nodes that were in the roster and left it
}

// update replaces the roster. It returns the nodes that left it since the last
// documents, and whether the names changed.
func (r *roster) update(nodes []RosterNode, self string) (left []string, changed bool) {
	r.known, r.nodes, r.addresses = true, map[string]RosterNode{}, map[netip.Addr]bool{}
	var names []string
	for _, n := range nodes {
		r.nodes[n.Name] = n
		for _, a := range slices.Concat(n.gossipAddresses(), n.Local) {
			r.addresses[a] = !n.External
		}
		names = append(names, n.Name)
		delete(r.removed, n.Name)
	}
	if len(nodes) == 0 {
		clear(r.removed)
	}
	for _, name := range r.names {
		if !r.includes(name) && name != self {
			r.removed[name] = true
			left = append(left, name)
		}
	}
	changed = !slices.Equal(r.names, names)
	r.names = names
	return left, changed
}

// includes reports whether the documents allow a node to be a member.
func (r roster) includes(name string) bool {
	_, found := r.nodes[name]
	return found || len(r.nodes) == 0
}

// onlyHas reports whether the roster has no node with a daemon but this one.
func (r roster) onlyHas(self string) bool {
	for _, n := range r.nodes {
		if n.Name != self && !n.External {
			return false
		}
	}
	return len(r.nodes) > 0
}

// accepts reports whether gossip from an address is read.
func (r roster) accepts(source netip.Addr, allowed []netip.Prefix) bool {
	return r.addresses[source] || len(r.nodes)+len(allowed) == 0 ||
		slices.ContainsFunc(allowed, func(p netip.Prefix) bool { return p.Contains(source) })
}

// admit returns an error if a node must not be a member at an address. A node
// publishes the address of its Node document.
func (r roster) admit(name string, address netip.Addr, allowed []netip.Prefix) error {
	node, found := r.nodes[name]
	switch {
	case !r.includes(name):
		return errors.New("no Node document")
	case found && !slices.Contains(node.gossipAddresses(), address):
		return errors.New("another address than in its Node document")
	case !found && !r.accepts(address, allowed):
		return errors.New("address not allowed")
	}
	return nil
}
