package table

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The base chains, and those that sort their packets by destination.
const (
	chainPrerouting  = "prerouting"
	chainInput       = "input"
	chainForward     = "forward"
	chainPostrouting = "postrouting"

	chainArrived   = "arrived"   // a packet before any translation
	chainForwarded = "forwarded" // a packet that is routed without one
	// These two check cut connections again. They are empty until there is one.
	chainCut          = "cut"
	chainCutForwarded = "cut-forwarded"
)

// The chains that decide on a packet, like access.Ruleset.Check.
const (
	chainCheck      = "check" // for the host
	chainGranted    = "granted"
	chainContainers = "containers"
	chainPods       = "pods"

	chainInside     = "inside"
	chainTunnels    = "tunnels"
	chainDeny       = "deny"
	chainDenyRouted = "deny-routed"
)

// grantChains has the chain for the grants of each reach. Each also tries the chain after it.
var grantChains = []string{
	access.ReachesHost:       "grants-host",
	access.ReachesContainers: "grants-containers",
	access.ReachesPods:       "grants-pods",
}

const (
	// beforeTranslation is after conntrack, and before the destination NAT of Poplin, Docker and podman.
	beforeTranslation = -105
	// afterFilters is after the chains of other firewalls, so that their drops are no denials.
	afterFilters = 9
	// afterTranslation is where a reply has the addresses and the port again that its client has dialled.
	afterTranslation = 105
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
	l.addChain(chainInside, l.linkRules("inside", r.Inside)...)
	l.addChain(chainTunnels, l.linkRules("tunnels", access.Tunnels)...)

	l.addGrants(r)
	l.addHostChains(r)
	l.addRoutedChains(r)
	l.addDenyChains(r, listening)
	l.addCutChains(hasCuts)
	l.addBaseChains(r)
	return l
}

func (l *layout) addChain(name string, rules ...ruleset.Rule) {
	l.chains = append(l.chains, chain{name: name, rules: rules})
}

// use adds a set, and returns the match for its elements.
func (l *layout) use(s set) ruleset.Rule {
	l.sets = append(l.sets, s)
	return s.has()
}

// addBaseChains adds the three places at which a new connection is checked. An input chain alone would miss published
// ports, which are translated and forwarded. After the translation, a chain would see the ports of containers.
func (l *layout) addBaseChains(r access.Ruleset) {
	acceptKnown := ruleset.Join(stateIn(expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), accept())
	acceptTranslated := ruleset.Join(ruleset.Translated(), accept())

	// Without ports there are no single connections to cut. So each packet of the side that began is checked.
	portless := ruleset.Join(lacksPorts(), protocolIsNot(access.AlwaysOpen...), isOriginal(), isNotExpected())

	// Broadcast, multicast and anycast are checked only at input, or the guests of a bridge would lose theirs.
	// Other packets are checked there again, because the host may have got their address after prerouting.
	// An audit leaves those out, since it would count them twice.
	checkAtInput := goTo(chainCheck)
	if !r.Enforces() {
		checkAtInput = ruleset.Join(destinationIsLocal(expr.CmpOpNeq), checkAtInput)
	}

	l.chains = append(l.chains,
		chain{chainPrerouting, nftables.ChainHookPrerouting, beforeTranslation, []ruleset.Rule{
			jump(chainCut),
			ruleset.Join(portless, goTo(chainArrived)),
			acceptKnown,
			goTo(chainArrived),
		}},
		chain{chainInput, nftables.ChainHookInput, afterFilters, []ruleset.Rule{
			acceptKnown,
			acceptTranslated,
			checkAtInput,
		}},
		// A neighbour with a route to a container would get around the published ports.
		chain{chainForward, nftables.ChainHookForward, afterFilters, []ruleset.Rule{
			acceptTranslated,
			jump(chainCutForwarded),
			ruleset.Join(portless, goTo(chainForwarded)),
			acceptKnown,
			goTo(chainForwarded),
		}},
		chain{chainPostrouting, nftables.ChainHookPostrouting, afterTranslation, answerRules(r)})
}

// addGrants adds the chains that accept what the grants open.
func (l *layout) addGrants(r access.Ruleset) {
	rules := make([][]ruleset.Rule, len(grantChains))

	for i, c := range classesOf(r) {
		suffix := fmt.Sprintf("-%d", i)
		rules[c.reach] = append(rules[c.reach], l.acceptRules(c.scope, append(c.sourceSets(suffix), c.portSets(suffix)...)...)...)
	}

	open := lists.Filter(r.Grants, func(g access.Grant) bool { return g.Everybody })
	for _, f := range schema.Families() {
		rules[access.ReachesHost] = append(rules[access.ReachesHost], l.acceptRules(scope{}, addressSet("addresses", f, open))...)
	}

	for i, name := range grantChains {
		if i+1 < len(grantChains) {
			rules[i] = append(rules[i], jump(grantChains[i+1]))
		}
		l.addChain(name, rules[i]...)
	}
}

