package projects

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// maxDrain ends the wait for connections that stay open, such as websockets.
	maxDrain = 30 * time.Second
	// drainTimeout is how long a peer may take to answer. It is then asked again.
	drainTimeout = 2 * time.Second
)

// drain is a container that the deployer wants to stop.
type drain struct {
	began  time.Time
	isDone atomic.Bool
	// wasSkipped says that it is done only because no other endpoint was ready.
	wasSkipped atomic.Bool

	// The fields below belong to advanceDrains.
	avoidedBy map[string]bool // by node, including this one
	wasIdle   bool            // at the previous step
}

// drainAnswer lists the pods of the asking node that a node and its proxies treat as the last choice.
type drainAnswer struct {
	Avoided []schema.Name `json:"avoided,omitempty"`
}

// Draining returns the pods that a round must announce as the last choice.
func (p *Projects) Draining() (pods []schema.Name) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, c := range p.o.Containers() {
		if c.Engine == schema.Docker && p.drains[c.ID] != nil {
			pods = append(pods, c.PodName())
		}
	}
	return pods
}

// setDrains replaces the containers that are drained. The caller holds p.mu.
func (p *Projects) setDrains(ids []string) {
	// A container whose drain ends may be the substitute that the others have lacked, as with start-first. So theirs begin again.
	hasEnded := slices.ContainsFunc(p.applied.containers, func(c round.Container) bool {
		return p.drains[c.ID] != nil && !slices.Contains(ids, c.ID)
	})

	next := map[string]*drain{}
	for _, id := range ids {
		if next[id] = p.drains[id]; next[id] == nil || (hasEnded && next[id].wasSkipped.Load()) {
			next[id] = &drain{began: time.Now(), avoidedBy: map[string]bool{}}
		}
	}

	if !maps.Equal(next, p.drains) {
		p.drains = next
		p.o.Kick()
		wake.Signal(p.drainWork)
	}
}

// advanceDrains finds the containers that may stop now.
func (p *Projects) advanceDrains(ctx context.Context) (pause time.Duration) {
	p.mu.Lock()
	if p.deployer.presence() != running {
		p.setDrains(nil)
	}
	drains := p.drains
	last := p.applied
	p.mu.Unlock()

	if len(drains) == 0 {
		return 0
	}

	isStale := slices.ContainsFunc(last.containers, func(c round.Container) bool {
		return (drains[c.ID] != nil) != slices.Contains(last.Inputs.Draining, c.PodName())
	})

	open := map[*drain]round.Container{}
	var senders []string
	for _, c := range last.containers {
		switch d := drains[c.ID]; {
		case d == nil || d.isDone.Load():
		case time.Since(d.began) >= maxDrain:
			p.o.Log.Info("the drain of a container has timed out", "container", c.ContainerName, "unconfirmed", p.senders(d))
			d.isDone.Store(true)
		case isStale || !last.Inputs.Members.Joined:
		case !last.hasSubstitute(c.PodName()):
			d.wasSkipped.Store(true)
			d.isDone.Store(true)
		default:
			open[d] = c
			senders = append(senders, p.senders(d)...)
		}
	}

	answers := ask[drainAnswer](ctx, p, senders, topicDrains, drainTimeout)
	answers[p.o.Node] = new(p.answerDrains(p.o.Node))
	for d, c := range open {
		for node, a := range answers {
			d.avoidedBy[node] = d.avoidedBy[node] || slices.Contains(a.Avoided, c.PodName())
		}

		// The container must be idle twice, because a last connection may be on its way.
		isIdle := len(p.senders(d)) == 0 && p.isIdle(c)
		d.isDone.Store(isIdle && d.wasIdle)
		d.wasIdle = isIdle
	}
	return busyInterval
}

// senders returns the nodes that may still send new connections to a drained container.
func (p *Projects) senders(d *drain) []string {
	nodes := []string{p.o.Node}
	for _, peer := range p.o.Members().Peers {
		if peer.State == record.Alive && !peer.External {
			nodes = append(nodes, peer.Name)
		}
	}
	return slices.DeleteFunc(nodes, func(node string) bool { return d.avoidedBy[node] })
}

// hasSubstitute reports whether a Service sends the connections of a draining pod to another endpoint.
func (r lastRound) hasSubstitute(name schema.Name) bool {
	pod, _ := findPod(r.Result.View.Self.Pods, name)
	if !pod.Draining {
		return false
	}

	isOwnName := func(e services.HeadlessEndpoint) bool { return slices.Contains(pod.Addresses, e.Address) }
	isOwn := func(e services.Endpoint) bool { return slices.Contains(pod.Addresses, e.Target.Addr()) }
	avoids := func(f services.Frontend) bool {
		return len(f.Endpoints) > 0 && !slices.ContainsFunc(f.Endpoints, isOwn)
	}

	document := schema.Pod{Meta: schema.Meta{Labels: pod.Labels}, NodeName: r.Inputs.Node}
	return slices.ContainsFunc(r.Result.Services, func(s *services.Service) bool {
		if s.Document.Namespace != name.Namespace || len(s.Document.Selector) == 0 || !document.HasLabels(s.Document.Selector) {
			return false
		}
		return slices.ContainsFunc(s.Frontends, avoids) || (len(s.Headless) > 0 && !slices.ContainsFunc(s.Headless, isOwnName))
	})
}

func (p *Projects) answerDrains(from string) (a drainAnswer) {
	inProxies := podsOn(p.o.ProxyView(), from)
	for _, inKernel := range podsOn(p.lastRound().Result.View, from) {
		if !inKernel.Draining {
			continue
		}

		name := schema.Name{Namespace: inKernel.Namespace, Name: inKernel.Name}
		if pod, _ := findPod(inProxies, name); pod.Draining {
			a.Avoided = append(a.Avoided, name)
		}
	}
	return a
}

func podsOn(v view.View, node string) []record.Pod {
	if node == v.Self.Name {
		return v.Self.Pods
	}
	return lists.First(v.Peers, func(p record.Peer) bool { return p.Name == node }).Pods
}

func findPod(pods []record.Pod, name schema.Name) (_ record.Pod, found bool) {
	i := slices.IndexFunc(pods, func(p record.Pod) bool { return p.Name == name.Name && p.Namespace == name.Namespace })
	if i < 0 {
		return record.Pod{}, false
	}
	return pods[i], true
}

// isIdle reports whether a container is known to have no client on Poplin's network. A proxy closes its idle connections
// to an endpoint that it avoids, so its open ones are requests.
func (p *Projects) isIdle(c round.Container) bool {
	table, err := containers.Sockets(c, p.o.Enter)
	return err == nil && !hasClient(table, c.Addresses)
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
