package nft

import (
	"github.com/google/nftables"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// formerOrder is the damage of a table that differs only in the priority that releases up to 0.3.0 gave to the translation of
// destinations. Such a table is repaired in place, because a daemon that starts takes the identities of peers' pods from it.
const formerOrder = "it translates at the priority of another release"

// formerHook returns the hook that a chain of the skeleton has in such a table, or nil if that is its present one.
func formerHook(c ruleset.Chain) *ruleset.Hook {
	if c.Hook == nil || c.Hook.Kind != nftables.ChainTypeNAT || *c.Hook.Number == *nftables.ChainHookPostrouting {
		return nil
	}
	return &ruleset.Hook{Kind: c.Hook.Kind, Number: c.Hook.Number, Priority: nftables.ChainPriorityNATDest}
}

// sendOrder repairs formerOrder. The kernel cannot change the priority of a chain, so the chains are replaced.
func sendOrder(c *nftables.Conn, f schema.Family) {
	table := ruleset.KernelTable(f)

	for _, chain := range ruleset.Skeleton(f) {
		if formerHook(chain) != nil {
			c.DelChain(kernelChain(table, chain.Name, nil))
			sendSkeletonChain(c, table, chain)
		}
	}
}
