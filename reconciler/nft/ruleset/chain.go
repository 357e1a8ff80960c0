package ruleset

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// resultWord is the first of the last five register words, which no key of these
// chains uses. An endpoint of IPv6 takes all five.
const resultWord = 11

// frontendKey is the key by which rules look up a frontend: address, protocol
// and port.
type frontendKey []Value

// newFrontendKey returns the key for frontends on the packet's destination
// address or, for node ports, on the wildcard address.
func newFrontendKey(f schema.Family, nodePort bool) frontendKey {
	if nodePort {
		return frontendKey{cleared(Destination(f)), Protocol(), port()}
	}
	return frontendKey{Destination(f), Protocol(), port()}
}

// with returns the key followed by further values.
func (k frontendKey) with(values ...Value) []Value { return append(k[:len(k):len(k)], values...) }

// count returns the rule that counts a connection. Only chains that map
// elements of frontends go to have it, so that each connection counts once.
func (k frontendKey) count() Rule { return in(object.SetConnections, k...) }

// FirstSlots returns a chain's first slot and first endpoint id.
func FirstSlots(c object.Chain) (slot, id uint32) {
	if c.Local {
		return object.LocalSlots, object.FirstLocalID
	}
	return 0, object.FirstID
}

// ChainRules returns the rules of a chain.
func ChainRules(c object.Chain) []Rule {
	switch c.Method {
	case object.MethodRecall:
		return recallRules(c)
	case object.MethodSticky:
		return stickyRules(c)
	case object.MethodStick:
		return stickRules(c)
	case object.MethodSources:
		return sourcesRules(c)
	case object.MethodHostSource:
		return hostSourceRules(c)
	case object.MethodClientSource:
		return clientSourceRules(c)
	case object.MethodSameBridge:
		return sameBridgeRules(c)
	case object.MethodPolicyForward, object.MethodPolicyInput:
		return policyRules(c)
	case object.MethodIngressReplies, object.MethodEgressReplies, object.MethodHostReplies:
		return replyRules(c)
	case object.MethodPinnedFlows:
		return pinnedRules(c)
	case object.MethodGuardBridge:
		return guardBridgeRules(c)
	case object.MethodBridgeRouted:
		return bridgeRoutedRules(c.Family)
	case object.MethodGuardMesh:
		return guardMeshRules(c)
	case object.MethodGuardClients:
		return guardClientsRules(c)
	case object.MethodAwaitPaused:
		return awaitPausedRules(c)
	case object.MethodHideDNAT:
		return hideDNATRules(c)
	case object.MethodRestoreDNAT:
		return restoreDNATRules(c)
	case object.MethodHideHairpin:
		return onlyHairpin(c.Family, Destination(c.Family), hideDNATRules(c))
	case object.MethodRestoreHairpin:
		return onlyHairpin(c.Family, Source(c.Family), restoreDNATRules(c))
	}

	if kind, ok := bypassChains[c.Method]; ok {
		return kind.rules(c)
	}
	return pickRules(c)
}

// sourcesRules let only the clients in the source ranges of a service go on.
func sourcesRules(c object.Chain) []Rule {
	next := object.ChainExternal
	if c.NodePort {
		next = object.ChainNodePortExternal
	}
	return []Rule{Join(in(c.SourcesSet(), Source(c.Family)), goTo(next)), drop()}
}

// pickRules send a connection to a slot of its frontend: a random one, or the one
// that the hash of the client's address selects. If a commit has
// removed that slot since the lookup of the chain, they try the first slot,
// which is removed last. If that is gone too, the packet is dropped, and the
// client's retry starts over. The first rule resets the packet's priority,
// which carried the chain's number.
func pickRules(c object.Chain) []Rule {
	key := newFrontendKey(c.Family, c.NodePort)
	first, _ := FirstSlots(c)
	slot := func(n int) Rule {
		return translate(c.Family, object.SetEndpoints, key.with(random(n, first))...)
	}
	choose := slot(c.Slots)
	if c.Method == object.MethodHash {
		choose = hashRule(c, key, first)
	}
	out := []Rule{key.count(), choose, slot(1), drop()}
	if _, numbered := object.NumberOf(c.Name()); numbered {
		out = slices.Insert(out, 0, resetPriority())
	}
	return out
}

// hashSeed must be the same on every node and in every release.
const hashSeed = 0x706f706c

// hashRule sends the connection to the slot that its source address selects.
func hashRule(c object.Chain, key frontendKey, first uint32) Rule {
	word := 0
	for _, v := range key {
		word += v.Words
	}
	return Join(
		Load(key...),
		Rule{
			Source(c.Family).Load(register(resultWord)),
			&expr.Hash{SourceRegister: register(resultWord), DestRegister: register(word), Length: uint32(addressLength(c.Family)),
				Modulus: uint32(c.Slots), Offset: first, Seed: hashSeed, Type: expr.HashTypeJenkins},
			&expr.Lookup{SourceRegister: register(0), SetName: string(object.SetEndpoints), IsDestRegSet: true, DestRegister: register(0)},
		},
		destinationNAT(c.Family, 0))
}

