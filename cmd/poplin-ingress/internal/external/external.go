// Package external finds the endpoints of ExternalName Services. It looks each name up in the background, so no table and no
// other name waits for DNS.
package external

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

// The pauses between two lookups of a name with addresses, and of one without. The node's DNS server caches by TTL.
const (
	refreshInterval = 10 * time.Second
	retryInterval   = 2 * time.Second
)

// maxClosures keeps a report within the size that the daemon accepts.
const maxClosures = 500

// Resolver keeps the addresses of the external names of one table.
type Resolver struct {
	lookUp   func(ctx context.Context, network, name string) ([]netip.Addr, error)
	families func() families

	added   chan struct{} // wakes Run
	changes chan struct{}

	mu      sync.Mutex
	table   *ingress.Table
	entries map[string]*entry // by name
}

// entry is the state of one name.
type entry struct {
	result
	stop context.CancelFunc // nil until Run watches the name
}

// New returns a Resolver that uses /etc/resolv.conf.
func New() *Resolver {
	// Without StrictErrors, a failed query for one family would look like a name without such addresses.
	dns := &net.Resolver{PreferGo: true, StrictErrors: true}

	return &Resolver{
		lookUp: dns.LookupNetIP, families: podFamilies,
		added: make(chan struct{}, 1), changes: make(chan struct{}, 1),
		table: new(ingress.Table), entries: map[string]*entry{},
	}
}

// Inherit takes the addresses of a table that the previous process has filled. It must precede Run and Fill.
func (r *Resolver) Inherit(filled *ingress.Table) {
	for backend, target := range filled.ExternalNames {
		e := new(entry)
		for _, endpoint := range filled.Backends[backend] {
			e.addresses = append(e.addresses, endpoint.Address.Addr())
		}
		r.entries[target.Name] = e
	}
}

// Fill returns the table with the present endpoints of its external names. From then on, Run looks up only these names.
func (r *Resolver) Fill(table *ingress.Table) *ingress.Table {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.setTable(table)
	if len(table.ExternalNames) == 0 {
		return table
	}

	filled := *table
	filled.Backends = map[string][]ingress.Endpoint{}
	maps.Copy(filled.Backends, table.Backends)

	for backend, target := range table.ExternalNames {
		var endpoints []ingress.Endpoint
		for _, address := range r.entries[target.Name].addresses {
			endpoints = append(endpoints, ingress.Endpoint{Address: netip.AddrPortFrom(address, target.Port), Weight: 1})
		}
		filled.Backends[backend] = endpoints
	}
	return &filled
}

// setTable adds and removes entries. It needs r.mu.
func (r *Resolver) setTable(table *ingress.Table) {
	old := r.entries
	r.table = table
	r.entries = map[string]*entry{}

	for _, target := range table.ExternalNames {
		e := old[target.Name]
		if e == nil {
			e = new(entry)
			if address, err := netip.ParseAddr(target.Name); err == nil {
				e.result = r.families().choose([]netip.Addr{address})
			}
		}
		r.entries[target.Name] = e
	}

	for name, e := range old {
		if r.entries[name] == nil && e.stop != nil {
			e.stop()
		}
	}
	wake.Signal(r.added)
}

// Changes receives when Fill or AppendClosures has a new result. It is for one receiver.
func (r *Resolver) Changes() <-chan struct{} { return r.changes }

// Run looks the names up until ctx ends.
func (r *Resolver) Run(ctx context.Context) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()

	for wake.Wait(ctx, r.added) {
		r.mu.Lock()
		for name, e := range r.entries {
			if e.stop == nil {
				ctx, stop := context.WithCancel(ctx)
				e.stop = stop
				watchers.Go(func() { r.watch(ctx, name, e) })
			}
		}
		r.mu.Unlock()
	}
	return nil
}

func (r *Resolver) watch(ctx context.Context, name string, e *entry) {
	for ctx.Err() == nil {
		pause := retryInterval
		if r.update(e, r.resolve(ctx, name)) {
			pause = refreshInterval
		}
		wake.Wait(ctx, time.After(pause))
	}
}

// update stores the result of a lookup, and reports whether the name has addresses. These outlast a failure of DNS.
func (r *Resolver) update(e *entry, next result) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if next.failure == noAnswer && len(e.addresses) > 0 {
		return true
	}

	if next.failure != e.failure || !slices.Equal(next.addresses, e.addresses) {
		e.result = next
		wake.Signal(r.changes)
	}
	return len(e.addresses) > 0
}

// AppendClosures adds the first route of each further document that needs a name without addresses. A name counts only
// after its first lookup.
func (r *Resolver) AppendClosures(all []ingress.Closure) []ingress.Closure {
	r.mu.Lock()
	defer r.mu.Unlock()

	isListed := map[string]bool{}
	for _, c := range all {
		isListed[c.Document] = true
	}

	for i := range r.table.Routes {
		route := &r.table.Routes[i]
		backends := []string{route.Backend}
		if login := route.Options.Login; login != nil {
			backends = append(backends, ingress.BackendName(login.Server))
		}

		for _, backend := range backends {
			name := r.table.ExternalNames[backend].Name
			e := r.entries[name]
			if e == nil || e.reason == "" || route.Refused || isListed[route.Document] || len(all) >= maxClosures {
				continue
			}

			isListed[route.Document] = true
			reason := "the external name " + name + " of " + backend + " " + e.reason
			all = append(all, ingress.Closure{RouteKey: route.Key(), Reason: reason, Remedy: e.remedy})
		}
	}
	return all
}
