package table

import (
	"fmt"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	chainPrerouting = "prerouting"
	chainInput      = "input"
	chainForward    = "forward"
	chainCut        = "cut"   // checks the connections of a gap again; it is empty until there is one
	chainKnown      = "known" // accepts the senders that reach every port
	chainCheck      = "check" // decides on a packet for the host
	chainDeny       = "deny"
)

const (
	// beforeTranslation is after conntrack, and before the destination NAT of Poplin, Docker and podman.
	beforeTranslation = -105
	// afterFilters is after the chains of other firewalls, so that their drops are no denials.
	afterFilters = 9
)

// chain is a chain with its rules. hook is nil unless it is a base chain.
type chain struct {
	name     string
	hook     *nftables.ChainHook
	priority nftables.ChainPriority
	rules    []ruleset.Rule
}

func (c chain) definition() *nftables.Chain {
	out := &nftables.Chain{Table: kernelTable(), Name: c.name}
	if c.hook != nil {
		out.Type = nftables.ChainTypeFilter
		out.Hooknum = c.hook
		out.Priority = &c.priority
		out.Policy = new(nftables.ChainPolicyAccept)
	}
	return out
}

// layout is the content of the table.
type layout struct {
	sets   []set
	chains []chain
}

// layoutOf returns the table for some rules. hasCuts says that the sets of cut connections are in use.
func layoutOf(r access.Ruleset, listening []schema.Ports, hasCuts bool) layout {
	var l layout
	known := l.insideRules(r)
	check := append([]ruleset.Rule{jump(chainKnown)}, exemptionRules()...)

	for i, c := range classesOf(r) {
		suffix := ""
		if c.scope != (scope{}) {
			suffix = fmt.Sprintf("-%d", i)
		}

		known = append(known, l.acceptRules(c.scope, c.sourceSets(suffix)...)...)
		check = append(check, l.acceptRules(c.scope, c.portSets(suffix)...)...)
	}

	open := lists.Filter(r.Grants, func(g access.Grant) bool { return g.Everybody })
	for _, f := range schema.Families() {
		check = append(check, l.acceptRules(scope{}, addressSet("addresses", f, open))...)
	}

	l.chains = []chain{
		{name: chainKnown, rules: known},
		{name: chainDeny, rules: l.denyRules(r, listening)},
		{name: chainCheck, rules: append(check, goTo(chainDeny))},
		{name: chainCut, rules: l.cutRules(hasCuts)},
	}
	l.addBaseChains(r)
	return l
}

// addBaseChains adds the three places at which a new connection is checked. An input chain alone would miss published
// ports, which are translated and forwarded. After the translation, a chain would see the ports of containers.
func (l *layout) addBaseChains(r access.Ruleset) {
	engines := linkSet("engines", outLinkField, r.Engines)
	l.sets = append(l.sets, engines)

	acceptKnown := ruleset.Join(stateIn(expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), accept())
	acceptTranslated := ruleset.Join(ruleset.Translated(), accept())

	prerouting := []ruleset.Rule{jump(chainCut), acceptKnown, ruleset.Join(destinationIsLocal(expr.CmpOpEq), goTo(chainCheck))}

	// An external IP need not be an address of the host.
	closed := lists.Filter(r.Grants, access.Grant.IsForNobody)
	for _, f := range schema.Families() {
		if s := addressSet("restricted", f, closed); len(s.elements) > 0 {
			l.sets = append(l.sets, s)
			prerouting = append(prerouting, ruleset.Join(s.has(), goTo(chainCheck)))
		}
	}

	l.chains = append(l.chains,
		chain{chainPrerouting, nftables.ChainHookPrerouting, beforeTranslation, prerouting},
		// Broadcast, multicast and anycast are checked only here, or the guests of a bridge would lose theirs.
		chain{chainInput, nftables.ChainHookInput, afterFilters, []ruleset.Rule{
			acceptKnown,
			acceptTranslated,
			ruleset.Join(destinationIsLocal(expr.CmpOpNeq), goTo(chainCheck)),
		}},
		// A neighbour with a route to a container would get around the published ports.
		chain{chainForward, nftables.ChainHookForward, afterFilters, []ruleset.Rule{
			acceptKnown,
			acceptTranslated,
			ruleset.Join(engines.has(), jump(chainKnown)),
			ruleset.Join(engines.has(), goTo(chainDeny)),
		}})
}

// insideRules accept by the names of links, because an index cannot be loaded before its link exists.
func (l *layout) insideRules(r access.Ruleset) []ruleset.Rule {
	patterns := lists.Filter(r.Inside, func(link string) bool { return strings.HasSuffix(link, "*") })

	out := l.acceptRules(scope{}, linkSet("inside", inLinkField, lists.Without(r.Inside, patterns)))
	for _, pattern := range patterns {
		out = append(out, ruleset.Join(linkIs(pattern), accept()))
	}
	return out
}

// acceptRules adds the sets that have elements, and returns the rules that accept these within a scope.
func (l *layout) acceptRules(limit scope, sets ...set) []ruleset.Rule {
	var out []ruleset.Rule
	for _, s := range sets {
		if len(s.elements) > 0 {
			l.sets = append(l.sets, s)
			out = append(out, ruleset.Join(limit.matches(), s.has(), accept()))
		}
	}
	return out
}

func exemptionRules() []ruleset.Rule {
	var out []ruleset.Rule
	for _, protocol := range []schema.Protocol{access.ICMP, access.IGMP, access.ICMPv6} {
		out = append(out, ruleset.Join(equals(protocolField, protocolBytes(protocol)), accept()))
	}

	for _, e := range access.Exemptions {
		rule := ruleset.Join(equals(protocolField, protocolBytes(schema.UDP)), equals(portField, portBytes(e.Port)))
		if e.SourcePort != 0 {
			rule = ruleset.Join(rule, equals(sourcePortField, portBytes(e.SourcePort)))
		}
		out = append(out, ruleset.Join(rule, destinationIn(e.To), accept()))
	}
	return out
}

func (l *layout) denyRules(r access.Ruleset, listening []schema.Ports) []ruleset.Rule {
	ports := listeningSet(listening)
	l.sets = append(l.sets, ports)

	var out []ruleset.Rule
	for _, f := range schema.Families() {
		denied := deniedSet(f)
		l.sets = append(l.sets, denied)
		out = append(out, ruleset.Join(stateIn(expr.CtStateBitNEW|expr.CtStateBitUNTRACKED), ports.has(), denied.update()))
	}

	last := ruleset.Rule{&expr.Counter{}}
	if r.Enforces() {
		last = ruleset.Join(last, verdict(expr.VerdictDrop, ""))
	}
	return append(out, last)
}

// cutRules check each packet of a cut connection like a first one. Deleting its entry in conntrack would not do:
// if the server sends first, the connection comes back as an outgoing one.
func (l *layout) cutRules(hasCuts bool) []ruleset.Rule {
	var out []ruleset.Rule
	for _, f := range schema.Families() {
		cut := cutSet(f)
		l.sets = append(l.sets, cut)

		if hasCuts {
			out = append(out, ruleset.Join(cut.has(), cut.update(), goTo(chainCheck)))
		}
	}
	return out
}
