// Package reconciler brings a host to its desired state.
//
// Everything that poplin owns on a node is an [Object]: a comparable value
// with a key and a text form. The objects of one service, pod or peer, or of the
// host itself, form a [Group]. All groups form a [State]. [Diff] compares two
// states and returns a [Plan]. A [Target] observes and applies the objects of its
// kinds. A [Loop] runs rounds, which observe, diff, apply and verify.
//
// The package does not depend on netlink, YAML or gossip. Those belong to the
// targets and to the packages that compile documents to states.
package reconciler

// Kind is the type of an object. Kinds are ordered: an object depends only on
// objects of earlier kinds or of its own kind, so a plan adds in this order and
// deletes in reverse.
type Kind uint8

// The kinds in dependency order. Those that one transaction must cover are
// contiguous (nftables: table, chain, element).
const (
	KindNamespace Kind = iota + 1
	KindLink
	KindSysctl
	KindAddress
	KindTunnel
	KindTunnelPeer
	KindWireGuard
	KindWireGuardPeer
	KindNeighbour
	KindFDBEntry
	KindRoute
	KindProxyNeighbour
	KindFile
	KindTable
	KindChain
	KindElement
	// The kinds from here on are applied after KindFile; see position.
	KindHairpin
	KindForwardRule
)

// position returns the place of a kind in the dependency order. The numbers of kinds never
// change, but no other operation may come between the additions and deletions of nftables.
func (k Kind) position() int {
	if k >= KindTable && k <= KindElement {
		return int(k) + len(kindNames)
	}
	return int(k)
}

var kindNames = [...]string{
	KindNamespace:      "namespace",
	KindLink:           "link",
	KindSysctl:         "sysctl",
	KindAddress:        "address",
	KindTunnel:         "tunnel",
	KindTunnelPeer:     "tunnel-peer",
	KindWireGuard:      "wireguard",
	KindWireGuardPeer:  "wireguard-peer",
	KindNeighbour:      "neighbour",
	KindFDBEntry:       "fdb",
	KindRoute:          "route",
	KindProxyNeighbour: "proxy-neighbour",
	KindFile:           "file",
	KindTable:          "table",
	KindChain:          "chain",
	KindElement:        "element",
	KindHairpin:        "hairpin",
	KindForwardRule:    "forward-rule",
}

// String returns the name of the kind in plans and in their JSON form.
func (k Kind) String() string {
	if int(k) < len(kindNames) && kindNames[k] != "" {
		return kindNames[k]
	}
	return "unknown"
}

// Key identifies an object on its host. It is an object of the same type that has
// only the fields that identify it.
type Key interface {
	Kind() Kind
	String() string
}

// Object is one thing that poplin owns on a node. Implementations are comparable
// structs of plain values: two objects are equal if and only if they are ==.
type Object interface {
	Kind() Kind
	// Key identifies the object. All fields that are not part of the key may change.
	Key() Key
	// Needs returns the keys of the objects that this one depends on. An operation
	// is skipped if the operation on one of them failed, or if one of them belongs
	// to another program.
	Needs() []Key
	// String returns the object as an operator would type it, without the verb.
	// Plans, logs and goldens use it. It shows every field that is not zero.
	String() string
}

// Replacer is implemented by objects that cannot always be changed in place.
type Replacer interface {
	// Replaces reports whether before, which has the same key, must be deleted
	// before the object can be added.
	Replaces(before Object) bool
}

// Maker is implemented by objects whose creation creates others, like the two
// ends of a veth pair.
type Maker interface {
	Makes() []Key
}

// Director is implemented by objects that decide where packets go. While the
// desired state is incomplete, existing ones are neither changed nor overridden.
type Director interface {
	// Overrides returns the key of the object that has no effect while this one
	// exists, or nil.
	Overrides() Key
}
