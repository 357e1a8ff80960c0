package alerts

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
)

// maxFeed limits the alerts in a feed, so that a sender can publish all that it has told.
const maxFeed = record.MaxSenderAlerts / 2

// feed returns the input of this node's notifier.
func (c cluster) feed() notify.Feed {
	f := notify.Feed{Cluster: c.status.Cluster, Node: c.status.Node, Senders: c.senders(nil)}

	all, unpublished := c.alerts()
	f.Alerts, f.Omitted = c.limit(all, maxFeed)
	f.Omitted = append(f.Omitted, unpublished...)

	// Each number is another alert, so a problem that finds no room still causes a message.
	if n := len(slices.DeleteFunc(slices.Clone(f.Omitted), c.toldByPeers(f.Senders))); n > 0 {
		what := fmt.Sprintf("there are too many alerts to list: %d more", n)
		f.Alerts = append(f.Alerts, notify.NewAlert("more", what, notify.Remark("cluster", what, "run `poplin status alerts` on each node")))
	}
	if notice, isDeployed := c.deployed(); isDeployed {
		f.Alerts = append(f.Alerts, notice)
	}

	if !c.status.Ready || c.status.Waiting != "" { // some of its parts have not started
		f.Unheard = append(f.Unheard, c.status.Node)
	}
	for _, peer := range c.status.Peers {
		if !isHeard(peer) {
			f.Unheard = append(f.Unheard, peer.Name)
		}
	}
	return f
}

// toldByPeers returns a test for the alerts that other nodes tell to all targets of this one.
func (c cluster) toldByPeers(peers map[string][]record.Sender) func(record.AlertID) bool {
	all := slices.Concat(slices.Collect(maps.Values(peers))...)

	return func(id record.AlertID) bool {
		isUntold := func(own record.Sender) bool {
			return !slices.ContainsFunc(all, func(s record.Sender) bool { return s.Target == own.Target && s.Has(id) })
		}
		return len(c.own) > 0 && !slices.ContainsFunc(c.own, isUntold)
	}
}

// senders returns those of the peers and the given ones of this node, by node.
func (c cluster) senders(own []record.Sender) map[string][]record.Sender {
	all := map[string][]record.Sender{}
	if len(own) > 0 {
		all[c.status.Node] = own
	}

	for _, peer := range c.status.Peers {
		for _, s := range c.publishedBy(peer.Name).Senders {
			s.Down = s.Down || !isHeard(peer)
			all[peer.Name] = append(all[peer.Name], s)
		}
	}
	return all
}

// limit keeps n alerts of a list that has the worst first. It takes one of each code, so that many of one kind hide no
// other kind; then the critical ones; then the codes take turns. Within a code, those that are told keep their place.
func (c cluster) limit(alerts []notify.Alert, n int) (kept []notify.Alert, omitted []record.AlertID) {
	if len(alerts) <= n {
		return alerts, nil
	}

	turn := map[record.AlertID]int{}
	counts := map[record.ProblemCode]int{}
	for _, isTold := range []bool{true, false} {
		for _, a := range alerts {
			if c.told[a.ID] == isTold {
				turn[a.ID] = counts[a.Problem.Code]
				counts[a.Problem.Code]++
			}
		}
	}

	slices.SortStableFunc(alerts, func(a, b notify.Alert) int {
		return cmp.Or(
			compile.CompareTrueFirst(turn[a.ID] == 0, turn[b.ID] == 0),
			compile.CompareTrueFirst(a.Problem.Critical || isAboutNode(a), b.Problem.Critical || isAboutNode(b)),
			turn[a.ID]-turn[b.ID])
	})
	for _, a := range alerts[n:] {
		omitted = append(omitted, a.ID)
	}
	return alerts[:n], omitted
}

// deployed returns the notice that all nodes have applied the newest revision. It says nothing about containers, which
// others deploy.
func (c cluster) deployed() (_ notify.Alert, isDeployed bool) {
	s := c.status
	nodes := slices.DeleteFunc(slices.Clone(s.Peers), func(p api.Peer) bool { return p.External || p.NeverJoined })
	nodes = append(nodes, progress.Self(s, time.Now()))

	lags := func(p api.Peer) bool {
		return !isHeard(p) || p.Revision != s.Revision || p.Digest != s.Digest || progress.Of(p)[0].State != progress.Running
	}
	if s.Digest == "" || s.AppliedDigest != s.Digest || slices.ContainsFunc(nodes, lags) {
		return notify.Alert{}, false
	}

	what := fmt.Sprintf("all nodes have applied the network documents of revision %s%s", s.Revision, c.commitNote(s.Revision))
	notice := notify.NewAlert("deployed", s.Revision+" "+s.Digest, notify.Remark("revision "+s.Revision, what, ""))
	notice.Notice = true
	return notice, true
}
