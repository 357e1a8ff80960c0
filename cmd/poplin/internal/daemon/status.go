package daemon

import (
	"errors"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/report"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/nodekeys"
	"github.com/poplin-net/poplin/overlay/record"
)

// costlyInterval is how often costly components are asked for problems, unless somebody reads the full status.
const costlyInterval = 10 * time.Second

// Status implements api.Backend.
func (d *Daemon) Status() api.Status { return summedUp(d.readStatus(statusFull)) }

// BriefStatus implements api.Backend.
func (d *Daemon) BriefStatus() api.Status { return summedUp(d.readStatus(statusBrief)) }

func summedUp(s api.Status) api.Status {
	s.Problems = problems.SumUp(s.Problems)
	return s
}

// pollProblems implements monitor.Health.Status.
func (d *Daemon) pollProblems() (_ api.Status, known bool) {
	n, err := d.configured()
	if err != nil {
		return api.Status{}, false
	}

	n.problems.Read(d.status.snapshot(), costlyInterval)
	return d.readStatus(statusProblems), true
}

// statusDepth says how much work goes into a status.
type statusDepth int

const (
	statusFull     statusDepth = iota // asks each component for its problems
	statusBrief                       // has no ServiceList, and the problems that the components last reported
	statusProblems                    // is like statusBrief, but valid only in Problems and in the names of Peers
)

// readStatus returns a status with the whole list of problems.
func (d *Daemon) readStatus(depth statusDepth) api.Status {
	tried, unapplied := d.status.appliedRevision()
	docs, snap := d.documents.State(), d.status.snapshot()
	summary := d.summarize(snap)

	n := d.node.Load()
	isConfigured := n != nil && snap.Inputs.Revision != nil
	if isConfigured {
		snap.Updating = snap.Updating || depth == statusProblems // saves comparing all peers
		n.live.refresh(&snap)
	}

	if errors.Is(snap.LastRound.Err, nodekeys.ErrKeyDiffers) {
		snap.LastRound.Err = nil // it has a problem of its own, and trying again does not help
	}

	s := summary.Status(d.o.Node, docs, snap)
	s.Version = d.o.Version
	s.Started = d.started
	s.InsecureFlags = d.o.insecureFlags()
	if s.Source.Path = d.o.ConfigDir; s.Source.Target == s.Source.Path {
		s.Source.Target = ""
	}

	if tried != nil && tried.Digest == s.Digest {
		if s.Unapplied = unapplied; unapplied == "" {
			s.AppliedDigest = s.Digest
		}
	} else if err := snap.LastRound.Err; err != nil && !snap.LastRound.Verified { // rounds end before they use the revision
		s.Unapplied = round.FirstLines(err)
	}

	s.PublicKey, s.NextKey = d.saved.keys.Public(), d.saved.keys.Next()
	if docs.Current != nil {
		s.Problems = append(s.Problems, d.nodeKey.Problems(docs.Current.Config)...)
	}

	if n != nil {
		n.revocations.Describe(&s)
	}
	if isConfigured {
		n.addComponents(&s, snap, depth)
		n.subjects.reviseProblems(s.Problems, snap)
	} else if docs.Current != nil && depth == statusFull { // the host may be why no round gets that far
		s.Problems = append(s.Problems, d.host.check(docs.Current.Config)...)
	}
	if depth == statusFull {
		s.ServiceList = round.ServiceList(snap.Result.Services, snap.Result.Outside.LoadBalancerAddresses)
	}

	report.AddSync(&s, delivery.Status(d.o.ConfigDir), time.Now())
	if r := d.rollouts.Describe(); r != nil {
		report.AddRollout(&s, r)
	}

	s.Problems = problems.Rank(s.Problems)
	d.nameOldKernel(s.Problems)
	s.Healthy = s.InSync && record.HealthOf(s.Problems).Critical == 0
	return s
}

// nameOldKernel adds an unsupported kernel to the remedy of the problems that it can cause.
func (d *Daemon) nameOldKernel(list []record.Problem) {
	advice := d.release.Advice()
	if advice == "" {
		return
	}

	for i, p := range list {
		if slices.Contains([]record.ProblemCode{"apply-failed", "update-failed", "kernel-module-missing"}, p.Code) {
			list[i].Remedy += "; " + advice
		}
	}
}

// addComponents adds the problems and descriptions of the components.
func (n *node) addComponents(s *api.Status, snap round.Snapshot, depth statusDepth) {
	if depth == statusFull {
		s.Problems = append(s.Problems, n.problems.Read(snap, 0)...)
	} else {
		last, isKnown := n.problems.Last()
		s.Problems = append(s.Problems, last...)
		s.InSync = s.InSync && isKnown // a firewall may drop all packets of pods
	}

	for _, c := range n.components {
		if c.Describe != nil && depth != statusProblems {
			c.Describe(s, snap)
		}
	}
}

// hasHostFault implements contract.Node.HasHostFault.
func (n *node) hasHostFault(name string) bool {
	isFault := func(p record.Problem) bool { return p.Explains("overlay-silent") }
	if peer := n.gossip.snapshot().Peer(name); peer != nil {
		return isFault(peer.Health.Worst)
	}

	own, _ := n.problems.Last()
	return slices.ContainsFunc(own, isFault)
}

// roundSummary is the summary of the snapshot of one half of a round.
type roundSummary struct {
	report.Summary
	rounds   int
	revision *revision.Revision
	updating bool
}

// summarize reuses the summary until the next round. It takes 2 ms with 10,000 services, and would be
// computed every second; see BenchmarkPage in package listing.
func (d *Daemon) summarize(snap round.Snapshot) report.Summary {
	last := d.summary.Load()
	if last == nil || last.rounds != snap.Rounds || last.revision != snap.Inputs.Revision || last.updating || snap.Updating {
		last = &roundSummary{report.Summarize(snap), snap.Rounds, snap.Inputs.Revision, snap.Updating}
		d.summary.Store(last)
	}
	return last.Summary
}
