// Package linux is the reconciler target for the kernel's network stack except
// nftables: pods' network namespaces, links, sysctls, addresses, routes and
// neighbours. It also writes files that inform other software about them. It
// is the only package that uses rtnetlink and /proc/sys.
//
// Marks identify managed objects. A link has an alias (poplin CLUSTER/NAME),
// and a file has it in its first line. An address, a neighbour and an FDB
// entry are on a managed link. A route and a proxy neighbour have a protocol
// number. A namespace and a sysctl have a record in the state directory. The
// target never changes other objects.
//
// The target caches the state of each namespace until an rtnetlink event
// reports a change there. One socket with NETLINK_LISTEN_ALL_NSID receives the
// events of all namespaces that have an id. An event counts as a change only if
// the new state differs from both the last result of Observe and the desired
// state of the last Apply. So neither unrelated events nor the target's own
// work start a round.
package linux

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fsnotify/fsnotify"
	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Options are the parameters of a Target.
type Options struct {
	// EngineBridges returns the names of the bridges of container engines among the host's links. It may be nil.
	EngineBridges func([]netlink.Link) []string
	// Cluster is the name in the marks. Links of another cluster on this host
	// are foreign.
	Cluster string
	// StateDir is the directory of the records.
	StateDir string
	// Spool saves the records in StateDir; the caller flushes it. With nil, records
	// that cannot be written are only in memory.
	Spool *durable.Spool
	// NetnsDir is the directory in which pods' network namespaces are bound;
	// "" is /run/netns.
	NetnsDir string
	// MountNS is the path of the mount namespace that has NetnsDir and the
	// managed files, such as /proc/1/ns/mnt; "" is the process's own.
	MountNS string
	// HairpinBridge is the bridge whose object.Hairpin an earlier process has applied, or "".
	HairpinBridge string
	// ReadOnly makes a target that changes neither the kernel nor the state
	// directory. Apply and Cleanup fail.
	ReadOnly bool
	Log      *slog.Logger // nil: no log
}

// errReadOnly is the error of Apply and Cleanup on a read-only target.
var errReadOnly = errors.New("the target is read-only")

// Target is the reconciler.Target of namespaces, links, sysctls, addresses,
// routes, neighbours, FDB entries and files. It manages the network namespace
// of the process and those of pods.
type Target struct {
	options Options
	log     *slog.Logger
	alias   string // prefix of the aliases of managed links
	changes chan struct{}
	// ownForwarding is the result of forwardsOnlyForPoplin.
	ownForwarding bool

	receivingEvents atomic.Bool                    // Run receives the events of all namespaces
	vxlans          atomic.Pointer[map[int]string] // names of managed VXLAN links by index
	neighbourEvents atomic.Pointer[eventSocket]    // nil before Run
	woken           chan struct{}                  // receives when stale grows
	staleMu         sync.Mutex
	stale           map[int]bool // ids of namespaces that may have changed

	mu                sync.Mutex // everything below
	host              *conn
	mounts            mounts
	records           *records
	watcher           *fsnotify.Watcher // nil: Run does not run
	pods              map[string]*pod
	hostObjects       *reconciler.Group      // nil: to be read
	files             map[string]knownFile   // by path
	foreignNamespaces map[string]uint64      // name → inode
	seen              reconciler.Observation // of the last refresh
	returned          reconciler.Observation // by the last Observe
	desired           reconciler.State       // of the last Apply
	underlays         map[string]Underlay
	roaming           *roaming // nil until RoamingUnderlay is called
	hostLinks         hostLinks
	bridgeNF          bool
	conntrack         object.Conntrack
	inputsChanged     bool // underlays, hostLinks, bridgeNF or conntrack differ from what was returned
	kernelWG          bool
	wireGuardReadAt   time.Time         // when kernelWG was read
	orphans           map[uint64]string // inode → name of removed namespaces
	containers        containerState
	newSysctls        map[string]time.Time // when changes of the documents first set settings of the host
}

// New returns a target. It reads the records and connects to rtnetlink. It
// starts no goroutines.
func New(o Options) (*Target, error) {
	o.NetnsDir = cmp.Or(o.NetnsDir, "/run/netns")
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Spool == nil {
		o.Spool = durable.OpenSpool(o.StateDir, "")
	}
	if !o.ReadOnly {
		if err := os.MkdirAll(o.StateDir, 0o700); err != nil {
			return nil, fmt.Errorf("state directory: %w", err)
		}
	}
	t := &Target{
		options: o, log: o.Log, alias: "poplin " + o.Cluster + "/", ownForwarding: forwardsOnlyForPoplin(os.DirFS("/")),
		changes: make(chan struct{}, 1), woken: make(chan struct{}, 1), stale: map[int]bool{},
		mounts: mounts{dir: o.NetnsDir, namespace: o.MountNS},
		pods:   map[string]*pod{}, foreignNamespaces: map[string]uint64{},
		underlays: map[string]Underlay{}, orphans: map[uint64]string{},
	}
	t.conntrack = readConntrack()
	t.containers.hairpinBridge = o.HairpinBridge
	t.vxlans.Store(&map[int]string{})
	var err error
	if t.records, err = readRecords(o.Spool); err != nil {
		return nil, err
	}
	if t.containers.links, err = readContainerLinks(o.Spool); err != nil {
		return nil, err
	}
	if t.host, err = newConn(); err != nil {
		return nil, err
	}
	return t, nil
}

// Close releases the target's descriptors. Applied objects remain.
func (t *Target) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name := range t.pods {
		t.closePod(name)
	}
	if t.host != nil {
		t.host.Close()
		t.host = nil
	}
	return nil
}

// Kinds implements reconciler.Observer.
func (t *Target) Kinds() []reconciler.Kind {
	return []reconciler.Kind{
		reconciler.KindNamespace, reconciler.KindLink, reconciler.KindSysctl,
		reconciler.KindAddress, reconciler.KindNeighbour, reconciler.KindFDBEntry, reconciler.KindRoute, reconciler.KindProxyNeighbour,
		reconciler.KindFile, reconciler.KindHairpin,
	}
}

// Changes implements reconciler.Target. It receives only while Run runs.
func (t *Target) Changes() <-chan struct{} { return t.changes }

// Observe implements reconciler.Observer. Without Run every observation reads
// everything. With Run it reads only the namespaces that an event, an audit or
// an Apply marked as stale.
//
// Observe reports conflicts for all names that poplin might need. The caller
// decides which of them matter.
func (t *Target) Observe(ctx context.Context) (reconciler.Observation, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.refresh(ctx); err != nil {
		return reconciler.Observation{}, err
	}
	t.returned = t.seen
	return t.seen, nil
}
