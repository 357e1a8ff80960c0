package daemon

import (
	"context"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/view"
)

// Run implements component.
func (r *resolver) Run(ctx context.Context) error { return r.run(ctx) }

// Prepare implements preparer.
func (r *resolver) Prepare(in inputs, result planner.Result) {
	r.configure(in.Revision.Config.Cluster, result)
}

// Finish implements finisher.
func (r *resolver) Finish(snap report.Snapshot) { r.update(snap.Inputs, snap.Result) }

// Describe implements describer.
func (r *resolver) Describe(s *api.Status, snap report.Snapshot) {
	status, _ := r.status(snap.Inputs.Revision.Config.Cluster)
	s.DNS = &status
}

// Problems implements component.
func (r *resolver) Problems(snap report.Snapshot) []view.Problem {
	status, out := r.status(snap.Inputs.Revision.Config.Cluster)
	for _, a := range status.Ignored {
		out = append(out, view.Problem{
			Code: "dns-client-ignored", Subject: "address " + a.String(),
			What: fmt.Sprintf("DNS queries of %s are ignored for up to %s: they arrived faster than the server could read them",
				describeClient(snap, a), dns.FloodPause),
			Remedy: "poplin run --dns-rate limits the queries of each client",
		})
	}
	return out
}
