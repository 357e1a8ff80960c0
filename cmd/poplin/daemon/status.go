package daemon

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/report"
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
func (d *Daemon) Status() api.Status {
	tried, unapplied := d.status.appliedRevision()
	docs, snap := d.documents.State(), d.status.snapshot()

	var components []component
	if n := d.node.Load(); n != nil && snap.Inputs.Revision != nil {
		components = n.components
		n.live.refresh(&snap)
	}

	s := report.Status(d.o.Node, docs, snap)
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

	for _, c := range components {
		s.Problems = append(s.Problems, c.Problems(snap)...)
	}
	for _, c := range implementing[describer](components) {
		c.Describe(&s, snap)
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