// addHostChains adds the chains that decide on a packet for the host.
func (l *layout) addHostChains(r access.Ruleset) {
	check := []ruleset.Rule{
		ruleset.Join(l.use(linkSet("loopbacks", inLinkField, access.LoopbackLinks)), destinationIn(access.LoopbackRange), accept()),
		ruleset.Join(destinationIn(access.LoopbackRange), goTo(chainDeny)),
	}

	fromPod := l.use(linkSet("pod-links", inLinkField, r.Pods.Links))
	for _, g := range r.RestrictedSSH() {
		toSSH := ruleset.Join(portIs(schema.TCP, g.Ports[0].First), fromPod)
		if len(g.To) == 0 {
			check = append(check, ruleset.Join(toSSH, goTo(chainGranted)))
		}
		for _, a := range g.To {
			check = append(check, ruleset.Join(toSSH, scope{to: a}.matches(), goTo(chainGranted)))
		}
	}

	l.addChain(chainCheck, slices.Concat(check, []ruleset.Rule{jump(chainInside)}, exemptionRules(), []ruleset.Rule{goTo(chainGranted)})...)
	l.addChain(chainGranted, jump(grantChains[access.ReachesHost]), goTo(chainDeny))
}

// addRoutedChains adds the chains that sort packets by their destination, and those that decide for containers and pods.
func (l *layout) addRoutedChains(r access.Ruleset) {
	arrived := []ruleset.Rule{ruleset.Join(destinationIsLocal(expr.CmpOpEq), goTo(chainCheck))}
	closed := lists.Filter(r.Grants, access.Grant.IsForNobody)
	var pods, clients []ruleset.Rule

	for _, f := range schema.Families() {
		// An external IP need not be an address of the host.
		if s := addressSet("restricted", f, closed); len(s.elements) > 0 {
			arrived = append(arrived, ruleset.Join(l.use(s), goTo(chainCheck)))
		}
		// Pods are checked before the translation, too, because that hides cluster IPs.
		if s := rangeSet("pods", f, destinationField(f), r.Pods.Ranges); len(s.elements) > 0 {
			arrived = append(arrived, ruleset.Join(l.use(s), goTo(chainPods)))
		}
		clients = append(clients, l.acceptRules(scope{}, rangeSet("pod-clients", f, sourceField(f), r.Pods.Clients))...)
	}

	fromEngine := l.use(linkSet("from-engines", inLinkField, r.Engines))
	for _, f := range schema.Families() {
		if s := peerSSHSet(f, r.Pods); len(s.elements) > 0 {
			toSSH := ruleset.Join(fromEngine, l.use(s))
			pods = append(pods, ruleset.Join(toSSH, jump(grantChains[access.ReachesPods])), ruleset.Join(toSSH, goTo(chainDenyRouted)))
		}
	}

	pods = append(pods, jump(chainInside), jump(chainTunnels))
	if r.Pods.Underlay != "" {
		pods = append(pods, ruleset.Join(linkIs(r.Pods.Underlay), accept()))
	}

	l.addChain(chainPods, append(slices.Concat(pods, clients), jump(grantChains[access.ReachesPods]), goTo(chainDenyRouted))...)
	l.addChain(chainContainers, jump(chainInside), jump(chainTunnels), jump(grantChains[access.ReachesContainers]), goTo(chainDenyRouted))

	l.addChain(chainArrived, append(arrived, accept())...)
	l.addChain(chainForwarded, ruleset.Join(l.use(linkSet("engines", outLinkField, r.Engines)), goTo(chainContainers)), accept())
}

// linkRules accept by the names of links, because an index cannot be loaded before its link exists.
func (l *layout) linkRules(name string, links []string) []ruleset.Rule {
	patterns := lists.Filter(links, func(link string) bool { return strings.HasSuffix(link, "*") })

	out := l.acceptRules(scope{}, linkSet(name, inLinkField, lists.Without(links, patterns)))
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
			out = append(out, ruleset.Join(limit.matches(), l.use(s), accept()))
		}
	}
	return out
}

func exemptionRules() []ruleset.Rule {
	var out []ruleset.Rule
	for _, protocol := range access.AlwaysOpen {
		out = append(out, ruleset.Join(equals(protocolField, protocolBytes(protocol)), accept()))
	}

	for _, e := range access.Exemptions {
		rule := portIs(schema.UDP, e.Port)
		if e.SourcePort != 0 {
			rule = ruleset.Join(rule, equals(sourcePortField, portBytes(e.SourcePort)))
		}
		out = append(out, ruleset.Join(rule, destinationIn(e.To), accept()))
	}
	return out
}

// addCutChains adds the chains that check each packet of a cut connection like a first one. Deleting its entry in conntrack
// would not do: if the server sends first, the connection comes back as an outgoing one.
func (l *layout) addCutChains(hasCuts bool) {
	var arrived, forwarded []ruleset.Rule
	for _, f := range schema.Families() {
		cut := cutSet(f)
		l.sets = append(l.sets, cut)

		if hasCuts {
			arrived = append(arrived, ruleset.Join(cut.has(), cut.update(), goTo(chainArrived)))
			forwarded = append(forwarded, ruleset.Join(cut.has(), goTo(chainForwarded)))
		}
	}

	l.addChain(chainCut, arrived...)
	l.addChain(chainCutForwarded, forwarded...)
}
