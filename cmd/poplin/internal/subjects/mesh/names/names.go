// Package names resolves the DNS names that the nodes of a mesh advertise. Rounds only read the last results.
//
// An answer needs no trust: a wrong host cannot complete WireGuard's handshake.
package names

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// retryEvery is the pause between lookups while they fail, or while the peer is silent.
	retryEvery = 4 * time.Second
	// refreshEvery is the pause otherwise.
	refreshEvery = 10 * time.Minute
)

// Peers tells which peers answer.
type Peers struct {
	// Answers is mesh.Mesh.AnswersDirectly.
	Answers func(node string) bool
	// Sessions is wireguard.Target.Sessions. It is needed for external nodes, which get no pings.
	Sessions func(device string) (map[string]wireguard.Session, error)
}

// Resolver follows the names of this node's peers. It is safe for concurrent use.
type Resolver struct {
	spool  *durable.Spool
	log    *slog.Logger
	lookup lookupFunc
	wake   chan struct{}
	saving sync.Mutex // orders the writes, for which rounds must not wait

	mu    sync.Mutex
	peers []*schema.Node
	// needed are the names of peers, and those to which a rollback would return.
	needed    []string
	addresses map[string][]netip.Addr
	errs      map[string]error
}

// Open returns a Resolver with the saved addresses. It changes no file.
func Open(spool *durable.Spool, log *slog.Logger) *Resolver {
	r := &Resolver{
		spool: spool, log: log, lookup: net.DefaultResolver.LookupNetIP, wake: make(chan struct{}, 1), errs: map[string]error{},
	}

	if err := spool.Load(durable.NodeNames, &r.addresses); err != nil {
		r.addresses = nil
		log.Warn("the last addresses of the names of nodes are unknown", "error", err)
	}
	return r
}

// Addresses returns round.Inputs.NodeNames. The caller must not change the result.
func (r *Resolver) Addresses() map[string][]netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.addresses
}

func namedPeers(in round.Inputs) []*schema.Node {
	isNamedPeer := func(n *schema.Node) bool { return n.AdvertiseName != "" && n.Meta.Name.Name != in.Node }
	return lists.Filter(in.Revision.Config.Nodes, isNamedPeer)
}

// Prepare takes the names from the documents of a round.
func (r *Resolver) Prepare(in round.Inputs, _ round.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.peers = namedPeers(in)
	nodes := r.peers
	if fallback := in.Revision.Fallback; fallback != nil {
		nodes = slices.Concat(nodes, fallback.Nodes)
	}

	var needed []string
	for _, n := range nodes {
		if n.AdvertiseName != "" {
			needed = append(needed, n.AdvertiseName)
		}
	}

	if !slices.Equal(needed, r.needed) {
		r.needed = needed
		wake.Signal(r.wake)
	}
}

// Run resolves the names until ctx ends, and calls kick when addresses have changed.
func (r *Resolver) Run(ctx context.Context, peers Peers, kick func()) error {
	var followers sync.WaitGroup
	defer followers.Wait()

	running := map[string]context.CancelFunc{}
	for wake.Wait(ctx, r.wake) {
		r.mu.Lock()
		needed := r.needed
		r.mu.Unlock()

		for name, stop := range running {
			if !slices.Contains(needed, name) {
				stop()
				delete(running, name)
			}
		}

		for _, name := range needed {
			if running[name] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[name] = stop
				followers.Go(func() { r.follow(ctx, name, peers, kick) })
			}
		}
	}
	return nil
}

// follow resolves one name until ctx ends.
func (r *Resolver) follow(ctx context.Context, name string, peers Peers, kick func()) {
	ticks := time.Tick(retryEvery)

	var before map[string]wireguard.Session
	var due time.Time

	for {
		sessions, _ := peers.Sessions(compile.WireGuardDevice) // without them, external nodes count as silent
		if r.isSilent(name, peers, before, sessions) || time.Now().After(due) {
			due = time.Now()
			if r.refresh(ctx, name, kick) {
				due = due.Add(refreshEvery)
			}
		}
		before = sessions

		if !wake.Wait(ctx, ticks) {
			return
		}
	}
}

// isSilent reports whether a peer with a name does not answer. Its own packets prove less: a router may keep sending
// them from its former address.
func (r *Resolver) isSilent(name string, peers Peers, before, now map[string]wireguard.Session) bool {
	r.mu.Lock()
	nodes := r.peers
	r.mu.Unlock()

	return slices.ContainsFunc(nodes, func(n *schema.Node) bool {
		if n.AdvertiseName != name {
			return false
		}
		if n.External {
			return now[n.PublicKey].Received <= before[n.PublicKey].Received
		}
		return !peers.Answers(n.Meta.Name.Name)
	})
}

// refresh resolves a name, and reports whether that has worked.
func (r *Resolver) refresh(ctx context.Context, name string, kick func()) bool {
	found, err := r.lookup.resolve(ctx, name, r.Addresses()[name])
	if ctx.Err() != nil || !r.record(name, found, err) {
		return err == nil
	}

	r.log.Info("the name of a node has new addresses", "name", name, "addresses", found)
	kick()

	r.saving.Lock()
	defer r.saving.Unlock()

	if err := r.spool.Save(durable.NodeNames, r.Addresses()); err != nil {
		r.log.Warn("the addresses of the names of nodes are not kept for the next start", "error", err)
	}
	return true
}

// record stores the result of a lookup, and reports whether the addresses have changed.
func (r *Resolver) record(name string, found []netip.Addr, err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.errs[name] = err
	maps.DeleteFunc(r.errs, func(name string, _ error) bool { return !slices.Contains(r.needed, name) })
	if slices.Equal(found, r.addresses[name]) {
		return false
	}

	next := map[string][]netip.Addr{name: found}
	for other, addresses := range r.addresses {
		if other != name && slices.Contains(r.needed, other) {
			next[other] = addresses
		}
	}
	r.addresses = next
	return true
}

// Problems reports the names whose last lookup has failed.
func (r *Resolver) Problems(round.Snapshot) []record.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()

	var out []record.Problem
	for _, n := range r.peers {
		err := r.errs[n.AdvertiseName]
		if err == nil {
			continue
		}

		what := describe(n, err)
		if last := r.addresses[n.AdvertiseName]; len(last) > 0 {
			what += fmt.Sprintf("; this node keeps calling %v", last)
		}

		out = append(out, record.Problem{
			Code: "node-name-unresolved", Subject: "peer " + n.Meta.Name.Name, What: what,
			Remedy: fmt.Sprintf("check the DNS record, /etc/resolv.conf of this host, and spec.advertise in %s", n.Place),
		})
	}
	return out
}

func describe(n *schema.Node, err error) string {
	return fmt.Sprintf("the name %s of Node %s does not resolve: %v", n.AdvertiseName, n.Meta.Name.Name, err)
}
