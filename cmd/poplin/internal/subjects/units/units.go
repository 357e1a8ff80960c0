// Package units makes systemd's units follow their pods. Root decides which unit is in which pod; no document does.
//
//	units.go     all that the daemon knows of this package
//	follow.go    stopping the units of a pod that has gone, and starting them when it is back
//	decide.go    the rule for that
//	files.go     keeping what those units need to stop
//	plan.go      which units a change stops or starts
//	problems.go  what people see of it
//	stops.go     draining a pod before one of its units stops
//	serving.go   whether a unit serves again
//	systemd/     the units of the host, and the state that systemd keeps for Poplin
//	dropin/      putting a unit into a pod, and taking it out
//
// No unit depends on a process of Poplin. While the daemon is down, pods neither come nor go, so there is nothing to follow.
package units

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
)

// Subject is the entry of units in the daemon's list.
var Subject = contract.Subject{Layer: contract.Workloads, Open: open}

func open(p contract.Process) contract.Part {
	return contract.Part{Connect: func(n contract.Node) contract.Connected {
		if !systemd.Serves(p.RunDir) {
			return contract.Connected{}
		}

		f := newFollower(p.Log, newHeldFiles(n.Kick))
		s := newStops(p, n)

		actions := map[string]contract.Action{api.DrainUnit: s.drain, api.CheckUnit: s.checkServing, api.FollowUnits: f.followAll}
		return contract.Connected{
			Components: []contract.Component{
				{Run: f.Run, Problems: f.Problems},
				{Run: s.Run, Finish: s.Finish, Answer: s.Answer, Actions: actions},
			},
			PreparePods: f.Prepare,
			AddInputs: func(in *round.Inputs) {
				in.Draining = append(in.Draining, s.draining()...)
				f.files.addInputs(in)
			},
			AddToPlan: func(ctx context.Context, plan *api.Plan, c contract.Change) { addToPlan(ctx, plan, c, p.Node) },
		}
	}}
}
