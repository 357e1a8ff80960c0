package nft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// Options configure a Target.
type Options struct {
	// NetNS is a file descriptor of the network namespace, or 0 for the calling
	// thread's. It must stay open as long as the Target is used.
	NetNS int
	Log   *slog.Logger // nil: no logging
}

// Target manages the tables of all families. It implements reconciler.Target.
type Target struct {
	netns   int
	log     *slog.Logger
	changes chan struct{}
	monitor *monitor
	purger  *purger
	// supportsBridges asks the kernel once.
	supportsBridges func() bool

	mu   sync.Mutex // held while the tables are read or written
	conn *nftables.Conn
	// seen is the tables' content, valid until monitor reports a change.
	seen    reconciler.State
	foreign map[schema.Family]bool // families whose table belongs to another program
	// desired is the last desired state. Observe returns those of its groups
	// that the tables contain completely.
	desired reconciler.State
	tables  map[schema.Family]object.Table // Poplin's tables, as observed
	handles map[schema.Family]uint64       // their kernel handles
	// freedIDs contains the endpoint ids, as elements of the set affinity without
	// a client, whose endpoint was removed although clients may still have
	// affinity to it.
	freedIDs map[object.Element]bool
	// resumedIDs contains the ids of endpoints that are no longer paused, in the same form.
	resumedIDs map[object.Element]bool
	protection protection
}

var _ reconciler.Target = (*Target)(nil)

// New returns a target. It starts no goroutine and changes no table.
func New(o Options) (*Target, error) {
	t := &Target{
		netns: o.NetNS, log: o.Log, changes: make(chan struct{}, 1),
		foreign:         map[schema.Family]bool{},
		tables:          map[schema.Family]object.Table{},
		handles:         map[schema.Family]uint64{},
		freedIDs:        map[object.Element]bool{},
		resumedIDs:      map[object.Element]bool{},
		supportsBridges: sync.OnceValue(func() bool { return supportsFamily(o.NetNS, nftables.TableFamilyBridge) }),
		protection: protection{
			isSupported: sync.OnceValue(func() bool { return supportsProtection(o.NetNS) }),
			persistent:  map[schema.Family]bool{}, owned: map[schema.Family]bool{},
		},
	}
	t.log = cmp.Or(t.log, slog.New(slog.DiscardHandler))
	t.purger = &purger{netns: o.NetNS, log: t.log, wake: make(chan struct{}, 1), pending: newFrontendChanges()}
	var err error
	if t.monitor, err = newMonitor(o.NetNS); err != nil {
		if errors.Is(err, unix.EPROTONOSUPPORT) {
			err = fmt.Errorf("the kernel lacks the modules nfnetlink and nf_tables (CONFIG_NF_TABLES): %w; "+
				"install its modules, such as linux-modules-extra on Ubuntu, or reboot after an upgrade of the kernel", err)
		}
		return nil, err
	}
	t.monitor.markAllChanged()
	if err := t.connect(); err != nil {
		return nil, errors.Join(err, t.monitor.close())
	}
	return t, nil
}

// Close releases the sockets. The tables stay.
func (t *Target) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.purger.purge(context.Background()) // for the last plan
	return errors.Join(t.disconnect(), t.monitor.close())
}

// connect opens the socket for commits.
func (t *Target) connect() error {
	if t.conn != nil {
		return nil
	}
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(t.netns))
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	port, err := conn.GetPortID()
	if err == nil {
		err = t.monitor.ignore(port)
	}
	if err != nil {
		return errors.Join(err, conn.CloseLasting())
	}
	t.conn = conn
	return nil
}

func (t *Target) disconnect() error {
	if t.conn == nil {
		return nil
	}
	conn := t.conn
	t.conn = nil
	clear(t.protection.owned)
	return errors.Join(t.monitor.stopIgnoring(), conn.CloseLasting())
}

