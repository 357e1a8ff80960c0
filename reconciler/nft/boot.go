package nft

import (
	"fmt"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// guardMarker is the empty chain that marks a table of LoadGuard.
const guardMarker = "poplin-only-guard"

// LoadGuard creates the table of a family with some of its chains and elements, unless the current network namespace has that
// table. It is for the time before a daemon starts. A Target observes the table as damaged, so its first round replaces it.
func LoadGuard(f schema.Family, objects []reconciler.Object) error {
	if exists, err := hasTable(f); exists || err != nil {
		return err
	}

	plan := reconciler.Plan{{Verb: reconciler.Add, After: object.NewTable(f)}}
	x := &transaction{create: []schema.Family{f}}
	for _, o := range objects {
		plan = append(plan, reconciler.Op{Verb: reconciler.Add, After: o})
		x.addObject(o)
	}
	if err := ruleset.Check(plan); err != nil {
		return err
	}

	conn := new(nftables.Conn)
	err := x.send(conn)
	if err == nil {
		conn.AddChain(&nftables.Chain{Table: ruleset.KernelTable(f), Name: guardMarker})
		err = conn.Flush()
	}

	if exists, _ := hasTable(f); err != nil && !exists { // a daemon may have been faster
		return fmt.Errorf("table %s %s: %w", f.NFT(), object.TableName, err)
	}
	return nil
}

func hasTable(f schema.Family) (exists bool, err error) {
	err = withConn(0, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		r := &reader{conn: conn, family: f}
		err := r.readTable()
		exists = r.content.exists
		return err
	})
	return exists, err
}
