package announce

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// The pace of a Detector.
const (
	// askInterval is how often it asks for an address that has no other owner.
	askInterval = 20 * time.Second
	// answerWait is how long it waits for answers. It asks for at most maxAsked addresses in that time.
	answerWait = time.Second
	maxAsked   = 50
	// conflictInterval is how often it asks for an address that has another owner.
	conflictInterval = 2 * time.Second
	// confirmations is how many results in a row begin or end a conflict. One is not enough, because packets get lost.
	confirmations = 3
)

// Conflict is an announced address that another machine has, too.
type Conflict struct {
	Address netip.Addr
	Link    string
	// MAC is that of the other machine. It is "" while it is not known yet whether there is one.
	MAC string
}

// DetectorOptions are the parameters of a Detector.
type DetectorOptions struct {
	// Ask is the function Ask, or replaces it.
	Ask func(ctx context.Context, set AddressSet) ([]Conflict, error)
	// Ended is called with the link of a conflict that has ended. Neighbours may still have the other machine's MAC address.
	Ended func(link string)
	Log   *slog.Logger
}

// Detector finds other machines that have an address which this node announces. It asks for each address, because
// such a machine may send nothing by itself. It is safe for concurrent use.
type Detector struct {
	options DetectorOptions
	wake    chan struct{}

	mu      sync.Mutex
	cluster string
	watches map[netip.Addr]*watch
}

// watch is what a Detector knows about an address.
type watch struct {
	link     string
	next     time.Time // of the next question
	owner    string    // MAC address of the other machine, or ""
	isJudged bool      // owner is confirmed
	// answers and misses count the last results. One of them is 0.
	answers, misses int
}

// NewDetector returns a Detector without addresses. It starts nothing.
func NewDetector(o DetectorOptions) *Detector {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return &Detector{options: o, wake: make(chan struct{}, 1)}
}

// SetAddresses sets the addresses to ask for.
func (d *Detector) SetAddresses(set AddressSet) {
	d.mu.Lock()
	defer d.mu.Unlock()

	watches := make(map[netip.Addr]*watch, len(set.Addresses))
	for _, a := range set.Addresses {
		w := d.watches[a]
		if w == nil || w.link != set.linkOf(a) {
			w = &watch{link: set.linkOf(a), next: time.Now()}
			wake.Signal(d.wake)
		}
		watches[a] = w
	}
	d.cluster, d.watches = set.Cluster, watches
}

// Conflicts returns the conflicts, and the addresses that are not judged yet, in the order of the addresses.
func (d *Detector) Conflicts() []Conflict {
	d.mu.Lock()
	defer d.mu.Unlock()

	var out []Conflict
	for a, w := range d.watches {
		if w.owner != "" || !w.isJudged {
			out = append(out, Conflict{Address: a, Link: w.link, MAC: w.owner})
		}
	}
	slices.SortFunc(out, func(a, b Conflict) int { return a.Address.Compare(b.Address) })
	return out
}

// Run asks for the addresses until ctx ends. It logs the first of several failures.
func (d *Detector) Run(ctx context.Context) error {
	hasFailed := false
	for ctx.Err() == nil {
		set, pause := d.due(time.Now())
		if len(set.Addresses) == 0 {
			select {
			case <-ctx.Done():
			case <-d.wake:
			case <-time.After(pause):
			}
			continue
		}

		asked := time.Now()
		waiting, cancel := context.WithTimeout(ctx, answerWait)
		answers, err := d.options.Ask(waiting, set)
		<-waiting.Done() // a failure must not raise the rate
		cancel()

		if err != nil && !hasFailed {
			d.options.Log.Warn("cannot ask whether other machines have load-balancer addresses", "error", err)
		}
		hasFailed = err != nil

		for _, link := range d.record(set, answers, asked) {
			d.options.Ended(link)
		}
	}
	return nil
}

// due returns the addresses to ask for now, the longest waiting first. If there are none, pause is the time until the next.
func (d *Detector) due(now time.Time) (set AddressSet, pause time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()

	byTime := func(a, b netip.Addr) int { return cmp.Or(d.watches[a].next.Compare(d.watches[b].next), a.Compare(b)) }

	set = AddressSet{Cluster: d.cluster, Links: map[netip.Addr]string{}}
	for _, a := range slices.SortedFunc(maps.Keys(d.watches), byTime) {
		w := d.watches[a]
		if w.next.After(now) || len(set.Addresses) == maxAsked {
			return set, w.next.Sub(now)
		}
		set.Addresses = append(set.Addresses, a)
		set.Links[a] = w.link
	}
	return set, idle
}

// record notes the answers for the addresses that were asked for. It returns the links of the conflicts that have ended.
func (d *Detector) record(set AddressSet, answers []Conflict, asked time.Time) (ended []string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, a := range set.Addresses {
		w := d.watches[a]
		if w == nil || w.link != set.linkOf(a) {
			continue
		}

		var owners []string
		for _, c := range answers {
			if c.Address == a && c.Link == w.link {
				owners = append(owners, c.MAC)
			}
		}

		before := w.owner
		w.note(owners, asked)
		if before != "" && w.owner == "" {
			ended = append(ended, w.link)
		}
	}
	return ended
}

// note takes the MAC addresses that have answered one question, and schedules the next.
func (w *watch) note(owners []string, asked time.Time) {
	if len(owners) > 0 {
		w.answers, w.misses = min(w.answers+1, confirmations), 0
	} else {
		w.answers, w.misses = 0, min(w.misses+1, confirmations)
	}

	switch {
	case w.misses == confirmations:
		w.owner, w.isJudged = "", true
		w.next = asked.Truncate(askInterval).Add(askInterval) // so that all addresses share one wake-up
	case w.answers == confirmations:
		if !slices.Contains(owners, w.owner) { // a machine with two links answers twice, in any order
			w.owner = slices.Min(owners)
		}
		w.isJudged = true
		w.next = asked.Add(conflictInterval)
	default:
		w.next = asked.Add(answerWait)
	}
}
