package nft

import (
	"net"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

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
//
// All versions isolate their networks from each other. Containers reach the published ports of other
// networks through Docker's proxy, but Docker arranges that only for networks that it masquerades. So
// Poplin exempts translated connections, which also lets other containers use node ports:
//
//	-A DOCKER-ISOLATION-STAGE-1 -i poplin-docker ! -o poplin-docker -j DOCKER-ISOLATION-STAGE-2
//	-A DOCKER-ISOLATION-STAGE-2 -o poplin-docker -j DROP

// dockerChains returns the chains of a family in which Docker may drop packets. It omits those
// that are missing or unreadable.
func dockerChains(f *Filters, family schema.Family) []forwardChain {
	var out []forwardChain
	names := []object.DockerChain{object.DockerFilter, object.DockerRaw, object.DockerIsolationFrom, object.DockerIsolationTo}
	for _, name := range names {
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
		hasRule := slices.ContainsFunc(c.rules, func(r *nftables.Rule) bool { return c.closedBridge(r) == bridge })
		if hasRule || inFilter && c.docker == object.DockerRaw {
			closed = append(closed, object.ClosedBridge{Bridge: bridge, Family: c.family, Chain: c.docker})
		}
	}
	return closed
}

// firstDockerDrop returns the index of the first rule that closes a bridge of pods, or the number of rules.
func (c forwardChain) firstDockerDrop() int {
	for i, r := range c.rules {
		if bridge := c.closedBridge(r); c.docker != "" && (bridge == schema.DockerDefaultBridge || bridge == schema.DockerNetworkBridge) {
			return i
		}
	}
	return len(c.rules)
}

// closedBridge returns the link for which a rule of Docker drops packets, and "" for other rules.
func (c forwardChain) closedBridge(r *nftables.Rule) string {
	endsWith := func(kind expr.VerdictKind) bool {
		return slices.ContainsFunc(r.Exprs, func(x expr.Any) bool {
			verdict, ok := x.(*expr.Verdict)
			return ok && verdict.Kind == kind
		})
	}

	switch {
	case c.docker == object.DockerIsolationFrom && endsWith(expr.VerdictJump):
		return comparedLink(r, expr.MetaKeyIIFNAME, expr.CmpOpEq)
	case c.docker == object.DockerIsolationTo && endsWith(expr.VerdictDrop):
		return comparedLink(r, expr.MetaKeyOIFNAME, expr.CmpOpEq)
	case !c.docker.Isolates() && endsWith(expr.VerdictDrop):
		return comparedLink(r, expr.MetaKeyIIFNAME, expr.CmpOpNeq)
	}
	return ""
}

// comparedLink returns the name with which a rule compares the incoming or outgoing link, or "".
func comparedLink(r *nftables.Rule, key expr.MetaKey, op expr.CmpOp) string {
	for i := 1; i < len(r.Exprs); i++ {
		load, isMeta := r.Exprs[i-1].(*expr.Meta)
		if compare, ok := r.Exprs[i].(*expr.Cmp); ok && isMeta && load.Key == key && compare.Op == op {
			return strings.TrimRight(string(compare.Data), "\x00")
		}
	}
	return ""
}

// matchTranslated is "-m conntrack --ctstate DNAT" for addresses of a length in bytes.
func matchTranslated(length int) expr.Any {
	const stateDNAT = 1 << 7 // XT_CONNTRACK_STATE_DNAT
	address, mask := make(net.IP, length), make(net.IPMask, length)

	var info xt.ConntrackMtinfo3
	info.OrigSrcAddr, info.OrigDstAddr, info.ReplSrcAddr, info.ReplDstAddr = address, address, address, address
	info.OrigSrcMask, info.OrigDstMask, info.ReplSrcMask, info.ReplDstMask = mask, mask, mask, mask
	info.MatchFlags, info.StateMask = uint16(xt.ConntrackState), stateDNAT
	return &expr.Match{Name: "conntrack", Rev: 3, Info: &info}
}
