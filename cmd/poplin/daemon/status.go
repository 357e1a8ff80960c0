package daemon

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
)

// The codes of problems that the daemon itself reads.
const (
	codeOverlaySilent record.ProblemCode = "overlay-silent"
	codeFirewallDrops record.ProblemCode = "firewall-drops"
	codeRoutingRule   record.ProblemCode = "routing-rule"
	codeUnderlayDown  record.ProblemCode = "underlay-down"

	codePodSubnetMissing  record.ProblemCode = "pod-subnet-missing"
	codePodAddressOutside record.ProblemCode = "pod-address-outside-subnets"
)

// Status implements api.Backend.
func (d *Daemon) Status() api.Status { return d.readStatus(statusFull) }

// BriefStatus implements api.Observer.
func (d *Daemon) BriefStatus() api.Status { return d.readStatus(statusBrief) }

// statusDepth says how much work goes into a status.
type statusDepth int

const (
	statusFull     statusDepth = iota // asks each component for its problems
	statusBrief                       // has no ServiceList, and the problems that the components last reported
	statusProblems                    // is like statusBrief, but valid only in Problems and in the names of Peers
)

func (d *Daemon) readStatus(depth statusDepth) api.Status {
	tried, unapplied := d.status.appliedRevision()
	docs, snap := d.documents.State(), d.status.snapshot()
	summary := d.summarize(snap)

	n := d.node.Load()
	isConfigured := n != nil && snap.Inputs.Revision != nil
	if isConfigured {
		n.live.refresh(&snap)
	}

	s := report.BriefStatus(d.o.Node, docs, snap, summary)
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
	}

	if isConfigured {
		n.addComponents(&s, snap, depth)
	}
	if depth == statusFull {
		s.ServiceList = report.ServiceList(snap.Result.Services, snap.Result.Outside.LoadBalancerAddresses)
	}

	report.AddSync(&s, d.sync.status(), time.Now())
	if r := d.rollouts.describe(); r != nil {
		r.Protected = d.sync.protected(d.knownConfigs()...).names()
		report.AddRollout(&s, r)
	}

	s.Problems = rankProblems(s.Problems)
	s.Healthy = s.InSync && !slices.ContainsFunc(s.Problems, func(p view.Problem) bool { return p.Critical })
	return s
}

// addComponents adds the problems and descriptions of the components.
func (n *node) addComponents(s *api.Status, snap report.Snapshot, depth statusDepth) {
	if depth == statusFull {
		s.Problems = append(s.Problems, n.problems.read(n.components, snap, 0)...)
	} else {
		problems, isKnown := n.problems.last()
		s.Problems = append(s.Problems, problems...)
		s.InSync = s.InSync && isKnown // a firewall may drop all packets of pods
	}

	if depth != statusProblems {
		for _, c := range implementing[describer](n.components) {
			c.Describe(s, snap)
		}
	}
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
func (d *Daemon) summarize(snap report.Snapshot) report.Summary {
	last := d.summary.Load()
	if last == nil || last.rounds != snap.Rounds || last.revision != snap.Inputs.Revision || last.updating || snap.Updating {
		last = &roundSummary{report.Summarize(snap), snap.Rounds, snap.Inputs.Revision, snap.Updating}
		d.summary.Store(last)
	}
	return last.Summary
}

// rankProblems sorts causes on this host first and warnings last. It omits that the overlay is
// silent if such a cause is known.
func rankProblems(problems []view.Problem) []view.Problem {
	isCause := func(p view.Problem) bool {
		return p.Critical && (p.Code == codeFirewallDrops || p.Code == codeRoutingRule || p.Code == codeUnderlayDown)
	}
	if slices.ContainsFunc(problems, isCause) {
		problems = slices.DeleteFunc(problems, func(p view.Problem) bool { return p.Code == codeOverlaySilent })
	}

	slices.SortStableFunc(problems, func(a, b view.Problem) int {
		return cmp.Or(compile.CompareTrueFirst(a.Critical, b.Critical), compile.CompareTrueFirst(isCause(a), isCause(b)))
	})
	return problems
}
