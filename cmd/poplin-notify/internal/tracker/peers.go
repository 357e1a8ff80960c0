package tracker

import (
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
)

// restart is how long a notifier that is down keeps its alerts.
const restart = 10 * time.Second

// peers are the senders of the other nodes for one target, by node.
type peers struct {
	running map[string]record.Sender
	down    map[string]downSender
}

type downSender struct {
	record.Sender
	since time.Time
}

// update takes the senders of a feed. One that is no longer there, because its target or its node was removed, counts as
// down for a while, so that its alerts find an heir.
func (p *peers) update(senders map[string][]record.Sender, target string, now time.Time) {
	next := peers{running: map[string]record.Sender{}, down: map[string]downSender{}}
	for node, s := range p.running {
		next.down[node] = downSender{s, now}
	}
	for node, s := range p.down {
		if now.Sub(s.since) < calm {
			next.down[node] = s
		}
	}

	for node, all := range senders {
		i := slices.IndexFunc(all, func(s record.Sender) bool { return s.Target == target })
		switch before, wasDown := p.down[node]; {
		case i < 0:
		case !all[i].Down:
			next.running[node] = all[i]
			delete(next.down, node)
		case wasDown:
			next.down[node] = downSender{all[i], before.since}
		default:
			next.down[node] = downSender{all[i], now}
		}
	}
	*p = next
}

func (p *peers) isRunning(node string) bool {
	_, found := p.running[node]
	return found
}

// rank returns the number of notifiers before this one. Those that cannot deliver come last.
func (p *peers) rank(self string, isFailing bool) (n int) {
	for node, s := range p.running {
		if s.Failing == isFailing && node < self || !s.Failing && isFailing {
			n++
		}
	}
	return n
}

// owner returns the first other node to which an alert belongs.
func (p *peers) owner(id record.AlertID, now time.Time) (node string, isOwned bool) {
	for _, node := range slices.Sorted(maps.Keys(p.running)) {
		if p.running[node].Has(id) {
			return node, true
		}
	}
	for node, s := range p.down {
		if now.Sub(s.since) < restart && s.Has(id) {
			return node, true
		}
	}
	return "", false
}

// orphans returns what the notifiers that stay down have delivered.
func (p *peers) orphans(now time.Time) (ids []record.AlertID) {
	for _, s := range p.down {
		if now.Sub(s.since) >= restart {
			ids = append(ids, s.Delivered...)
		}
	}
	return ids
}

func (p *peers) downHas(id record.AlertID) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.down)), func(s downSender) bool { return s.Has(id) })
}
