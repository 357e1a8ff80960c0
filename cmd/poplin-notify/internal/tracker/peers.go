package tracker

import (
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
)

// restart is how long a notifier that is down keeps its alerts, and its place in the order.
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
// down for a while, so that its alerts find an heir. If the target is known to work, a sender that cannot deliver is down, too.
func (p *peers) update(senders map[string][]record.Sender, target string, isTargetUp bool, now time.Time) {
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
		case !all[i].Down && (!all[i].Failing || !isTargetUp):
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
// One that may only be restarting still counts, because it may have sent a message that it has not published yet.
func (p *peers) rank(self string, isFailing bool, now time.Time) (n int) {
	isBefore := func(node string, s record.Sender) bool {
		return (s.Failing == isFailing && node < self) || (!s.Failing && isFailing)
	}

	for node, s := range p.running {
		if isBefore(node, s) {
			n++
		}
	}
	for node, s := range p.down {
		if now.Sub(s.since) < restart && isBefore(node, s.Sender) {
			n++
		}
	}
	return n
}

// claims are alerts by the node whose notifier lists them.
type claims map[string][]record.AlertID

// owner returns the first other node to which an alert belongs. The claims in void do not count.
func (p *peers) owner(id record.AlertID, void claims, now time.Time) (node string, isOwned bool) {
	owns := func(node string) bool { return p.sender(node).Has(id) && !slices.Contains(void[node], id) }

	for _, node := range slices.Sorted(maps.Keys(p.running)) {
		if owns(node) {
			return node, true
		}
	}
	for node, s := range p.down {
		if now.Sub(s.since) < restart && owns(node) {
			return node, true
		}
	}
	return "", false
}

// orphans returns what the notifiers that stay down have delivered.
func (p *peers) orphans(now time.Time) claims {
	found := claims{}
	for node, s := range p.down {
		if now.Sub(s.since) >= restart {
			found[node] = s.Delivered
		}
	}
	return found
}

// sender returns the last state of a node's notifier, or the zero Sender.
func (p *peers) sender(node string) record.Sender {
	if s, isRunning := p.running[node]; isRunning {
		return s
	}
	return p.down[node].Sender
}
