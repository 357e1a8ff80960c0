package nft

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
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
		return c.Type == nftables.ChainTypeFilter && c.Table.Name != object.TableName && c.Table.Name != FirewallTable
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
	for _, base := range f.bases {
		if dropped, drops := ruleset.EvaluateFilter(f, base, p, path); drops {
			out = append(out, dropped)
		}
	}
	return out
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
