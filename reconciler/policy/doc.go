// Package policy implements NetworkPolicy. It is pure.
//
// [Rules] says which connections the policies of a revision allow. [Compiler] turns that into elements of
// nftables maps, which constant rules look up; package ruleset has these rules.
//
//	rules.go, ports.go     the meaning of policies
//	identity.go, nodes.go  the identities of the pods on all nodes
//	grants.go, blocks.go   what each pod of this node may do
//	forwards.go            the same for devices behind other nodes
//	compiler.go            the groups of the desired state, and their cache
//	keep.go                what stays in the kernel while inputs are missing
//	size.go                the limits of a node
//
// # Identities
//
// Pods that match the same selectors share an identity, and a pod of this node has a grant for each
// identity that it may connect with. So a new replica on another node is one element. Sets for each
// selector would need rules for each policy, and a first packet would pass all rules of its pod.
//
// The numbers of identities and of lists are hashes of their meaning. They need no state: a restarted
// daemon and `plan` compute the numbers that the kernel has.
package policy
