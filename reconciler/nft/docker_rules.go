package nft

import (
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Docker 28 drops packets that other hosts route to containers, unless their network has the gateway
// mode nat-unprotected. Its default network cannot have that mode, and a network keeps the mode
// with which an older Docker created it. For these, Poplin puts a rule before Docker's:
//
//	-t raw    -A PREROUTING -d CONTAINER ! -i docker0 -j DROP
//	-t filter -A DOCKER ! -i docker0 -o docker0 -j DROP
//
// The chain DOCKER comes after DOCKER-USER and the isolation of networks, so that both still apply.

// dockerChains returns the chains of a family in which Docker may drop packets. It omits those
// that are missing or unreadable.
func dockerChains(f *Filters, family schema.Family) []forwardChain {
	var out []forwardChain
	for _, name := range []object.DockerChain{object.DockerFilter, object.DockerRaw} {
		tableName, chainName, _ := strings.Cut(string(name), " ")
		table := &nftables.Table{Family: ruleset.KernelFamily(family), Name: tableName}

		chain, err := f.conn.ListChain(table, chainName)
		if err != nil {
			continue
		}
		chain.Table = table

		if rules, err := f.Rules(table, chainName); err == nil {
			out = append(out, forwardChain{Chain: chain, conn: f.conn, family: family, docker: name, rules: rules})
		}
	}
	return out
}

// addClosedBridges appends the bridges whose packets the chain drops. A bridge that is closed in the
// chain DOCKER counts as closed in PREROUTING too, so that Poplin's rule stays without containers.
func (c forwardChain) addClosedBridges(closed []object.ClosedBridge) []object.ClosedBridge {
	if c.docker == "" {
		return closed
	}

	for _, bridge := range []string{schema.DockerDefaultBridge, schema.DockerNetworkBridge} {
		inFilter := slices.Contains(closed, object.ClosedBridge{Bridge: bridge, Family: c.family, Chain: object.DockerFilter})
		if inFilter || slices.ContainsFunc(c.rules, func(r *nftables.Rule) bool { return closedBridge(r) == bridge }) {
			closed = append(closed, object.ClosedBridge{Bridge: bridge, Family: c.family, Chain: c.docker})
		}
	}
	return closed
}

// firstDockerDrop returns the index of the first rule that closes a bridge of pods, or the number of rules.
func (c forwardChain) firstDockerDrop() int {
	for i, r := range c.rules {
		if bridge := closedBridge(r); c.docker != "" && (bridge == schema.DockerDefaultBridge || bridge == schema.DockerNetworkBridge) {
			return i
		}
	}
	return len(c.rules)
}

// closedBridge returns LINK for a rule with "! -i LINK" and "-j DROP", and "" for other rules.
func closedBridge(r *nftables.Rule) string {
	link := ""
	for i, x := range r.Exprs {
		switch x := x.(type) {
		case *expr.Cmp:
			if load, ok := r.Exprs[max(i-1, 0)].(*expr.Meta); ok && load.Key == expr.MetaKeyIIFNAME && x.Op == expr.CmpOpNeq {
				link = strings.TrimRight(string(x.Data), "\x00")
			}
		case *expr.Verdict:
			if x.Kind == expr.VerdictDrop {
				return link
			}
		}
	}
	return ""
}
