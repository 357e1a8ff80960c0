package gossip

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// A node that has no peers yet dials a few addresses at a time. The first peer
// that answers tells it about all others. So when all nodes start at the same
// time, they do not all dial each other.
const (
	aloneBatch = 8
	alonePause = 250 * time.Millisecond
)

// dialersAtOnce is how many nodes of a cluster dial an overloaded one in each redialInterval. A dial that is
// accepted exchanges the lists of all members. If all nodes did that, the dialled one would never recover.
const dialersAtOnce = 4

// tunnelledDials limits the pending dials of a node that has joined a larger mesh. Each repeats its SYN through a relay,
// whose load may be why the others are absent. A node that returns dials by itself.
const tunnelledDials = 2

// dialAbsent dials the absent nodes forever. After a network partition, this is
// the only way for the two sides to join again.
func (i *instance) dialAbsent(ctx context.Context) {
	dialed := map[netip.AddrPort]time.Time{}
	for {
		alive := i.n.alive.Load()
		alone := alive <= 1
		absent := slices.Clone(i.n.local.Load().Absent)
		rand.Shuffle(len(absent), func(a, b int) { absent[a], absent[b] = absent[b], absent[a] })

		batch := len(absent)
		if lag.Overloaded() {
			batch = 1
		} else if alone {
			batch = aloneBatch
		}
		if i.binding.Tunnelled && alive > smallCluster {
			batch = min(batch, max(0, tunnelledDials-i.pendingDials()))
		}

		for _, addr := range absent {
			// Jitter spreads the attempts of nodes that were started together.
			due := i.n.redialInterval/2 + rand.N(i.n.redialInterval)
			if _, busy := i.dialing.Load(addr); busy || time.Since(dialed[addr]) < due || batch == 0 {
				continue
			}

			dialed[addr] = time.Now()
			if !alone && i.mayBeOverloaded(addr) && rand.N(int(alive)+len(absent)) >= dialersAtOnce {
				continue // it is the turn of other nodes
			}

			batch--
			i.dial(ctx, addr)
		}

		wait := i.n.redialInterval / 4
		if alone {
			wait = min(wait, alonePause)
		}
		var again <-chan time.Time
		if len(absent) > 0 {
			again = time.After(wait)
		}

		select {
		case <-ctx.Done():
			return
		case <-i.n.absentChanged:
		case <-again:
		}
	}
}

func (i *instance) pendingDials() (count int) {
	for range i.dialing.Range {
		count++
	}
	return count
}

// mayBeOverloaded reports whether a node has accepted the last dial without completing it, or may run in an overloaded cluster.
func (i *instance) mayBeOverloaded(addr netip.AddrPort) bool {
	_, hasStalled := i.stalled.Load(addr)
	return hasStalled || lag.Overloaded() && !slices.Contains(i.n.local.Load().Stopped, addr)
}

// dial starts an attempt to join through an address.
func (i *instance) dial(ctx context.Context, addr netip.AddrPort) {
	i.dialing.Store(addr, true)
	i.dials.Go(func() error {
		defer i.dialing.Delete(addr)
		if ctx.Err() != nil {
			return nil
		}

		_, err := i.list.Join([]string{addr.String()})
		if err != nil && !strings.Contains(err.Error(), ": dial ") { // memberlist keeps only the text
			i.stalled.Store(addr, true)
		} else {
			i.stalled.Delete(addr)
		}

		i.n.inbox.Put(Dialed{addr, err})
		return nil
	})
}
