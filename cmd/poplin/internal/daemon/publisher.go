package daemon

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/lan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/scraping"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// publisher is the component that tells the other nodes about this one.
type publisher struct {
	o        Options
	gossip   *gossipAgent
	backend  *overlayBackend
	subjects connectedParts
	mesh     *mesh.Mesh

	applied   func() (_ *revision.Revision, unapplied string)
	documents func() revision.State
	verdict   func() record.Verdict
	members   func() string

	forwards record.ForwardSet // of the last revision that was applied completely
	// freshPods is as in membership.Announcement. The first round sets it.
	freshPods *bool
}

// Problems implements contract.Component.Problems.
func (p *publisher) Problems(snap round.Snapshot) []record.Problem {
	return encryptionProblems(p.o, snap.Inputs.Revision.Config.Cluster)
}

// Prepare implements contract.Component.Prepare. Peers learn of a pod's end before it loses its network.
func (p *publisher) Prepare(in round.Inputs, result round.Result) { p.publish(in, result) }

// Finish implements contract.Component.Finish. Peers learn of a revision, a backend and a key after they are applied.
func (p *publisher) Finish(snap round.Snapshot) { p.publish(snap.Inputs, snap.Result) }

func (p *publisher) publish(in round.Inputs, result round.Result) {
	tried, unapplied := p.applied()
	if tried == nil || unapplied == "" { // at a start, the kernel still has them
		p.forwards = services.PublishedForwards(cmp.Or(tried, in.Revision).Config)
	}

	if tried == nil {
		tried, unapplied = in.Revision, "its daemon is starting"
	}

	c := in.Revision.Config
	backend := p.backend.announced(c.Cluster)
	a := membership.Announcement{
		Info: record.Info{
			Underlay: round.PublishedAddresses(c, in.Node, in.Underlay.Addresses),
			Backend:  backend, PublicKey: p.backend.publicKey, MTU: result.MTU, Broken: record.ListBroken(in.Broken, len(result.View.Peers)),
			Revision: tried.ID, Digest: tried.Digest, Unapplied: unapplied, HasHostPods: true,
			Pools: result.View.Self.Pools, Unserved: result.View.Self.Unserved, Leaving: in.Leaving,
			Rollout: p.verdict(), Delivery: syncstate.Delivery(delivery.Status(p.o.ConfigDir), time.Now()), Release: p.o.Version,
		},
		NeedsDaemon: round.NeedsDaemon(backend, result.Host),
		Pods:        round.PublishedPods(in, result.View.Self.Pods),
	}

	if p.freshPods == nil {
		isUp := func(pod *schema.Pod) bool { return pod.Engine == "" && result.PodsUp[round.NetnsName(pod)] }
		p.freshPods = new(!slices.ContainsFunc(c.PodsOn(in.Node), isUp))
	}

	a.FreshPods = *p.freshPods
	a.DaemonAddresses = lan.Addresses(in)
	a.NextKey = in.NextKey
	a.Fault = in.Fault
	a.Forwards = p.forwards
	a.Members = p.members()
	a.Routers = in.Routers
	a.PoolAddresses = mesh.PoolAddresses(in)
	a.Seen = p.mesh.Seen()
	a.MetricsPort = scraping.Published(p.o.MetricsAddress, a.Underlay)
	p.subjects.publish(&a, in)

	docs := p.documents()
	if offered := docs.Source.Tree.Label(); offered != tried.ID {
		a.Delivery.Offered = offered
	}
	if docs.Held != nil && docs.Held.Revision == docs.Source.Tree.Label() {
		a.Delivery.Held = docs.Held.Reason
	}
	if rejected := docs.Rejected; rejected != nil {
		a.Rejected = &record.Rejection{Revision: rejected.Revision, Error: rejected.Diagnostics.FirstError()}
	}
	p.gossip.announce(a)
}
