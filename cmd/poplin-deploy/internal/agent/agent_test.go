package agent

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// host has one project, whose steps take ten seconds each. The name of its file says how they end.
type host struct {
	*Agent
	t     *testing.T
	dir   string
	stop  func()
	looks atomic.Int64 // calls of Watch

	mu      sync.Mutex
	feed    deploy.Feed
	blocked bool // by another host
	outcome state.Outcome
	steps   []string
	first   *deploy.Report
	openErr error
	request state.Request // of the last preparation
	found   deploy.Search // the daemon's answer to each search
}

var shop = schema.Name{Namespace: "default", Name: "shop"}

func simulate(t *testing.T, test func(*testing.T, *host)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{t: t, dir: t.TempDir()}
		h.feed = deploy.Feed{Documents: "accepted", Projects: []deploy.Project{{Name: shop, ComposeName: "shop", Path: "shop"}}}
		h.commit("v1")
		h.start()
		defer func() { h.stop() }()

		h.want(time.Minute, deploy.OK, "prepare v1", "deploy v1")
		test(t, h)
	})
}

func (h *host) start() {
	h.first = nil
	h.Agent = New(Options{
		Log: slog.New(slog.DiscardHandler), Commit: (&files.Source{Dir: h.dir}).Commit, Exchange: h.answer, Saved: []string{"shop"},
		HasData: func(string) bool { return true }, Holds: hold.In(h.dir), GiveBack: h.giveBack,
		Open: func(string, project.Balancer) (_ Project, err error) {
			h.locked(func() { err = h.openErr })
			return h, err
		},
	})

	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(h.t.Context())
	running.Go(func() { h.Run(ctx) })
	h.stop = func() {
		cancel()
		running.Wait()
	}
}

func (h *host) locked(do func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do()
}

func (h *host) commit(version string, changes ...func(*deploy.Manifest)) {
	m := deploy.Manifest{
		Version: deploy.ManifestVersion, Commit: strings.Repeat("a", 40), Signed: true, Documents: "accepted",
		Files: map[string]deploy.File{"shop/" + version: {ID: strings.Repeat("b", 40), Mode: 0o644}},
	}
	for _, change := range changes {
		change(&m)
	}

	content, _ := json.Marshal(m)
	if err := durable.Replace(filepath.Join(h.dir, deploy.ManifestFile), content); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) answer(_ context.Context, r deploy.Report) (*deploy.Feed, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.first == nil { // tests read it without the lock
		h.first = &r
	}

	feed := h.feed
	feed.Searches = map[schema.Name]deploy.Search{}
	for _, s := range r.Projects {
		if s.Search != "" {
			found := h.found
			found.ID = s.Search
			feed.Searches[s.Name] = found
		}
		if s.Phase == deploy.Waiting && !h.blocked {
			feed.Turns = map[schema.Name]string{s.Name: s.Digest}
		}
	}
	return &feed, nil
}

