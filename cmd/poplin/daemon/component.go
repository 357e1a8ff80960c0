package daemon

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/view"
)

// component is a part of a node that runs beside the rounds. It may also be a preparer, a
// finisher or a describer.
type component interface {
	// Run works until ctx ends or nothing is left to do. An error stops the daemon.
	Run(ctx context.Context) error
	// Problems returns the current problems. Any goroutine may call it, once a round has
	// computed a desired state.
	Problems(snap report.Snapshot) []view.Problem
}

// preparer gets the desired state of each round before it is applied.
type preparer interface {
	Prepare(in inputs, result planner.Result)
}

// finisher gets the outcome of each round.
type finisher interface{ Finish(snap report.Snapshot) }

// costly marks a component whose Problems reads the host or all documents. See problemCache.
type costly interface{ costly() }

func (*hostCheck) costly()        {}
func (*connectionTables) costly() {}
func (*dockerNetwork) costly()    {}
func (*pluginContainers) costly() {}
func (*probes) costly()           {}

// describer adds to the status. It is called like Problems, and must not wait for a round.
type describer interface {
	Describe(s *api.Status, snap report.Snapshot)
}

// implementing returns the components that implement an interface, in order.
func implementing[T any](components []component) []T {
	var out []T
	for _, c := range components {
		if t, ok := c.(T); ok {
			out = append(out, t)
		}
	}
	return out
}

// task runs until the context ends.
type task func(context.Context) error

// passive is embedded by components that need no goroutine.
type passive struct{}

func (passive) Run(context.Context) error { return nil }

// runAll runs tasks until ctx ends or one of them fails, and returns the error of that task.
func runAll(ctx context.Context, tasks ...task) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, run := range tasks {
		g.Go(func() error {
			if err := run(ctx); ctx.Err() == nil {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}
