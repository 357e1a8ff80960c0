package firewall

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// gap is a time in which an enforced table was missing or damaged.
type gap struct {
	// since is when the table was last loaded, or zero. A connection that began later, and that the rules deny, has used the gap.
	since time.Time
}

// mayInclude reports whether a connection may have begun in the gap. g may be nil.
func (g *gap) mayInclude(started time.Time) bool {
	if g == nil {
		return false
	}

	since := time.Now().Add(-time.Since(g.since)) // conntrack uses the wall clock, which may have been set since
	return g.since.IsZero() || started.IsZero() || !started.Before(since)
}

// limitsOf returns the part of some rules by which the documents admit only some clients. Bridges, Services and pods come
// and go too often to read conntrack each time, and their connections may finish.
func limitsOf(r access.Ruleset) access.Ruleset {
	out := access.Ruleset{Mode: r.Mode, Nodes: r.Nodes, Pods: access.PodRules{Clients: r.Pods.Clients}}

	for _, g := range r.Grants {
		if g.Kind == access.Entry || g.IsForNobody() || len(g.From) > 0 {
			g.Place = schema.Place{}
			out.Grants = append(out.Grants, g)
		}
	}
	return out
}

// noteReplaced remembers the rules in the kernel if the next ones may deny some of their clients.
func (k *kernel) noteReplaced(next access.Ruleset) {
	if next.Enforces() && !reflect.DeepEqual(limitsOf(k.rules), limitsOf(next)) {
		k.replaced = append(k.replaced, k.rules)
	}
}

// cutConnections cuts the connections that the rules deny, if they began in a gap, or if their client has lost its access.
//
// The latter waits until the revision is confirmed, because no rollback restores a connection. It spares SSH, so that
// whoever has made a mistake can correct it.
func (f *Firewall) cutConnections(ctx context.Context) error {
	k := &f.kernel
	if !k.rules.Enforces() {
		k.gap = nil
		k.replaced = nil
		return nil
	}

	var replaced []access.Ruleset
	if r := f.compiled.revision; r != nil && r.Fallback == nil {
		replaced = k.replaced
	}
	if k.gap == nil && len(replaced) == 0 {
		return nil
	}

	h, err := f.readHost()
	if err != nil {
		return err
	}

	l := newLocator(h, k.rules)
	connections, readErr := l.connections(ctx)

	var denied []access.Packet
	for _, c := range connections {
		// Most connections pass on any link, and need no look at the routes.
		if l.bridgeTo(c.To.Addr()) == "" && !k.rules.Drops(access.Packet{Protocol: c.Protocol, Source: c.From, Destination: c.To}) {
			continue
		}

		p := l.packetOf(c)
		hadAccess := func(r access.Ruleset) bool { return !r.Drops(p) }

		if k.rules.Drops(p) && (k.gap.mayInclude(c.Started) || (!isSSH(h, p) && slices.ContainsFunc(replaced, hadAccess))) {
			denied = append(denied, p)
		}
	}

	if len(denied) > 0 {
		if err := k.Cut(denied); err != nil {
			k.isOwned = false // the socket that owned the table is closed
			return err
		}
		f.o.Log.Info("cut connections that the firewall denies", "count", len(denied))
	}

	if readErr == nil {
		k.gap = nil
		k.replaced = slices.Delete(k.replaced, 0, len(replaced))
	}
	return readErr
}
