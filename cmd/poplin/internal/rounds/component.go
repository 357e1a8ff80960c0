package rounds

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds/questions"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/overlay/record"
)

// Component is a part of a node that works beside the rounds. Each of its functions may be nil.
type Component struct {
	// Run works until the context ends or nothing is left to do. An error stops the daemon.
	Run func(context.Context) error
	// Prepare gets the desired state of each round before it is applied, and Finish its outcome.
	Prepare func(planner.Inputs, planner.Result)
	Finish  func(Snapshot)

	// Problems and Costly are those of a problems.Source.
	Problems func(Snapshot) []record.Problem
	Costly   bool
	// Describe adds to the status. It is called like Problems, and must not wait for a round.
	Describe func(*api.Status, Snapshot)

	// Answer answers the questions of other nodes.
	Answer questions.Handler
	// Reports are what the socket has for the views of `poplin status`, by name.
	Reports map[string]Report
}

// Report returns a value that is encoded as JSON. It must not wait for a round.
type Report func(context.Context, Snapshot) any
