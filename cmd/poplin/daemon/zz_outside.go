package daemon

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/view"
)

// Run implements component.
func (e *externalAccess) Run(ctx context.Context) error {
	return runAll(ctx, e.announcer.Run, e.listeners.Run)
}

// Problems implements component.
func (e *externalAccess) Problems(report.Snapshot) []view.Problem {
	return closedSocketProblems(e.listeners.Problems())
}

// Finish implements finisher.
func (e *externalAccess) Finish(snap report.Snapshot) {
	e.apply(snap.LastRound, snap.Inputs, snap.Result)
}
