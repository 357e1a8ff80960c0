// Package probes is the daemon's part of the probes of EndpointSlices. reconciler/health runs them, and reconciler/services
// avoids the endpoints that fail. Each node judges for itself, and tells its peers no results.
package probes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/health"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
	"github.com/poplin-net/poplin/schema/wake"
)

// Subject is the entry of these probes in the daemon's list.
var Subject = contract.Subject{
	Layer: contract.Rules, Open: open,
	Cleanup: func(_ context.Context, runDir string) error { return durable.Remove(resultsFile(runDir)) },
}

// resultsFile returns the file that keeps the results for the next daemon. A reboot deletes it, because they are outdated then.
func resultsFile(runDir string) string { return filepath.Join(runDir, "probes.json") }

func open(p contract.Process) contract.Part {
	file := resultsFile(p.RunDir)

	return contract.Part{
		AddSavedInputs: func(in *round.Inputs) { in.FailedEndpoints = failedOf(load(file, p.Log)) },
		Connect: func(n contract.Node) contract.Connected {
			restored := load(file, p.Log)
			s := &subject{prober: health.NewEndpoints(restored, p.Log), file: file, saved: restored, kick: n.Kick, log: p.Log}

			return contract.Connected{
				Components: []contract.Component{{Run: s.run, Prepare: s.prepare, Problems: problems}},
				AddInputs:  func(in *round.Inputs) { in.FailedEndpoints = failedOf(s.prober.States()) },
			}
		},
	}
}

// subject connects the prober to the rounds.
type subject struct {
	prober *health.Endpoints
	file   string
	kick   func()
	log    *slog.Logger

	saved  []health.EndpointState // belongs to run
	config *schema.Config         // belongs to prepare
}

// prepare probes the slices of a round from now on.
func (s *subject) prepare(in round.Inputs, _ round.Result) {
	c := in.Revision.Config
	if s.config == nil || !lists.Same(c.Slices, s.config.Slices) || !lists.Same(c.Services, s.config.Services) {
		s.prober.Configure(lists.Filter(c.Slices, func(slice *schema.EndpointSlice) bool { return probedService(c, slice) != nil }))
	}
	s.config = c
}

// probedService returns the Service that uses a slice with a probe, or nil.
func probedService(c *schema.Config, slice *schema.EndpointSlice) *schema.Service {
	if slice == nil || slice.Probe == nil {
		return nil
	}

	s := lists.Search(c.Services, schema.Name{Namespace: slice.Namespace, Name: slice.Service})
	if s == nil || len(s.Selector) > 0 || s.Type == schema.ExternalName || !slices.Contains(s.Families, slice.Family) {
		return nil
	}
	return s
}

// run probes until ctx ends.
func (s *subject) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.prober.Run(ctx) })

	for wake.Wait(ctx, s.prober.Changes()) {
		states := s.prober.States()
		if slices.Equal(states, s.saved) {
			continue
		}

		if err := save(s.file, states); err != nil {
			s.log.Warn("the results of the probes of endpoints are not kept for the next start", "error", err)
		}
		if !slices.Equal(failedOf(states), failedOf(s.saved)) {
			s.kick()
		}
		s.saved = states
	}
	return group.Wait()
}

func failedOf(states []health.EndpointState) (out []view.FailedEndpoint) {
	for _, state := range states {
		if state.Reason != "" {
			out = append(out, state.FailedEndpoint)
		}
	}
	return out
}

func save(file string, states []health.EndpointState) error {
	if len(states) == 0 {
		return durable.Remove(file)
	}

	content, err := json.Marshal(states)
	if err != nil {
		return err
	}
	return durable.WriteFile(file, content, 0o600)
}

// load returns the saved results. Without them, all endpoints are ready until they fail.
func load(file string, log *slog.Logger) (states []health.EndpointState) {
	content, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(content, &states)
	}

	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("cannot read the last results of the probes of endpoints", "error", err)
		}
		return nil
	}
	return states
}

// problems reports each endpoint that has failed.
func problems(snap round.Snapshot) (out []record.Problem) {
	for _, e := range snap.Inputs.FailedEndpoints {
		c := snap.Inputs.Revision.Config
		slice := lists.Search(c.Slices, e.Slice)
		service := probedService(c, slice)
		if service == nil || !slices.ContainsFunc(slice.Endpoints, func(o schema.SliceEndpoint) bool { return o.Address == e.Address }) {
			continue // the revision has just removed it
		}

		name := service.Meta.Name.String()
		out = append(out, record.Problem{
			Code: "endpoint-failed", Subject: fmt.Sprintf("endpoint %s/%s", e.Slice, e.Address),
			What: fmt.Sprintf("endpoint %s of service %s is not ready: %s", e.Address, name, e.Reason),
			Remedy: fmt.Sprintf("start or repair that server, or correct the readinessProbe of the EndpointSlice at %s; see `%s`",
				slice.Place, text.Command("poplin explain service -- %s", name)),
		})
	}
	return out
}
