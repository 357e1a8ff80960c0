package nft

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
)

// readChains compares the chains with the skeleton and returns the expected
// rules by chain. Unknown chains are damage. readRules checks the chains that
// select endpoints.
func (r *reader) readChains() (map[string][]ruleset.Rule, error) {
	want := map[string]ruleset.Chain{}
	rules := map[string][]ruleset.Rule{}
	for _, c := range ruleset.Skeleton(r.family) {
		want[c.Name] = c
	}
	var unknown []string
	for m, err := range r.dump(unix.NFT_MSG_GETCHAIN) {
		if err != nil {
			return nil, fmt.Errorf("chains of family %s: %w", r.family.NFT(), err)
		}
		if table, _ := find(m, unix.NFTA_CHAIN_TABLE); table.text() != object.TableName {
			continue
		}
		a, _ := find(m, unix.NFTA_CHAIN_NAME)
		name := a.text()
		if version, ok := ruleset.MarkerVersion(name); ok {
			r.content.version = max(version, r.content.version)
		}
		if c, ok := want[name]; ok {
			if !isAttached(m, c.Hook) {
				r.reportDamage("chain %s is attached elsewhere", name)
			}
			rules[name] = c.Rules
		} else if c, ok := ruleset.ParseChain(r.family, name); ok && isAttached(m, ruleset.ChainHook(c)) {
			rules[name] = ruleset.ChainRules(c)
			r.content.chains = append(r.content.chains, c)
		} else {
			unknown = append(unknown, name)
		}
	}
	if _, ok := rules[ruleset.RevisionName()]; !ok && r.content.version != 0 {
		r.reportDamage("it has the rules of another release")
	}
	if slices.Contains(unknown, guardMarker) {
		r.content.damage = object.DamageOnlyGuard
	}
	if len(unknown) > 0 {
		r.reportDamage("chain %s was not created by poplin", unknown[0])
	}
	for name := range want {
		if _, ok := rules[name]; !ok {
			r.reportDamage("chain %s is missing", name)
		}
	}
	return rules, nil
}

// isAttached reports whether a chain is attached to hook h or, if h is nil, is
// not a base chain.
func isAttached(m []byte, h *ruleset.Hook) bool {
	attached, isBase := find(m, unix.NFTA_CHAIN_HOOK)
	if h == nil || !isBase {
		return h == nil && !isBase
	}
	number, _ := find(attached.data, unix.NFTA_HOOK_HOOKNUM)
	priority, _ := find(attached.data, unix.NFTA_HOOK_PRIORITY)
	kind, _ := find(m, unix.NFTA_CHAIN_TYPE)
	policy, _ := find(m, unix.NFTA_CHAIN_POLICY)
	return number.uint32() == uint32(*h.Number) && int32(priority.uint32()) == int32(*h.Priority) &&
		kind.text() == string(h.Kind) && policy.uint32() == uint32(nftables.ChainPolicyAccept)
}

// readRules compares the rules of every chain with the expected ones. A
// difference is damage, except in a desired chain that selects endpoints. Such
// a chain counts as missing, since adding it replaces its rules in place.
func (r *reader) readRules(want map[string][]ruleset.Rule) error {
	have := map[string][][]rawExpression{}
	for m, err := range r.dump(unix.NFT_MSG_GETRULE, stringAttribute(unix.NFTA_RULE_TABLE, object.TableName)) {
		if err != nil {
			return fmt.Errorf("rules of table %s %s: %w", r.family.NFT(), object.TableName, err)
		}
		name, _ := find(m, unix.NFTA_RULE_CHAIN)
		list, _ := find(m, unix.NFTA_RULE_EXPRESSIONS)
		have[name.text()] = append(have[name.text()], parseExpressions(list.data))
	}
	for _, c := range ruleset.Skeleton(r.family) {
		if i, same := sameRules(byte(ruleset.KernelFamily(r.family)), have[c.Name], c.Rules); !same {
			r.reportDamage("chain %s differs at rule %d", c.Name, i+1)
		}
	}
	kept := r.content.chains[:0]
	for _, c := range r.content.chains {
		if _, same := sameRules(byte(ruleset.KernelFamily(r.family)), have[c.Name()], want[c.Name()]); same {
			kept = append(kept, c)
		} else if !r.wanted[c] {
			r.reportDamage("chain %s was not created by poplin", c.Name())
		}
	}
	r.content.chains = kept
	return nil
}

// rawExpression is an expression as the kernel returns it.
type rawExpression struct {
	name string
	data []byte
}

func parseExpressions(b []byte) []rawExpression {
	var out []rawExpression
	for a := range attributes(b) {
		name, _ := find(a.data, unix.NFTA_EXPR_NAME)
		data, _ := find(a.data, unix.NFTA_EXPR_DATA)
		out = append(out, rawExpression{name.text(), data.data})
	}
	return out
}

// sameRules compares the rules of a chain. at is the index of the first
// difference.
func sameRules(f byte, have [][]rawExpression, want []ruleset.Rule) (at int, same bool) {
	for i := range want {
		if i >= len(have) || !sameExpressions(f, have[i], want[i]) {
			return i, false
		}
	}
	return len(want), len(have) == len(want)
}

func sameExpressions(f byte, have []rawExpression, want ruleset.Rule) bool {
	if len(have) != len(want) {
		return false
	}
	for i, e := range want {
		name, data, err := marshal(f, e)
		if err != nil || name != have[i].name {
			return false
		}
		// Decode and encode the kernel's form to normalize the order of
		// attributes and to remove defaults.
		decoded := reflect.New(reflect.TypeOf(e).Elem()).Interface().(expr.Any)
		if err := expr.Unmarshal(f, have[i].data, decoded); err != nil {
			return false
		}
		if _, normal, err := marshal(f, decoded); err != nil || !bytes.Equal(normal, data) {
			return false
		}
	}
	return true
}

// marshal returns an expression's name and encoded attributes.
func marshal(f byte, e expr.Any) (name string, data []byte, err error) {
	b, err := expr.Marshal(f, e)
	if err != nil {
		return "", nil, err
	}
	n, _ := find(b, unix.NFTA_EXPR_NAME)
	d, _ := find(b, unix.NFTA_EXPR_DATA)
	return n.text(), d.data, nil
}
