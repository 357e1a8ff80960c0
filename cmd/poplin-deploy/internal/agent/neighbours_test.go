package agent

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema"
)

// sharedHost has several projects, and one port.
type sharedHost struct {
	*host
	port atomic.Pointer[neighbour]
}

// neighbour is a project of a sharedHost. Its only profile says how it behaves.
type neighbour struct {
	host     *sharedHost
	balancer project.Balancer
	outcome  state.Outcome
}

func (n *neighbour) Outcome() state.Outcome                  { return n.outcome }
func (n *neighbour) Watch(context.Context) project.Condition { return project.Condition{} }

func (n *neighbour) Prepare(ctx context.Context, t *state.Target, _ state.Request, _ func(string) error) (*state.Plan, error) {
	plan := &state.Plan{Target: t, Services: []state.Service{{Name: "web"}}}

	switch t.Project.Profiles[0] {
	case "endless-build":
		n.balancer.WaitFor("its build")
		<-ctx.Done()
	case "database":
		plan.Services = append(plan.Services, state.Service{Name: "db"})
	case "port":
		if n.host.port.Load() != nil {
			return nil, checks.ErrConflict
		}
	}
	return plan, ctx.Err()
}

func (n *neighbour) Begin(_ context.Context, plan *state.Plan) error {
	n.outcome = state.Outcome{Plan: plan}
	return nil
}

func (n *neighbour) Deploy(context.Context) {
	t := n.outcome.Plan.Target
	if strings.HasSuffix(t.Project.Profiles[0], "port") && !n.host.port.CompareAndSwap(nil, n) {
		n.outcome.Broken = t.Digest()
		n.outcome.Culprit = "web"
	}
}

func (*neighbour) Yield(context.Context) error { return nil }
func (*neighbour) Stop(context.Context) error  { return nil }
func (*neighbour) Measure(context.Context)     {}

func (n *neighbour) Copy() deploy.Copy {
	if n.outcome.Plan == nil {
		return deploy.Copy{}
	}

	spec := n.outcome.Plan.Target.Project
	return deploy.Copy{Name: spec.Name, Path: spec.Path, ComposeName: spec.ComposeName, Use: deploy.InUse, HasData: spec.Profiles[0] == "data"}
}

func (n *neighbour) CheckRename(_ context.Context, t *state.Target, _ []project.Former, _ func(string) error) error {
	if t.Project.Profiles[0] == "empty" {
		return deploy.Error{What: "it would start without its data"}
	}
	return nil
}

func (n *neighbour) Remove(ctx context.Context) error {
	if plan := n.outcome.Plan; plan != nil && plan.Target.Project.Profiles[0] == "endless-stop" {
		<-ctx.Done()
	}

	n.host.port.CompareAndSwap(n, nil)
	n.outcome = state.Outcome{}
	return nil
}

// startSharedHost runs an agent that needs some time to read each commit.
func startSharedHost(t *testing.T, reading time.Duration) *sharedHost {
	h := &sharedHost{host: &host{t: t, dir: t.TempDir()}}
	h.commit("v1")

	source := &files.Source{Dir: h.dir}
	h.Agent = New(Options{
		Log: slog.New(slog.DiscardHandler), Exchange: h.answer,
		Commit: func() (*files.Commit, error) {
			<-time.After(reading)
			return source.Commit()
		},
		Open:    func(_ string, b project.Balancer) (Project, error) { return &neighbour{host: h, balancer: b}, nil },
		HasData: func(string) bool { return false }, Holds: hold.In(h.dir),
	})

	var running sync.WaitGroup
	running.Go(func() { h.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return h
}

// run commits projects, each as NAME=PROFILE or NAME=moving, and lets half a minute pass.
func (h *sharedHost) run(projects string) {
	feed := deploy.Feed{Documents: "accepted", Moving: map[schema.Name]string{}}
	for word := range strings.FieldsSeq(projects) {
		name, profile, _ := strings.Cut(word, "=")
		spec := deploy.Project{Name: schema.Name{Name: name}, ComposeName: name, Path: "shop", Profiles: []string{profile}}

		if profile == "moving" {
			feed.Moving[spec.Name] = "beta"
		} else {
			feed.Projects = append(feed.Projects, spec)
		}
	}

	h.locked(func() { h.feed = feed })
	<-time.After(30 * time.Second)
}

func TestWhatAProjectWaitsFor(t *testing.T) {
	const builds = " b=endless-build c=endless-build d=endless-build e=endless-build"
	longConflict := slices.Concat([]string{"b=port"}, slices.Repeat([]string{"a=port b=port"}, 13))

	for name, test := range map[string]struct {
		commits  []string
		phase    deploy.Phase
		waitsFor string
		blocked  bool
	}{
		"its build":             {[]string{"a=endless-build"}, deploy.Preparing, "its build", false},
		"a reverted build":      {[]string{"a=v1", "a=endless-build", "a=v1"}, deploy.OK, "", false},
		"other builds":          {[]string{"a=v2", "a=v2" + builds, "a=v1" + builds}, deploy.OK, "", false},
		"another removal":       {[]string{"a=v2 b=endless-stop", "a=v1"}, deploy.OK, "", false},
		"a rename":              {[]string{"b=endless-stop", "a=v1"}, deploy.Preparing, "the removal of b", false},
		"a merger":              {[]string{"a=v1 b=endless-stop", "a=database"}, deploy.Preparing, "the removal of b", false},
		"another move":          {[]string{"b=v1", "a=v1 b=moving"}, deploy.OK, "", false},
		"a refused rename":      {[]string{"a=data", "b=empty"}, deploy.Moving, "b, which may be its new name", false},
		"a reverted rename":     {[]string{"a=data", "b=empty", "a=data"}, deploy.OK, "", false},
		"a corrected rename":    {[]string{"b=data", "a=empty", "a=v1"}, deploy.OK, "", false},
		"a rename after a move": {[]string{"a=data", "a=moving", "b=empty"}, deploy.Moving, "b, which may be its new name", false},
		"a kept port":           {[]string{"b=port", "a=port b=moving"}, deploy.Preparing, "b, which may end a conflict", true},
		"a port freed late":     {append(longConflict, "a=port"), deploy.OK, "", false},
		"the host's network":    {[]string{"b=port", "a=unchecked-port b=moving", "a=unchecked-port"}, deploy.OK, "", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := startSharedHost(t, 0)
			for _, commit := range test.commits {
				h.run(commit)
			}

			got := h.Report().Projects[0]
			namesIt := strings.HasPrefix(got.WaitsFor, test.waitsFor) && (got.WaitsFor == "") == (test.waitsFor == "")
			if got.Phase != test.phase || got.Blocked != test.blocked || !namesIt {
				t.Errorf("%s: got %+v", name, got)
			}
		})
	}
}

// The daemon's feed ends the move of a before the agent has read the commit that renames it.
func TestRemovalWaitsForTheCommitOfItsFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startSharedHost(t, time.Second)
		for _, commit := range []string{"a=data", "a=moving", "b=empty"} {
			h.run(commit)
		}

		got := h.Report().Projects
		if len(got) != 2 || got[0].Phase != deploy.Moving || got[1].Phase != deploy.Refused {
			t.Errorf("want a running and b refused, got %+v", got)
		}
	})
}
