package alerts

import (
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
)

// maxFeed limits the alerts in a feed, so that a sender can publish all that it has told.
const maxFeed = record.MaxSenderAlerts / 2

// feed returns the input of this node's notifier.
func (c cluster) feed() notify.Feed {
	f := notify.Feed{Cluster: c.status.Cluster, Node: c.status.Node, Senders: c.senders(nil)}

	kept, omitted := limit(c.alerts(), maxFeed, func(a notify.Alert) bool { return c.told[a.ID] })
	if f.Alerts = kept; omitted > 0 {
		what := fmt.Sprintf("there are too many alerts to list: %d more", omitted)
		f.Alerts = append(f.Alerts, notify.NewAlert("more", "", notify.Remark("cluster", what, "poplin status alerts")))
	}
	if notice, isDeployed := c.deployed(); isDeployed {
		f.Alerts = append(f.Alerts, notice)
	}

	for _, peer := range c.status.Peers {
		if !isHeard(peer) {
			f.Unheard = append(f.Unheard, peer.Name)
		}
	}
	return f
}

// senders returns those of the peers and the given ones of this node, by node.
func (c cluster) senders(own []record.Sender) map[string][]record.Sender {
	all := map[string][]record.Sender{}
	if len(own) > 0 {
		all[c.status.Node] = own
	}

	members := c.membersByName()
	for _, peer := range c.status.Peers {
		if a := members[peer.Name].Health.Alerting; a != nil {
			for _, s := range a.Senders {
				s.Down = s.Down || !isHeard(peer)
				all[peer.Name] = append(all[peer.Name], s)
			}
		}
	}
	return all
}

// limit returns the first n items, and the number of the others. Those that are told come first: an alert that gave way
// to another one would seem to have ended.
func limit[T notify.Alert | record.Problem](items []T, n int, isTold func(T) bool) (kept []T, omitted int) {
	if len(items) <= n {
		return items, 0
	}

	var rest []T
	for _, item := range items {
		if isTold(item) {
			kept = append(kept, item)
		} else {
			rest = append(rest, item)
		}
	}
	return append(kept, rest...)[:n], len(items) - n
}

// deployed returns the notice that all nodes run the newest revision.
func (c cluster) deployed() (_ notify.Alert, isDeployed bool) {
	s := c.status
	nodes := slices.DeleteFunc(slices.Clone(s.Peers), func(p api.Peer) bool { return p.External })
	nodes = append(nodes, progress.Self(s, time.Now()))

	lags := func(p api.Peer) bool {
		return !isHeard(p) || p.Revision != s.Revision || p.Digest != s.Digest || progress.Of(p)[0].State != progress.Running
	}
	if s.Digest == "" || s.AppliedDigest != s.Digest || slices.ContainsFunc(nodes, lags) {
		return notify.Alert{}, false
	}

	what := fmt.Sprintf("revision %s runs on all nodes%s", s.Revision, c.commitNote(s.Revision))
	notice := notify.NewAlert("deployed", s.Revision+" "+s.Digest, notify.Remark("revision "+s.Revision, what, ""))
	notice.Notice = true
	return notice, true
}