// want lets time pass, and checks the phase and the steps since the last call.
func (h *host) want(after time.Duration, phase deploy.Phase, steps ...string) (status deploy.Status) {
	h.t.Helper()
	synctest.Sleep(after)
	if all := h.Report().Projects; len(all) > 0 {
		status = all[0]
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if status.Phase != phase || !slices.Equal(h.steps, steps) {
		h.t.Errorf("got %+v after %q, want %s after %q", status, h.steps, phase, steps)
	}
	h.steps = nil
	return status
}

func (h *host) step(ctx context.Context, name string, t *state.Target) (version string) {
	version = slices.Sorted(maps.Keys(t.Files))[0]
	h.locked(func() { h.steps = append(h.steps, name+" "+version) })
	wake.Wait(ctx, time.After(10*time.Second))
	return version
}

func (h *host) Outcome() state.Outcome { return h.outcome }

func (h *host) Watch(context.Context) project.Condition {
	h.looks.Add(1)
	return project.Condition{}
}

func (h *host) Prepare(ctx context.Context, t *state.Target, r state.Request, _ func(string) error) (*state.Plan, error) {
	h.locked(func() { h.request = r })
	if h.step(ctx, "prepare", t) == "typo" || len(t.Secrets.HostFiles) > 0 {
		return nil, errors.New("no image")
	}
	return &state.Plan{Target: t, HasEmptyMount: t.Files["full"].ID == ""}, ctx.Err()
}

func (h *host) Begin(_ context.Context, plan *state.Plan) error {
	h.outcome.Plan = plan
	h.outcome.Unfinished = true
	h.outcome.Stopped = false
	return nil
}

func (h *host) Deploy(ctx context.Context) {
	plan := h.outcome.Plan
	switch version := h.step(ctx, "deploy", plan.Target); {
	case ctx.Err() != nil:
	case version == "crash" || version == "full":
		h.outcome = state.Outcome{Plan: plan, Broken: plan.Target.Digest(), Error: deploy.Error{What: version}}
		if version == "crash" {
			h.outcome.Culprit = "web"
		}
	default:
		h.outcome = state.Outcome{Plan: plan}
	}
}

func (h *host) Remove(ctx context.Context) error {
	if h.outcome.Plan != nil {
		h.step(ctx, "remove", h.outcome.Plan.Target)
	}
	h.outcome = state.Outcome{}
	return nil
}

func (h *host) Stop(ctx context.Context) error {
	if h.outcome.Plan != nil && !h.outcome.Stopped {
		h.step(ctx, "stop", h.outcome.Plan.Target)
		h.outcome = state.Outcome{Plan: h.outcome.Plan, Stopped: true}
	}
	return nil
}

func (h *host) Measure(context.Context) {}

func (h *host) Copy() deploy.Copy { return deploy.Copy{} }

func (h *host) CheckRename(context.Context, *state.Target, []project.Former, func(string) error) error {
	return nil
}

func TestOnlySignedAndAcceptedCommitsAreTaken(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.commit("v2", func(m *deploy.Manifest) { m.Signed = false })
		h.want(time.Minute, deploy.OK)
		if h.Report().Error.What == "" {
			t.Error("the report has no error")
		}

		h.commit("v2", func(m *deploy.Manifest) { m.Documents = "held back" })
		h.want(time.Minute, deploy.OK)

		h.locked(func() { h.feed.Documents = "held back" })
		h.want(time.Minute, deploy.OK, "prepare v2", "deploy v2")

		h.locked(func() { h.feed = deploy.Feed{} })
		h.want(time.Minute, deploy.OK)

		h.locked(func() { h.feed.Documents = "held back" })
		h.want(time.Minute, "", "remove v2")
	})
}

func TestUnrelatedCommitAndRestartDoNothing(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.commit("v1", func(m *deploy.Manifest) { m.Files["README"] = m.Files["shop/v1"] })
		h.want(time.Minute, deploy.OK)

		h.stop()
		h.start()
		h.want(time.Minute, deploy.OK)
	})
}

func TestNewerCommitEndsAWaitButNoTurn(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.locked(func() { h.blocked = true })
		h.commit("v2")
		h.want(time.Minute, deploy.Waiting, "prepare v2")
		h.commit("v3")
		h.want(time.Minute, deploy.Waiting, "prepare v3")

		h.locked(func() { h.blocked = false })
		h.want(3*time.Second, deploy.Deploying, "deploy v3")
		h.commit("v4")
		h.want(3*time.Second, deploy.Deploying)

		h.workers["shop"].WaitFor("a job")
		if got := h.want(0, deploy.Deploying).WaitsFor; got != "the turn of an earlier commit, and that for a job" {
			t.Errorf("waits for %q", got)
		}

		h.stop()
		h.start()
		h.want(time.Minute, deploy.OK, "deploy v3", "prepare v4", "deploy v4")
		if got := h.first.Projects[0].Phase; got != deploy.Deploying {
			t.Errorf("the first report after the restart says %s", got)
		}
	})
}