// reconnect replaces the socket after an error. The new one adopts the tables at once.
func (t *Target) reconnect() error {
	wasOwner := len(t.protection.owned) > 0
	if err := t.disconnect(); err != nil || !wasOwner {
		return err
	}
	return t.adoptTables()
}

// Kinds implements reconciler.Observer.
func (t *Target) Kinds() []reconciler.Kind {
	return []reconciler.Kind{reconciler.KindTable, reconciler.KindChain, reconciler.KindElement}
}

// Changes implements reconciler.Target. It needs Run.
func (t *Target) Changes() <-chan struct{} { return t.changes }

// Run watches the tables for changes by other programs until ctx ends. While it
// runs, Apply does not wait for the deletion of stale connections. Observe
// notices changes without it, too.
func (t *Target) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var purging sync.WaitGroup
	purging.Go(func() { t.purger.run(ctx) })
	defer purging.Wait()
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		// A past deadline wakes a blocked read. It fails only on a closed socket.
		_ = t.monitor.conn.SetReadDeadline(time.Unix(1, 0))
	})
	defer stop()
	for {
		newlyChanged, err := t.monitor.wait()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if newlyChanged {
			wake.Signal(t.changes)
		}
	}
}

// Observe implements reconciler.Observer. It reads only tables that another
// program changed since the last call. It also takes over those that need protection.
func (t *Target) Observe(ctx context.Context) (reconciler.Observation, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.observe(ctx); err != nil {
		return reconciler.Observation{}, err
	}
	if t.protection.isStale {
		t.updateProtection()
	}

	var conflicts []reconciler.Conflict
	for _, f := range ruleset.Families() {
		if t.foreign[f] {
			conflicts = append(conflicts, conflict(f))
		}
	}
	return reconciler.Observation{State: t.seen, Conflicts: conflicts}, nil
}

// maxObserveAttempts is how often tables are read if they keep changing.
const maxObserveAttempts = 5

// observe updates seen.
func (t *Target) observe(ctx context.Context) error {
	if err := t.processEvents(); err != nil {
		return err
	}
	changed := t.monitor.changed()
	for range maxObserveAttempts {
		if len(changed) == 0 {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		t.monitor.markUnchanged(changed)
		tables, err := t.read(changed)
		if err != nil {
			t.monitor.markAllChanged()
			return err
		}
		t.updateSeen(tables)
		if err := t.processEvents(); err != nil {
			return err
		}
		changed = t.monitor.changed()
	}
	t.monitor.markAllChanged()
	return fmt.Errorf("table %s %s is being changed all the time", changed[0].NFT(), object.TableName)
}

// processEvents processes pending events. It also signals changes, since Run
// will not receive these events and the caller may not repair the tables.
func (t *Target) processEvents() error {
	newlyChanged, err := t.monitor.drain()
	if newlyChanged {
		wake.Signal(t.changes)
	}
	return err
}

// read reads the tables of families.
func (t *Target) read(list []schema.Family) (map[schema.Family]tableContent, error) {
	wanted := map[object.Chain]bool{}
	for _, o := range t.desired.Objects() {
		if c, ok := o.(object.Chain); ok {
			wanted[c] = true
		}
	}
	tables := make(map[schema.Family]tableContent, len(list))
	err := withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) (err error) {
		for _, f := range list {
			r := &reader{conn: conn, family: f, wanted: wanted}
			if tables[f], err = r.read(t.handles[f]); err != nil {
				return err
			}
		}
		return nil
	})
	return tables, err
}

// Cleanup deletes Poplin's tables.
func (t *Target) Cleanup(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.monitor.markAllChanged()
	if err := t.observe(ctx); err != nil {
		return err
	}
	var plan reconciler.Plan
	for _, o := range t.seen.Objects() {
		if o.Kind() == reconciler.KindTable {
			plan = append(plan, reconciler.Op{Verb: reconciler.Delete, Before: o})
		}
	}
	if len(plan) == 0 {
		return nil
	}
	err := t.commit(plan)
	t.monitor.markAllChanged()
	return err
}
