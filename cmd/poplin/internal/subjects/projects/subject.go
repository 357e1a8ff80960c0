package projects

import (
	"context"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/record"
)

// Subject is the entry of Projects in the daemon's list.
var Subject = contract.Subject{Layer: contract.Workloads, Open: open, Cleanup: cleanUp}

func open(p contract.Process) contract.Part {
	return contract.Part{Connect: func(n contract.Node) contract.Connected { return connect(p, n) }}
}

func connect(process contract.Process, n contract.Node) contract.Connected {
	p := New(Options{
		Node: process.Node, RunDir: process.RunDir, StateDir: process.StateDir, IsFounder: process.IsFounder, Log: process.Log,
		Confirmed: func() *revision.Revision { return process.Documents.Progress().Confirmed },
		Kick:      n.Kick, Members: n.Members, Ask: n.Ask, Announce: n.AnnounceDeployer, ProxyView: n.ServedView,
		Containers: n.Containers.Last, Enter: n.Containers.Enter, Probed: n.Containers.Probed, Obstacle: n.Containers.Obstacle,
	})

	return contract.Connected{
		Components:     p.Components(),
		AddInputs:      func(in *round.Inputs) { in.Draining = append(in.Draining, p.Draining()...) },
		Restore:        func(published record.Info) { p.Restore(published.Deployer) },
		ReviseProblems: p.Excuse,
	}
}

// Components returns the parts that work beside the rounds.
func (p *Projects) Components() []contract.Component {
	list := func(ctx context.Context, _ round.Snapshot) any { return p.List(ctx) }

	return []contract.Component{{
		Run: p.Run, Prepare: p.Prepare, Finish: p.Finish, Problems: p.Problems, Describe: p.Describe,
		Answer: p.Answer, Reports: map[string]contract.Report{"projects": list},
	}}
}

// cleanUp removes the socket that a daemon has left behind.
func cleanUp(_ context.Context, runDir string) error { return companion.Remove(runDir, deploy.Program) }
