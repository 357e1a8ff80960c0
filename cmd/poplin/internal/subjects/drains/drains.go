// Package drains decides when the program in a pod may stop without a failed request. Projects ask that for containers,
// and units for systemd.
//
// The caller names the pod in round.Inputs.Draining, which makes it the last choice of its Services. A drain is done when
// all nodes and their proxies have confirmed that, and the pod's clients have left. Each of these steps needs no help from the program.
package drains

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

const (
	// Limit ends the wait for connections that stay open, such as websockets.
	Limit = 30 * time.Second
	// Interval is the time between two calls of Advance.
	Interval = 200 * time.Millisecond
)

// Node is what drains need from the daemon. None of its functions waits for a round.
type Node struct {
	Name    string
	Members func() peerlist.Snapshot
	Ask     questions.Transport
	// ProxyView returns the view by which the proxies of this node send requests, or an empty one while they change it.
	ProxyView func() view.View
	// Enter runs a function in the network namespace of a pod.
	Enter func(netns string, fn func() error) error
	Log   *slog.Logger

	// Applied is the last round that has ended.
	Applied round.Snapshot
}

// Pod is a pod of this node that is drained.
type Pod struct {
	Name      schema.Name
	Labels    map[string]string
	Addresses []netip.Addr
	// Netns is "" for a pod in the host's network. Only its Ports then belong to it.
	Netns string
	Ports []uint16
	// OutlivesProgram says that the network namespace stays. The kernel then still delivers what the program has written and closed.
	OutlivesProgram bool
}

// Drain is the progress of one drain. Any goroutine may call its methods.
type Drain struct {
	began              time.Time
	patience           time.Duration
	isDone, wasSkipped atomic.Bool

	// The fields below belong to Advance.
	avoidedBy map[string]bool // of each node that has answered, including this one
	wasIdle   bool            // at the previous step
}

// Begin returns a drain that begins now. patience is how long it waits for a daemon that does not answer, or whose rounds stall.
func Begin(patience time.Duration) *Drain {
	return &Drain{began: time.Now(), patience: patience, avoidedBy: map[string]bool{}}
}

func (d *Drain) isImpatient() bool { return time.Since(d.began) >= d.patience }

// IsDone reports whether the pod's program may stop.
func (d *Drain) IsDone() bool { return d.isDone.Load() }

// WasSkipped reports whether the drain is done only because no other endpoint was ready.
func (d *Drain) WasSkipped() bool { return d.wasSkipped.Load() }

// Advance takes one step for each drain. isStale says that n.Applied is older than the caller's list of draining pods.
func (n Node) Advance(ctx context.Context, pods map[*Drain]Pod, isStale bool) {
	open := map[*Drain]Pod{}
	var senders []string
	for d, pod := range pods {
		switch {
		case d.IsDone():
		case time.Since(d.began) >= Limit:
			n.Log.Info("the drain of a pod has timed out", "pod", pod.Name.String(), "unconfirmed", n.unconfirmed(d))
			d.isDone.Store(true)
		case isStale || !n.Applied.Inputs.Members.Joined:
			d.isDone.Store(d.isImpatient())
		case !n.hasSubstitute(pod):
			d.wasSkipped.Store(true)
			d.isDone.Store(true)
		default:
			open[d] = pod
			senders = append(senders, n.senders(d)...)
		}
	}

	answers := n.ask(ctx, senders)
	for d, pod := range open {
		for node, a := range answers {
			d.avoidedBy[node] = d.avoidedBy[node] || slices.Contains(a.Avoided, pod.Name)
		}

		// The pod must be idle twice, because a last connection may be on its way.
		isIdle := len(n.senders(d)) == 0 && n.isIdle(pod)
		d.isDone.Store(isIdle && d.wasIdle)
		d.wasIdle = isIdle
	}
}

// senders returns the nodes that may still send new connections to a drained pod.
func (n Node) senders(d *Drain) []string {
	return slices.DeleteFunc(n.liveNodes(), func(node string) bool {
		avoids, hasAnswered := d.avoidedBy[node]
		return avoids || (!hasAnswered && d.isImpatient())
	})
}

func (n Node) unconfirmed(d *Drain) []string {
	return slices.DeleteFunc(n.liveNodes(), func(node string) bool { return d.avoidedBy[node] })
}

func (n Node) liveNodes() []string {
	nodes := []string{n.Name}
	for _, peer := range n.Members().Peers {
		if peer.State == record.Alive && !peer.External {
			nodes = append(nodes, peer.Name)
		}
	}
	return nodes
}

// hasSubstitute reports whether a Service sends the connections of a draining pod to another endpoint.
func (n Node) hasSubstitute(pod Pod) bool {
	if own, _ := FindPod(n.Applied.Result.View.Self.Pods, pod.Name); !own.Draining {
		return false
	}

	isOwnName := func(e services.HeadlessEndpoint) bool { return slices.Contains(pod.Addresses, e.Address) }
	isOwn := func(e services.Endpoint) bool { return slices.Contains(pod.Addresses, e.Target.Addr()) }
	avoids := func(f services.Frontend) bool {
		return len(f.Endpoints) > 0 && !slices.ContainsFunc(f.Endpoints, isOwn)
	}

	document := schema.Pod{Meta: schema.Meta{Labels: pod.Labels}, NodeName: n.Name}
	return slices.ContainsFunc(n.Applied.Result.Services, func(s *services.Service) bool {
		if s.Document.Namespace != pod.Name.Namespace || len(s.Document.Selector) == 0 || !document.HasLabels(s.Document.Selector) {
			return false
		}
		return slices.ContainsFunc(s.Frontends, avoids) || (len(s.Headless) > 0 && !slices.ContainsFunc(s.Headless, isOwnName))
	})
}

// isIdle reports whether a pod is known to have no client on Poplin's network. A proxy closes its idle connections
// to an endpoint that it avoids, so its open ones are requests.
func (n Node) isIdle(pod Pod) bool {
	var table []sockets.Socket
	read := func() (err error) {
		table, err = sockets.Read(schema.TCP)
		return err
	}

	var err error
	if pod.Netns == "" {
		err = read()
	} else {
		err = n.Enter(pod.Netns, read)
	}

	isIrrelevant := func(s sockets.Socket) bool {
		return (pod.Netns == "" && !slices.Contains(pod.Ports, s.Local.Port())) || (pod.OutlivesProgram && s.State == sockets.FinWait1)
	}
	return err == nil && !hasClient(slices.DeleteFunc(table, isIrrelevant), pod.Addresses)
}

// hasClient reports whether another host is connected to a listener at one of some addresses.
func hasClient(table []sockets.Socket, addresses []netip.Addr) bool {
	listens := map[uint16]bool{}
	for _, s := range table {
		if s.State == sockets.Listen {
			listens[s.Local.Port()] = true
		}
	}

	return slices.ContainsFunc(table, func(s sockets.Socket) bool {
		isOpen := s.State == sockets.Established || s.State == sockets.SynReceived || s.State == sockets.FinWait1
		return isOpen && listens[s.Local.Port()] && slices.Contains(addresses, s.Local.Addr()) && s.Remote.Addr() != s.Local.Addr()
	})
}
