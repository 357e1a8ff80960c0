package contract

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/record"
)

// Component is a part of a node that works beside the rounds. Each of its functions may be nil.
type Component struct {
	// Run works until the context ends or nothing is left to do. An error stops the daemon.
	Run func(context.Context) error
	// Prepare gets the desired state of each round before it is applied, and Finish its outcome.
	Prepare func(round.Inputs, round.Result)
	Finish  func(round.Snapshot)

	// Problems and Costly are those of a problems.Source.
	Problems func(round.Snapshot) []record.Problem
	Costly   bool
	// Describe adds to the status. It is called like Problems, and must not wait for a round.
	Describe func(*api.Status, round.Snapshot)

	// Answer answers the questions of other nodes.
	Answer questions.Handler
	// Reports are what the socket has for the views of `poplin status`, by name.
	Reports map[string]Report
	// Actions are what commands can ask the component to do, by their names in package api.
	Actions map[string]Action
}

// Action does something for a command, and says what is still missing. It must not wait for a round.
type Action func(ctx context.Context, argument string) (api.Progress, error)

// Report returns a value that is encoded as JSON. It must not wait for a round.
type Report func(context.Context, round.Snapshot) any
