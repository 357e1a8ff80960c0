// Package table keeps an access.Ruleset in the nftables table inet poplin-firewall.
//
// From Linux 6.9, the table has the flags owner and persist. No other program can then change or flush it while its
// socket is open, and it stays when the socket closes. On older kernels, the caller has to restore it.
package table

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/schema"
)

const (
	protected = nftables.TableFlagOwner | nftables.TableFlagPersist
	// maxElements is how many elements fit into one message, whose attributes have at most 64 KiB.
	maxElements = 500
)

// Table is the table in the current network namespace. The zero value is ready for use. Only IsOwn may be
// called concurrently.
type Table struct {
	conn *nftables.Conn // stays open, because it owns the table
	port atomic.Uint32
	// isOldKernel says that the kernel has refused the flags.
	isOldKernel bool
}

func kernelTable() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyINet, Name: nft.FirewallTable}
}

// IsOwn reports whether a netlink port is the one from which t changes the table.
func (t *Table) IsOwn(port uint32) bool { return port == t.port.Load() }

func (t *Table) connect() error {
	if t.conn != nil {
		return nil
	}

	conn, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	port, err := conn.GetPortID()
	if err != nil {
		return errors.Join(fmt.Errorf("nftables: %w", err), conn.CloseLasting())
	}

	t.conn = conn
	t.port.Store(port)
	return nil
}

// Close releases the socket. The table stays.
func (t *Table) Close() error {
	conn := t.conn
	if conn == nil {
		return nil
	}

	t.conn = nil
	return conn.CloseLasting()
}

// commit sends one transaction. After an error it closes the socket, in which answers may be left.
func (t *Table) commit(queue func(*nftables.Conn) error) error {
	if err := t.connect(); err != nil {
		return err
	}

	err := queue(t.conn)
	if err == nil {
		err = t.conn.Flush()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("table inet %s: %w", nft.FirewallTable, err), t.Close())
	}
	return nil
}

// find returns the table as the kernel has it, or nil.
func find() (*nftables.Table, error) {
	tables, err := new(nftables.Conn).ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}

	for _, table := range tables {
		if table.Name == nft.FirewallTable {
			return table, nil
		}
	}
	return nil, nil
}

// IsLoaded reports whether the table exists, and has not been flushed.
func IsLoaded() bool {
	rules, err := new(nftables.Conn).GetRules(kernelTable(), &nftables.Chain{Name: chainPrerouting})
	return err == nil && len(rules) > 0
}

// IsEnforcing reports whether the table drops packets.
func IsEnforcing() bool {
	rules, _ := new(nftables.Conn).GetRules(kernelTable(), &nftables.Chain{Name: chainDeny}) // a missing table has none
	isDrop := func(e expr.Any) bool {
		v, ok := e.(*expr.Verdict)
		return ok && v.Kind == expr.VerdictDrop
	}

	return slices.ContainsFunc(rules, func(r *nftables.Rule) bool { return slices.ContainsFunc(r.Exprs, isDrop) })
}

// Remove deletes the table, and reports whether there was one.
func (t *Table) Remove() (existed bool, _ error) {
	if found, err := find(); found == nil {
		return false, err
	}

	return true, t.commit(func(c *nftables.Conn) error {
		c.DelTable(kernelTable())
		return nil
	})
}

// Load replaces the rules in one transaction. It keeps the denied clients and the cut connections. listening has single ports.
func (t *Table) Load(r access.Ruleset, listening []schema.Ports) error {
	found, err := find()
	if err != nil {
		return err
	}

	canUpdate := found != nil && (t.isOldKernel || found.Flags&nftables.TableFlagPersist != 0)
	if canUpdate && t.update(found, layoutOf(r, listening, hasCuts())) == nil {
		return nil
	}

	// The table is missing, or another program has changed it beyond repair.
	err = t.create(found != nil, layoutOf(r, listening, false))
	if t.isOldKernel || !(errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL)) {
		return err
	}

	t.isOldKernel = true
	err = t.Load(r, listening)
	t.isOldKernel = err == nil
	return err
}

