// Package discovery computes the cluster's DNS zone. It builds the records of
// the Kubernetes DNS specification 1.1.0 from documents and the view of the
// cluster. It is pure; package dns serves the zone.
//
//	zone := discovery.NewZone()
//	zone.Update(discovery.Input{…})      // after each round, by one goroutine
//	zone.Table().Lookup(name, rrType)    // any number of others, at any time
//
// The cluster's zones are its domain and the reverse zones of the pod and service
// ranges. Queries for names in them are never forwarded. An endpoint outside of
// these ranges has a PTR record, too. Other queries for its name are forwarded.
package discovery

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Version is the version of the Kubernetes DNS specification.
const Version = "1.1.0"

// Input is the input of Update. It must not be changed afterwards.
type Input struct {
	Cluster  *schema.Cluster
	Services []*services.Service // all of them, sorted by namespace and name
	View     view.View
	Underlay []netip.Addr // of this node, for its hostNetwork pods
	// Partial says that pods of other nodes may be missing. The names that they could have are then not denied.
	Partial bool
}

// Zone holds the current table and updates it.
type Zone struct {
	table  atomic.Pointer[Table]
	loaded chan struct{}
	isLAN  bool // see NewLANZone

	mu       sync.Mutex // held by Update
	settings string     // settings of the Cluster that affect the table
	input    Input      // of the current table
	serial   uint32
}

// NewZone returns a zone. It has no table until the first Update.
func NewZone() *Zone { return &Zone{loaded: make(chan struct{})} }

// Loaded returns a channel that the first Update closes.
func (z *Zone) Loaded() <-chan struct{} { return z.loaded }

// Table returns the current table. It is nil before the first Update.
func (z *Zone) Table() *Table { return z.table.Load() }

// Update updates the table for a new input, and reports whether the table
// changed. It builds the records of all services only if the settings are new.
func (z *Zone) Update(in Input) bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	c := in.Cluster
	settings := fmt.Sprint(c.DNS.Domain, c.DNS.Addresses, c.ServiceCIDRs, in.View.PodRanges(c.PodCIDRs), in.Partial, c.LANDNS)

	last := z.table.Load()
	sameSettings := last != nil && settings == z.settings
	removed, added := changedServices(z.input.Services, in.Services)
	changed := !sameSettings || len(removed)+len(added) > 0

	var next *Table
	switch {
	case !changed:
		next = new(*last)
	case z.isLAN:
		next = newLANTable(in)
	case !sameSettings:
		next = newTable(in)
	default:
		next = new(*last)
		changed = next.replaceServices(removed, added) || in.Partial
	}
	if changed && in.Partial && !z.isLAN {
		next.markIncomplete(in)
	}
	if sameSettings {
		next.nodes = last.nodes
	}

	if changed = !z.isLAN && next.updatePods(in) || changed; changed {
		z.serial++
		next.serial = z.serial
		if z.table.Swap(next) == nil {
			close(z.loaded)
		}
	}

	// Last, so that the next call tries again if this one has panicked.
	z.settings, z.input = settings, in
	return changed
}
