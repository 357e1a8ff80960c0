package daemon

import (
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/timescale"
)

const (
	// formerGracePeriod is how long a former backend is accepted after all live
	// nodes follow the current revision. Peers need that time to receive the new
	// backend.
	formerGracePeriod = 10 * time.Second
	// formerMaxAge is the longest time that a former backend is accepted, even if
	// a live node never follows the revision.
	formerMaxAge = 10 * time.Minute
)

// backendHistory records the backend that this node announces and those that it
// announced before. Peers may use a former backend until they learn of the
// change. It is saved, because the documents may change while the daemon is
// stopped.
type backendHistory struct {
	spool *durable.Spool
	// Announced is the last backend that was set up. This node publishes it.
	Announced *record.Backend `json:"announced"`
	Former    []formerBackend `json:"former,omitempty"`
}

// formerBackend is a backend that peers may still use.
type formerBackend struct {
	record.Backend
	Since time.Time
	// Agreed is when all live nodes were first seen to follow the new revision,
	// or zero.
	Agreed time.Time `json:"-"`
}

func openBackendHistory(spool *durable.Spool) (*backendHistory, error) {
	b := &backendHistory{spool: spool}
	return b, spool.Load(durable.Backends, b)
}

// setAnnounced records that a backend is set up and can be announced. It reports
// whether that changes what is announced.
func (b *backendHistory) setAnnounced(own record.Backend, now time.Time) (changed bool, err error) {
	if b.Announced != nil && *b.Announced == own {
		return false, nil
	}
	former := slices.DeleteFunc(slices.Clone(b.Former), func(f formerBackend) bool { return f.Backend == own })
	if b.Announced != nil {
		former = append(former, formerBackend{Backend: *b.Announced, Since: now})
	}
	b.Announced, b.Former = &own, former
	return true, b.save()
}

// removeExpired removes former backends that have expired. agreed says that all
// live nodes follow this node's revision. It returns when the next one expires,
// or zero if none is left.
func (b *backendHistory) removeExpired(agreed bool, now time.Time) (next time.Time, err error) {
	n := len(b.Former)
	b.Former = slices.DeleteFunc(b.Former, func(f formerBackend) bool { return !now.Before(f.expiresAt()) })
	for i := range b.Former {
		f := &b.Former[i]
		switch {
		case !agreed:
			f.Agreed = time.Time{}
		case f.Agreed.IsZero():
			f.Agreed = now
		}
		if end := f.expiresAt(); next.IsZero() || end.Before(next) {
			next = end
		}
	}
	if len(b.Former) < n {
		err = b.save()
	}
	return next, err
}

// expiresAt returns when a former backend expires, given what is known now.
func (f formerBackend) expiresAt() time.Time {
	end := f.Since.Add(formerMaxAge)
	if graceEnd := f.Agreed.Add(timescale.Of(formerGracePeriod)); !f.Agreed.IsZero() && graceEnd.Before(end) {
		return graceEnd
	}
	return end
}

// all returns the backends that peers may use now.
func (b *backendHistory) all() []record.Backend {
	var out []record.Backend
	if b.Announced != nil {
		out = append(out, *b.Announced)
	}
	for _, f := range b.Former {
		out = append(out, f.Backend)
	}
	return out
}

func (b *backendHistory) save() error { return b.spool.Save(durable.Backends, b) }

// overlayBackend is the component that decides which backend and key peers are to use: those
// that are set up, whatever else has failed.
type overlayBackend struct {
	o         Options
	history   *backendHistory
	publicKey string      // that the WireGuard device uses
	expiry    *time.Timer // fires when the next former backend expires
	kick      func()
}

// announced returns the last backend that was set up, or that of the documents if there is none.
func (b *overlayBackend) announced(c *schema.Cluster) record.Backend {
	if b.history.Announced != nil {
		return *b.history.Announced
	}
	return round.ConfiguredBackend(c, b.o.Node)
}

// Finish notes the backend and the key that a round has set up.
func (b *overlayBackend) Finish(snap round.Snapshot) {
	r, in := snap.LastRound, snap.Inputs
	cluster, accepted := in.Revision.Config.Cluster, b.history.all()

	isDevice := func(op reconciler.Op) bool { return op.Object().Kind() == reconciler.KindWireGuard }
	if i := slices.IndexFunc(r.Pending, isDevice); i >= 0 {
		if device, exists := r.Pending[i].Before.(object.WireGuard); exists {
			b.publicKey = device.PublicKey // the key may have changed although the port has not
		}
	} else if r.Verified {
		b.publicKey = in.PublicKey
	}

	if own := round.ConfiguredBackend(cluster, b.o.Node); applied(r, setsUp(own)) {
		if before := b.announced(cluster); before != own {
			b.o.Log.Info("overlay backend changed", "from", before.Kind, "to", own.Kind)
		}
		if _, err := b.history.setAnnounced(own, time.Now()); err != nil {
			b.o.Log.Warn("cannot save the overlay backend", "error", err)
		}
	}

	b.expire(in)
	if !slices.Equal(accepted, b.history.all()) {
		b.kick()
	}
}

// expire removes expired backends, and schedules a round for the next expiry.
func (b *overlayBackend) expire(in round.Inputs) {
	next, err := b.history.removeExpired(allPeersSwitched(in), time.Now())
	if err != nil {
		b.o.Log.Warn("cannot save the former overlay backends", "error", err)
	}

	if b.expiry != nil {
		b.expiry.Stop()
	}
	if !next.IsZero() {
		b.expiry = time.AfterFunc(time.Until(next), b.kick)
	}
}

// allPeersSwitched reports whether all live nodes follow this node's revision, and have set up its
// backend. Their other faults do not keep a former backend open.
func allPeersSwitched(in round.Inputs) bool {
	return round.AllNodesFollow(in.Members, in.Revision.Digest) && !slices.ContainsFunc(in.Members.Peers, func(p peerlist.Peer) bool {
		return p.State == record.Alive && p.Unapplied != "" && p.Backend != round.ConfiguredBackend(in.Revision.Config.Cluster, p.Name)
	})
}

// setsUp matches the operations without which a backend receives no packets.
func setsUp(b record.Backend) func(reconciler.Op) bool {
	kind := schema.Backend(b.Kind)

	return func(op reconciler.Op) bool {
		switch o := op.After.(type) {
		case object.Tunnel:
			return kind == schema.BackendUDP
		case object.WireGuard:
			return kind == schema.BackendWireGuard
		case object.Link:
			return kind == schema.BackendVXLAN && o.Type == object.LinkVXLAN && o.VNI == b.VNI && o.Port == b.Port
		}
		return false
	}
}