func (t *Table) create(replaces bool, l layout) error {
	return t.commit(func(c *nftables.Conn) error {
		table := kernelTable()
		if replaces {
			c.DelTable(table)
		}

		if !t.isOldKernel {
			table.Flags = protected
		}
		c.CreateTable(table)
		return l.queue(c)
	})
}

// update keeps the base chains, so that no packet finds one empty.
func (t *Table) update(found *nftables.Table, l layout) error {
	// This adopts the table of an earlier process, or wakes a dormant one. The kernel wants it in a transaction of its own.
	err := t.commit(func(c *nftables.Conn) error {
		table := kernelTable()
		if found.Flags&nftables.TableFlagPersist != 0 {
			table.Flags = protected
		}
		c.AddTable(table)
		return nil
	})
	if err != nil {
		return err
	}

	sets, err := new(nftables.Conn).GetSets(kernelTable())
	if err != nil {
		return err
	}

	return t.commit(func(c *nftables.Conn) error {
		c.FlushTable(kernelTable())
		for _, s := range sets {
			if !s.Dynamic {
				c.DelSet(s)
			} else if i := slices.IndexFunc(l.sets, func(own set) bool { return own.name == s.Name }); i >= 0 {
				l.sets[i].elements = nil // these are only for a new set
			}
		}
		return l.queue(c)
	})
}

// queue adds the sets, chains and rules to a transaction.
func (l layout) queue(c *nftables.Conn) error {
	for _, s := range l.sets {
		if err := errors.Join(c.AddSet(s.definition(), nil), s.queueElements(c)); err != nil {
			return err
		}
	}

	for _, chain := range l.chains {
		c.AddChain(chain.definition())
	}
	for _, chain := range l.chains {
		chain.queueRules(c)
	}
	return nil
}

func (s set) queueElements(c *nftables.Conn) error {
	for elements := range slices.Chunk(s.elements, maxElements) {
		if err := c.SetAddElements(s.definition(), elements); err != nil {
			return err
		}
	}
	return nil
}

func (ch chain) queueRules(c *nftables.Conn) {
	for _, rule := range ch.rules {
		c.AddRule(&nftables.Rule{Table: kernelTable(), Chain: ch.definition(), Exprs: rule})
	}
}

// SetListening replaces the ports whose denied clients are recorded.
func (t *Table) SetListening(ports []schema.Ports) error {
	return t.commit(func(c *nftables.Conn) error {
		s := listeningSet(ports)
		c.FlushSet(s.definition())
		return s.queueElements(c)
	})
}

// Cut makes the rules check all further packets of some connections, of which it gets the first packets.
func (t *Table) Cut(connections []access.Packet) error {
	return t.commit(func(c *nftables.Conn) error {
		for _, f := range schema.Families() {
			s := cutSet(f)
			for _, p := range connections {
				if from := p.Source.Addr(); schema.FamilyOf(from) == f {
					k := key(from.AsSlice(), portBytes(p.Source.Port()), protocolBytes(p.Protocol), portBytes(p.Destination.Port()))
					s.elements = append(s.elements, nftables.SetElement{Key: k})
				}
			}

			if err := s.queueElements(c); err != nil {
				return err
			}
		}

		var l layout
		l.addCutChains(true)
		for _, cut := range l.chains {
			c.FlushChain(cut.definition())
			cut.queueRules(c)
		}
		return nil
	})
}

// hasCuts reports whether the table has cut connections. If that cannot be read, it may.
func hasCuts() bool {
	return slices.ContainsFunc(schema.Families(), func(f schema.Family) bool {
		elements, err := new(nftables.Conn).GetSetElements(cutSet(f).definition())
		return err != nil || len(elements) > 0
	})
}
