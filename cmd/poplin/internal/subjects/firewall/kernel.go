package firewall

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/schema"
)

// kernel is the table, and what is known about it.
type kernel struct {
	table.Table
	// rules are those that the table should have had since loadedAt. At the start they are the saved ones, without a time.
	rules    access.Ruleset
	loadedAt time.Time
	// isOwned says that the last Load has succeeded, and that its socket is still open.
	isOwned bool
	// isClean says that this process has removed the table, or found none, and has loaded none since.
	isClean   bool
	listening []schema.Ports
	udpPorts  map[uint16]bool // that had a socket at the last poll
	gap       *gap
	// replaced has earlier rules whose clients may still have connections that the current ones deny.
	replaced []access.Ruleset
}

// apply changes the table where it differs from some rules.
func (f *Firewall) apply(ctx context.Context, wanted access.Ruleset) error {
	k := &f.kernel
	if !wanted.IsOn() {
		return f.remove()
	}

	// The first Load of a process also takes the table over.
	isDamaged := f.isDamaged.Swap(false) || !table.IsLoaded()
	isCurrent := !isDamaged && k.isOwned && reflect.DeepEqual(wanted, k.rules)

	if isDamaged && k.rules.Enforces() && k.gap == nil {
		k.gap = &gap{since: k.loadedAt}
	}

	listening, err := f.listeningPorts(wanted)
	switch {
	case !isCurrent:
		if err := f.load(wanted, listening, isDamaged); err != nil {
			return err
		}
	case err == nil && !slices.Equal(listening, k.listening):
		if err := k.SetListening(listening); err != nil {
			k.isOwned = false // the socket that owned the table is closed
			return err
		}
	}

	k.listening = listening
	return errors.Join(err, f.cutConnections(ctx))
}

func (f *Firewall) load(wanted access.Ruleset, listening []schema.Ports, isDamaged bool) error {
	k := &f.kernel
	before := time.Now()

	k.isOwned = false
	if err := k.Load(wanted, listening); err != nil {
		return err
	}

	switch {
	case wanted.Mode != k.rules.Mode:
		f.o.Log.Info("firewall switched", "mode", wanted.Mode)
	case isDamaged:
		f.o.Log.Info("firewall restored", "mode", wanted.Mode)
	}

	k.noteReplaced(wanted)
	k.isOwned = true
	k.isClean = false
	k.rules = wanted
	k.loadedAt = before
	return nil
}

func (f *Firewall) remove() error {
	k := &f.kernel
	if k.isClean && !f.isDamaged.Swap(false) {
		return nil
	}

	existed, err := k.Remove()
	if err != nil {
		return err
	}
	if existed && k.rules.Enforces() {
		f.o.Log.Warn("firewall switched off; all ports are open")
	}

	k.isClean = true
	k.rules = access.Ruleset{}
	k.gap = nil
	return nil
}
