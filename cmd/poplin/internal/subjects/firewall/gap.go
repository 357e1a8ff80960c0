package firewall

import (
	"context"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
)

// gap is a time in which an enforced table was missing or damaged.
type gap struct {
	// since is when the table was last loaded, or zero. A connection that began later, and that the rules deny, has used the gap.
	since time.Time
}

// closeGap cuts the connections that have got past the rules. Older ones stay, as they do when a revision closes their port.
func (f *Firewall) closeGap(ctx context.Context) error {
	k := &f.kernel
	if k.gap == nil || !k.rules.Enforces() {
		k.gap = nil
		return nil
	}

	h, err := f.reader.Read(f.o.Node)
	if err != nil {
		return err
	}
	connections, readErr := host.Incoming(ctx, h)

	since := time.Now().Add(-time.Since(k.gap.since)) // conntrack uses the wall clock, which may have been set since
	routes := host.Routes{}

	var denied []access.Packet
	for _, c := range connections {
		if !k.gap.since.IsZero() && !c.Started.IsZero() && c.Started.Before(since) {
			continue
		}

		p := access.Packet{Link: routes.LinkTo(c.From.Addr()), Protocol: c.Protocol, Source: c.From, Destination: c.To}
		if k.rules.Drops(p) {
			denied = append(denied, p)
		}
	}

	if len(denied) > 0 {
		if err := k.Cut(denied); err != nil {
			k.isOwned = false // the socket that owned the table is closed
			return err
		}
		f.o.Log.Info("cut connections that began while the firewall was missing", "count", len(denied))
	}

	if readErr == nil {
		k.gap = nil
	}
	return readErr
}