func TestObstacleDelaysCommitsAndRemovals(t *testing.T) {
	simulate(t, func(_ *testing.T, h *host) {
		h.locked(func() { h.feed.Obstacle = "Docker" })
		h.commit("v2")
		h.want(time.Hour, deploy.Preparing)

		h.locked(func() { h.feed.Obstacle = "" })
		h.want(time.Minute, deploy.OK, "prepare v2", "deploy v2")

		h.locked(func() { h.feed = deploy.Feed{Documents: "accepted", Obstacle: "Docker"} })
		h.want(time.Hour, deploy.Removing)

		h.locked(func() { h.feed.Obstacle = "" })
		h.want(time.Minute, "", "remove v2")
	})
}

func TestRefusalIsRetriedAndReverted(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.commit("typo")
		h.want(40*time.Second, deploy.Refused, "prepare typo", "prepare typo")

		h.commit("v1")
		if status := h.want(2*time.Second, deploy.OK); status.Error.What != "" {
			t.Errorf("got %+v", status)
		}
	})
}

func TestFailureStaysUntilItIsRepaired(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.commit("crash")
		failed := h.want(10*time.Minute, deploy.Failed, "prepare crash", "deploy crash")

		h.stop()
		h.start()
		h.want(time.Minute, deploy.Failed)
		if got := h.first.Projects[0]; got.Broken != failed.Digest {
			t.Errorf("the first report after the restart has %+v", got)
		}

		if err := h.Apply(shop, state.Request{}); err != nil {
			t.Fatal(err)
		}
		h.want(time.Minute, deploy.Failed, "prepare crash", "deploy crash")

		h.commit("full")
		h.want(time.Minute, deploy.Failed, "prepare full", "deploy full", "prepare full", "deploy full")

		h.commit("v1")
		during := h.want(15*time.Second, deploy.Deploying, "prepare v1", "deploy v1")
		if after := h.want(time.Minute, deploy.OK); during.Broken == "" || after.Broken != "" {
			t.Errorf("during the repair: %+v; after it: %+v", during, after)
		}
	})
}

func TestRestoredStateIsNotRemovedWithoutACommit(t *testing.T) {
	simulate(t, func(_ *testing.T, h *host) {
		h.stop()
		h.commit("v1", func(m *deploy.Manifest) { m.Documents = "held back" })
		h.openErr = errors.New("damaged")
		h.start()
		h.want(time.Minute, "")

		h.locked(func() { h.openErr = nil })
		h.want(10*time.Minute, "")

		h.commit("v1")
		h.want(time.Minute, deploy.OK)
	})
}

func TestRequestOutlivesACommitUnlessItWasRefused(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		apply := func() {
			if err := h.Apply(shop, state.Request{Pull: true, Adopt: true, Keep: true}); err != nil {
				t.Fatal(err)
			}
		}
		wantRequest := func(want state.Request) {
			h.locked(func() {
				if h.request != want {
					t.Errorf("got %+v, want %+v", h.request, want)
				}
			})
		}

		h.locked(func() { h.blocked = true })
		apply()
		h.want(time.Minute, deploy.Waiting, "prepare v1")
		h.commit("v2")
		h.want(time.Minute, deploy.Waiting, "prepare v2")
		h.commit("v1")
		h.want(time.Minute, deploy.Waiting, "prepare v1")

		h.locked(func() { h.blocked = false })
		h.want(time.Minute, deploy.OK, "deploy v1")
		wantRequest(state.Request{Pull: true})

		h.commit("typo")
		h.want(15*time.Second, deploy.Refused, "prepare typo")
		apply()
		h.want(15*time.Second, deploy.Refused, "prepare typo")
		h.commit("v3")
		h.want(time.Minute, deploy.OK, "prepare v3", "deploy v3")
		wantRequest(state.Request{})
	})
}
