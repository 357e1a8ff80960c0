package nft

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Filters are the base chains of other programs, such as firewalls and
// container engines. Rules are read when a packet reaches them.
type Filters struct {
	conn  *nftables.Conn
	bases []*nftables.Chain
	rules map[chainKey][]*nftables.Rule
}

type chainKey struct {
	table *nftables.Table
	name  string
}

// OtherChanges returns a number that increases whenever another program changes
// its tables.
func (t *Target) OtherChanges() (uint64, error) {
	err := t.processEvents()
	t.monitor.mu.Lock()
	defer t.monitor.mu.Unlock()
	return t.monitor.otherChanges, err
}

// Filters lists other programs' base chains. The caller must close the result.
func (t *Target) Filters() (*Filters, error) {
	return openFilters(t.netns, func(c *nftables.Chain) bool {
		return c.Table.Name != object.TableName && c.Table.Name != FirewallTable
	})
}

// openFilters lists the base chains of a network namespace for which keep is true.
func openFilters(netns int, keep func(*nftables.Chain) bool) (*Filters, error) {
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(netns))
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	chains, err := conn.ListChains()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("nftables: chains: %w", err), conn.CloseLasting())
	}
	chains = slices.DeleteFunc(chains, func(c *nftables.Chain) bool { return c.Hooknum == nil || !keep(c) })
	return &Filters{conn, chains, map[chainKey][]*nftables.Rule{}}, nil
}

// Close releases the socket.
func (f *Filters) Close() error { return f.conn.CloseLasting() }

// Drops returns the base chains that drop a packet on path or may drop it; see
// ruleset.EvaluateFilter. Port 0 stands for any port, so a chain that drops only
// some ports may drop the packet.
func (f *Filters) Drops(p ruleset.Packet, path ruleset.Path) []ruleset.Filtered {
	var out []ruleset.Filtered
	for _, base := range f.ofType(nftables.ChainTypeFilter) {
		if dropped, drops := ruleset.EvaluateFilter(f, base, p, path); drops {
			out = append(out, dropped)
		}
	}
	return out
}

// TraceDrops is Drops for one particular packet, on all hooks; see ruleset.TraceFilter.
func (f *Filters) TraceDrops(p ruleset.Packet, path ruleset.Path) []ruleset.Filtered {
	var out []ruleset.Filtered
	for _, base := range slices.Concat(f.ofType(nftables.ChainTypeFilter), f.ofType(nftables.ChainTypeRoute)) {
		if dropped, drops := ruleset.TraceFilter(f, base, p, path); drops {
			out = append(out, dropped)
		}
	}
	return out
}

// Translation returns the first chain on a hook that translates a packet or may translate it; see ruleset.TraceTranslation.
func (f *Filters) Translation(hook string, p ruleset.Packet, path ruleset.Path) (_ ruleset.Translation, found bool) {
	bases := f.ofType(nftables.ChainTypeNAT)
	slices.SortStableFunc(bases, func(a, b *nftables.Chain) int { return cmp.Compare(*a.Priority, *b.Priority) })

	for _, base := range bases {
		if t, translates := ruleset.TraceTranslation(f, base, p, path); translates && t.Hook == hook {
			return t, true
		}
	}
	return ruleset.Translation{}, false
}

// ofType returns the base chains of a type in the tables for IP.
func (f *Filters) ofType(t nftables.ChainType) []*nftables.Chain {
	return lists.Filter(f.bases, func(c *nftables.Chain) bool { return c.Type == t && natFamilies[c.Table.Family] != "" })
}

// LegacyTables returns the tables of iptables-legacy for a family in the current network namespace. Filters cannot read them.
func LegacyTables(family schema.Family) []string {
	names, _ := os.ReadFile("/proc/net/" + family.NFT() + "_tables_names") // the file exists only with the module
	return slices.Sorted(strings.FieldsSeq(string(names)))
}

// Rules returns the rules of a chain. It caches them.
func (f *Filters) Rules(table *nftables.Table, chain string) ([]*nftables.Rule, error) {
	key := chainKey{table, chain}
	rules, ok := f.rules[key]
	if ok {
		return rules, nil
	}
	rules, err := f.conn.GetRules(table, &nftables.Chain{Name: chain})
	if err == nil {
		f.rules[key] = rules
	}
	return rules, err
}

// Set returns the definition of a set.
func (f *Filters) Set(table *nftables.Table, name string) (*nftables.Set, error) {
	return f.conn.GetSetByName(table, name)
}

// Find looks up a key in a set and, for verdict maps, returns its verdict.
func (f *Filters) Find(set *nftables.Set, key []byte, verdicts bool) (found bool, verdict *expr.Verdict, err error) {
	elements, err := f.conn.FindSetElements(set, []nftables.SetElement{{Key: key}})
	if errors.Is(err, unix.ENOENT) && verdicts && set.Anonymous {
		// The catch-all element * has no key.
		if elements, err = f.conn.GetSetElements(set); err == nil {
			elements = slices.DeleteFunc(elements, func(e nftables.SetElement) bool { return len(e.Key) > 0 })
		}
	}
	switch {
	case err != nil && !errors.Is(err, unix.ENOENT):
		return false, nil, err
	case len(elements) == 0:
		return false, nil, nil
	case verdicts:
		code, _ := find(elements[0].Val, unix.NFTA_VERDICT_CODE)
		chain, _ := find(elements[0].Val, unix.NFTA_VERDICT_CHAIN)
		verdict = &expr.Verdict{Kind: expr.VerdictKind(int32(code.uint32())), Chain: chain.text()}
	}
	return true, verdict, nil
}