// stickyRules first try the client's affinity entry, then select a random slot. The
// packet's priority carries the number of the service port to the chains recall and stick.
func stickyRules(c object.Chain) []Rule {
	key := newFrontendKey(c.Family, c.NodePort)
	first, _ := FirstSlots(c)
	slot := func(n int) Rule { return vmap(object.SetSticky, key.with(random(n, first))...) }
	servicePort := setPriority(loadEndpoint(object.SetAffinityPorts, 0, key...))
	return []Rule{key.count(), servicePort, jump(c.Recall().Name()), slot(c.Slots), slot(1), drop()}
}

// storeAffinity adds or renews the client's affinity entry for an endpoint id. Local chains
// share the entries of the others.
func storeAffinity(c object.Chain, id int) Rule {
	return updateSet(object.SetAffinity, timeout(c), priority(), Source(c.Family), number(object.FirstID+uint32(id)))
}

// recallRules try each endpoint id. If the endpoint exists and the client has
// an affinity entry for it, they renew the entry and send the connection there.
// They look up the endpoint first, so that no client is sent to a removed one.
// The id in a lookup is a random number out of one, because nft lists a
// constant there as "[invalid type]" (but not where a rule updates a set).
func recallRules(c object.Chain) []Rule {
	key := newFrontendKey(c.Family, c.NodePort)
	_, first := FirstSlots(c)
	var out []Rule
	for i := range c.ID {
		out = append(out, Join(
			loadEndpoint(object.SetEndpoints, resultWord, key.with(random(1, first+uint32(i)))...),
			in(object.SetAffinity, priority(), Source(c.Family), random(1, object.FirstID+uint32(i))),
			storeAffinity(c, i),
			resetPriority(),
			destinationNAT(c.Family, resultWord)))
	}
	return out
}

// stickRules store an affinity entry and send the client to the endpoint. If
// the set is full, the first rule stops and the others still apply.
func stickRules(c object.Chain) []Rule {
	key := newFrontendKey(c.Family, c.NodePort)
	_, first := FirstSlots(c)
	return []Rule{
		storeAffinity(c, c.ID),
		resetPriority(),
		translate(c.Family, object.SetEndpoints, key.with(random(1, first+uint32(c.ID)))...),
		drop(),
	}
}

// Jumps returns 1 for chains that jump to others, and 0 otherwise.
func Jumps(c object.Chain) int {
	if _, ok := c.Required(); ok {
		return 1
	}
	return 0
}

// ParseChain parses the name of a chain that selects endpoints, belongs to a link or checks policies.
// It returns false for any other name.
func ParseChain(f schema.Family, name string) (c object.Chain, ok bool) {
	if c, ok, found := parseBypassChain(f, name); found {
		return c, ok
	}
	if strings.Contains(name, "/") {
		return parseLinkChain(f, name)
	}

	if method := object.Method(name); method.IsPolicy() || method == object.MethodBridgeRouted {
		return object.Chain{Family: f, Method: method}, f != schema.Bridge
	}

	c.Family = f
	rest := name
	if cut, found := strings.CutPrefix(rest, "node-port-"); found {
		c.NodePort, rest = true, cut
	}
	if cut, found := strings.CutPrefix(rest, "local-"); found {
		c.Local, rest = true, cut
	}
	word, rest, _ := strings.Cut(rest, "-")
	if object.Method(word) == object.MethodSources {
		c.Method, c.Service = object.MethodSources, rest
		return c, f != schema.Bridge && !c.Local && rest != ""
	}

	var n []int
	for digits := range strings.SplitSeq(rest, "-") {
		i, err := strconv.ParseUint(digits, 10, 31)
		if err != nil {
			return c, false
		}
		n = append(n, int(i))
	}
	switch method := object.Method(word); {
	case word == "pick" && len(n) == 1:
		c.Slots = n[0]
		ok = c.Slots > 0
	case method == object.MethodHash && len(n) == 1:
		c.Method, c.Slots = method, n[0]
		ok = c.Slots > 0
	case method == object.MethodSticky && len(n) == 3:
		c.Method, c.Timeout, c.ID, c.Slots = method, n[0], n[1], n[2]
		ok = c.Timeout > 0 && c.ID > 0 && c.Slots > 0
	case method == object.MethodRecall && len(n) == 2:
		c.Method, c.Timeout, c.ID = method, n[0], n[1]
		ok = c.Timeout > 0 && c.ID > 0
	case method == object.MethodStick && len(n) == 2:
		c.Method, c.Timeout, c.ID = method, n[0], n[1]
		ok = c.Timeout > 0
	}
	return c, ok && c.Name() == name
}

// timeout returns how long an unused affinity entry lasts.
func timeout(c object.Chain) time.Duration { return time.Duration(c.Timeout) * time.Second }
