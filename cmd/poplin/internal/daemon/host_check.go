package daemon

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// hostCheck is the component that compares the documents with the host.
type hostCheck struct {
	o        Options
	reader   hostfacts.Reader
	restarts hostfacts.Restarts
	underlay atomic.Pointer[[]netip.Addr] // of the last round
}

// Prepare implements contract.Component.Prepare.
func (h *hostCheck) Prepare(in round.Inputs, _ round.Result) {
	addresses := in.Underlay.Addresses
	h.underlay.Store(&addresses)
}

// read returns the facts of the host, with the daemon's choice of the underlay.
func (h *hostCheck) read() (hostfit.Facts, error) {
	facts, err := h.reader.Read()

	facts.UnderlayFromNode = h.o.Underlay == ""
	if addresses := h.underlay.Load(); addresses != nil {
		facts.Underlay = *addresses
	}
	return facts, err
}

// facts returns as many facts as can be read.
func (h *hostCheck) facts() hostfit.Facts {
	facts, err := h.read()
	if err != nil {
		h.o.Log.Warn("the check of this host is incomplete", "error", err)
	}
	return facts
}

// Problems implements contract.Component.Problems.
func (h *hostCheck) Problems(snap round.Snapshot) []record.Problem {
	return h.check(snap.Inputs.Revision.Config)
}

func (h *hostCheck) check(c *schema.Config) []record.Problem {
	facts, err := h.read()
	out := hostfit.Problems(hostfit.Check(c, h.o.Node, facts))
	if err != nil {
		out = append(out, record.Problem{
			Code: "host-unreadable", Subject: "host",
			What:   "the check of this host is incomplete: " + round.FirstLines(err),
			Remedy: "let the daemon use netlink sockets of the families route and sock_diag",
		})
	}
	return out
}

// newHostCheck returns the check by which the follower holds back what would harm this host.
// It must be called before the first round.
func (d *Daemon) newHostCheck() *admission.HostCheck {
	if facts, err := hostfacts.Read(); err == nil && !facts.Running {
		d.host.restarts.Boot = d.started
	}

	facts := func(next *schema.Config) *hostfit.Facts { return d.factsFor(next, contract.ForDecision) }
	lookahead := &round.Lookahead{Inputs: d.containersFor}
	return &admission.HostCheck{Node: d.o.Node, Subjects: subjects.Guards, Facts: facts, Containers: lookahead.Containers}
}

// containersFor returns inputs with the containers of all nodes.
func (d *Daemon) containersFor(next *schema.Config) round.Inputs {
	if in := d.status.snapshot().Inputs; in.Revision != nil || len(next.Cluster.RuntimePods) == 0 {
		return in
	}

	// No round has seen the containers yet.
	local, err := readLocalState(context.Background(), d.o, &revision.Revision{Config: next})
	if err != nil { // the revision may be the one that repairs this
		d.o.Log.Warn("the size of the policies is checked without containers", "error", err)
		return round.Inputs{}
	}
	return local.next
}

// factsFor returns the facts of the host, with what its firewall does to the new ports of a revision.
func (d *Daemon) factsFor(next *schema.Config, purpose contract.Purpose) *hostfit.Facts {
	if current := d.documents.Current(); current != nil && monitor.AddsPackets(current.Config, next, d.o.Node) {
		d.awaitFirstRound()
	}

	facts := d.host.facts()
	facts.Protected = d.rollouts.Protected(next)
	d.parts.addFacts(context.Background(), &facts, next, purpose)
	if n, snap := d.node.Load(), d.status.snapshot(); n != nil && snap.Inputs.Revision != nil {
		facts.Blocked = append(n.filters.BlockedPorts(snap, next), facts.TakenClientPort(snap.Inputs.Revision.Config, next, d.o.Node)...)
	}

	var held time.Time
	if log := d.documents.History(); len(log) > 0 && log[0].Outcome == api.OutcomeHeldBack {
		held = log[0].Time
	}
	d.host.restarts.Complete(&facts, held)
	return &facts
}

// firstRoundLimit ends the wait for the first round after a start: the next revision may be the one that lets rounds work.
const firstRoundLimit = 10 * time.Second

// awaitFirstRound waits until the addresses of this node and its peers are known, which the check of the firewall needs.
// Otherwise a restart would let a revision pass that the firewall holds back.
func (d *Daemon) awaitFirstRound() {
	for time.Since(d.started) < firstRoundLimit {
		if snap := d.status.snapshot(); snap.Inputs.Revision != nil || snap.Waiting != "" {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
