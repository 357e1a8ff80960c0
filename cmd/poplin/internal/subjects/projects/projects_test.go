package projects

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/drains"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// testNode is one of two nodes whose messages arrive at once.
type testNode struct {
	*Projects
	member   peerlist.Peer
	proxies  view.View
	obstacle string
}

func newPair() (a, b *testNode, config *schema.Config) {
	config = &schema.Config{Cluster: &schema.Cluster{}}
	config.Projects = []*schema.Project{{Meta: schema.Meta{Name: shop}, Nodes: []string{"a", "b"}}}
	a, b = &testNode{}, &testNode{}

	connect := func(name string, n, peer *testNode) {
		n.member.Peer = record.Peer{Name: name, State: record.Alive, Info: record.Info{Digest: "d", Deployer: record.Deployer{}}}
		n.Projects = New(Options{
			Node: name, Kick: func() {}, Log: slog.New(slog.DiscardHandler),
			Confirmed: func() *revision.Revision { return &revision.Revision{Config: config} },
			Members: func() peerlist.Snapshot {
				return peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{peer.member}}
			},
			Announce: func(d record.Deployer) { n.member.Deployer = record.Info{Deployer: d}.Normalize().Deployer },
			Ask: func(_ context.Context, _ []string, q json.RawMessage) map[string]json.RawMessage {
				return map[string]json.RawMessage{peer.member.Name: peer.Answer(context.Background(), q)}
			},
			Containers: func() []round.Container { return n.applied.containers },
			Enter:      func(string, func() error) error { return nil },
			Probed:     func() map[schema.Name]view.Readiness { return nil },
			ProxyView:  func() view.View { return n.proxies },
			Obstacle:   func() string { return n.obstacle },
		})
	}
	connect("a", a, b)
	connect("b", b, a)
	return a, b, config
}

func (n *testNode) say(phase deploy.Phase, digest, broken string) {
	n.receive(deploy.Report{Projects: []deploy.Status{{Name: shop, Phase: phase, Digest: digest, Broken: broken}}})
}

func (n *testNode) restart() {
	n.Projects = New(n.o)
	n.Restore(n.member.Deployer)
}

func (n *testNode) turns(t *testing.T) int {
	n.advanceTurns(t.Context())
	n.advanceTurns(t.Context())
	return len(n.feed().Turns)
}

func (n *testNode) codes() (codes []record.ProblemCode) {
	var snap round.Snapshot
	snap.Inputs.Members = n.o.Members()
	for _, p := range n.Problems(snap) {
		codes = append(codes, p.Code)
	}
	return codes
}

// pass moves the clock of a synctest bubble beyond a limit.
func pass(limit time.Duration) { <-time.After(limit + time.Second) }

// TestWhoBlocks lets a host reach a phase with one digest, and checks whether its peer may deploy that digest and another.
func TestWhoBlocks(t *testing.T) {
	dies := func(n *testNode) { n.member.State = record.Failed }
	fallsSilent := func(*testNode) { pass(silence) }
	boots := func(n *testNode) { n.restart(); pass(silence) }
	staysAway := func(n *testNode) { n.restart(); pass(bootTime) }
	isDrained := func(n *testNode) {
		n.o.Confirmed().Config.Nodes = []*schema.Node{{Meta: schema.Meta{Name: schema.Name{Name: "a"}}, Drain: true}}
	}

	for name, test := range map[string]struct {
		phase       deploy.Phase
		then        func(*testNode)
		same, other bool
		problems    string
	}{
		"ok":                    {deploy.OK, nil, true, true, "[]"},
		"preparing":             {deploy.Preparing, nil, true, true, "[]"},
		"refused":               {deploy.Refused, nil, true, true, "[project-refused]"},
		"refused, tries again":  {deploy.Refused, func(n *testNode) { n.say(deploy.Preparing, "v1", "") }, true, true, "[project-refused]"},
		"deploying":             {deploy.Deploying, nil, false, false, "[]"},
		"failed":                {deploy.Failed, nil, false, false, "[project-failed]"},
		"repaired":              {deploy.Failed, func(n *testNode) { n.say(deploy.OK, "v2", "") }, false, true, "[]"},
		"retried":               {deploy.Failed, func(n *testNode) { n.say(deploy.OK, "v1", "") }, true, true, "[]"},
		"failed and drained":    {deploy.Failed, isDrained, true, true, "[project-failed]"},
		"dead":                  {deploy.OK, dies, true, true, "[]"},
		"dead in its turn":      {deploy.Deploying, dies, false, true, "[]"},
		"silent":                {deploy.OK, fallsSilent, true, true, "[deployer-down]"},
		"killed in its turn":    {deploy.Deploying, fallsSilent, false, false, "[deployer-down]"},
		"failed and silent":     {deploy.Failed, fallsSilent, false, true, "[deployer-down project-failed]"},
		"booting":               {deploy.OK, boots, false, false, "[]"},
		"gone since a boot":     {deploy.OK, staysAway, true, true, "[deployer-down]"},
		"failed before a boot":  {deploy.Failed, staysAway, false, true, "[deployer-down]"},
		"daemon stopped":        {deploy.OK, func(n *testNode) { n.member.Stopping = true }, false, false, "[]"},
		"just started":          {"", nil, false, false, "[]"},
		"never had a deployer":  {"", fallsSilent, true, true, "[deployer-missing]"},
		"external":              {"", func(n *testNode) { n.member.External = true }, true, true, "[deployer-unsupported]"},
		"has published nothing": {"", func(n *testNode) { n.member.Info = record.Info{} }, false, false, "[]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := newPair()
			if test.phase == deploy.Failed {
				a.say(test.phase, "v1", "v1")
			} else if test.phase != "" {
				a.say(test.phase, "v1", "")
			}
			if test.then != nil {
				test.then(a)
			}

			for digest, want := range map[string]bool{"v1": test.same, "v2": test.other} {
				b.say(deploy.Waiting, digest, "")
				if got := b.turns(t) == 1; got != want {
					t.Errorf("%s: turn for %s: %v", name, digest, got)
				}
			}
			if got := fmt.Sprint(append(a.codes(), b.codes()...)); got != test.problems {
				t.Errorf("%s: problems %s", name, got)
			}
		})
	}
}

func TestOnlyALoneHostStartsWithoutItsPeers(t *testing.T) {
	a, _, config := newPair()
	a.o.Members = func() peerlist.Snapshot { return peerlist.Snapshot{} }

	if a.say(deploy.Waiting, "v1", ""); a.turns(t) != 0 {
		t.Error("a node that has not joined grants a turn")
	}

	config.Projects[0].Nodes = []string{"a"}
	if a.say(deploy.Waiting, "v1", ""); a.feed().Turns[shop] != "v1" {
		t.Error("the only host has to wait")
	}
}

func TestHostWithAnObstacleGetsNoTurn(t *testing.T) {
	for _, hosts := range [][]string{{"a"}, {"a", "b"}} {
		a, b, config := newPair()
		config.Projects[0].Nodes = hosts
		a.obstacle = "Docker"
		waitsFor := func() string { return a.answerStatus("a").of(shop).WaitsFor }

		if a.say(deploy.OK, "v1", ""); waitsFor() != "" {
			t.Errorf("%v: a deployed project waits", hosts)
		}

		b.say(deploy.Preparing, "v2", "")
		if a.say(deploy.Waiting, "v2", ""); a.turns(t) != 0 || waitsFor() != "Docker" || a.feed().Obstacle != "Docker" {
			t.Errorf("%v: the host waits for %q, with the feed %+v", hosts, waitsFor(), a.feed())
		}
		if b.say(deploy.Waiting, "v2", ""); b.turns(t) != len(hosts)-1 {
			t.Errorf("%v: the other host has %d turns", hosts, b.turns(t))
		}

		b.say(deploy.OK, "v2", "")
		a.obstacle = ""
		if a.say(deploy.Waiting, "v2", ""); a.turns(t) != 1 || waitsFor() != "" {
			t.Errorf("%v: the repaired host waits for %q", hosts, waitsFor())
		}
	}
}

func TestTurnWaitsUntilGossipHasTheClaim(t *testing.T) {
	a, b, _ := newPair()
	a.o.Announce = func(record.Deployer) {}
	b.say(deploy.Preparing, "v1", "")

	if a.say(deploy.Waiting, "v1", ""); a.turns(t) != 0 {
		t.Error("the peer would not know the version if it killed the host")
	}
	if a.member.Deployer = a.deployer.published; a.turns(t) != 1 {
		t.Error("no turn after the record has arrived")
	}
}

func TestManyProjects(t *testing.T) {
	for _, count := range []int{40, 128, 300} {
		a, b, config := newPair()
		config.Projects = nil

		var waiting, failed deploy.Report
		for i := range count {
			name := schema.Name{Namespace: "default", Name: fmt.Sprintf("project-%03d", i)}
			config.Projects = append(config.Projects, &schema.Project{Meta: schema.Meta{Name: name}, Nodes: []string{"a", "b"}})
			waiting.Projects = append(waiting.Projects, deploy.Status{Name: name, Phase: deploy.Waiting, Digest: "v1"})
			failed.Projects = append(failed.Projects, deploy.Status{Name: name, Phase: deploy.Failed, Digest: "v1", Broken: "v1"})
		}

		a.receive(waiting)
		b.receive(waiting)
		if first, next := a.turns(t), b.turns(t); first != count || next != 0 {
			t.Errorf("%d projects: %d and %d turns", count, first, next)
		}

		a.receive(failed)
		if list := b.List(t.Context()).Projects; len(list) != count || list[count-1].Hosts[0].State != api.ProjectFailed {
			t.Errorf("%d projects: the peer lists %v", count, list)
		}

		a.member.State = record.Failed
		if encoded, _ := json.Marshal(a.member.Deployer); len(encoded) > 1500 || b.turns(t) != 0 {
			t.Errorf("%d projects: the record has %d bytes, and allows %d turns", count, len(encoded), b.turns(t))
		}
	}
}

func TestNoFeedBeforeTheFirstRound(t *testing.T) {
	a, _, _ := newPair()
	for _, want := range []int{http.StatusServiceUnavailable, http.StatusOK} {
		response := httptest.NewRecorder()
		a.handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, deploy.FeedPath, nil))
		if response.Code != want {
			t.Errorf("status %d, want %d", response.Code, want)
		}
		a.applied.Inputs.Revision = a.o.Confirmed()
	}
}

// drainedPair returns nodes that have both turned away from the container "old" of the first.
func drainedPair() (a, b *testNode) {
	a, b, _ = newPair()
	labels := map[string]string{"app": "shop"}
	pods := []record.Pod{{Namespace: shop.Namespace, Name: shop.Name, Labels: labels, Ready: true, Draining: true}}

	a.proxies.Self = view.Self{Name: "a", Pods: pods}
	a.applied.Result.View = a.proxies
	b.proxies.Peers = []record.Peer{{Name: "a", Pods: pods}}
	b.applied.Result.View = b.proxies

	a.applied.containers = []round.Container{{ID: "old", Pod: record.Pod{Namespace: shop.Namespace, Name: shop.Name, Engine: schema.Docker}}}
	a.applied.Inputs.Draining = []schema.Name{shop}
	a.applied.Inputs.Members.Joined = true
	a.applied.Result.Services = []*services.Service{{
		Document:  &schema.Service{Meta: schema.Meta{Name: shop}, Selector: labels},
		Frontends: []services.Frontend{{Endpoints: []services.Endpoint{{Target: netip.MustParseAddrPort("10.244.2.2:80")}}}},
	}}
	return a, b
}

func TestDrain(t *testing.T) {
	for name, test := range map[string]struct {
		change func(a, b *testNode)
		takes  time.Duration
	}{
		"all have turned away": {func(_, _ *testNode) {}, drains.Interval},
		"no endpoint":          {func(a, _ *testNode) { a.applied.Result.Services = nil }, 0},
		"no round yet":         {func(a, _ *testNode) { a.applied.Inputs.Draining = nil }, drains.Limit},
		"own proxy lags":       {func(a, _ *testNode) { a.proxies = view.View{} }, drains.Limit},
		"peer's proxy lags":    {func(_, b *testNode) { b.proxies = view.View{} }, drains.Limit},
		"peer's kernel lags":   {func(_, b *testNode) { b.applied = lastRound{} }, drains.Limit},
		"dead peer":            {func(_, b *testNode) { b.member.State = record.Failed }, drains.Interval},
		"unknown clients": {func(a, _ *testNode) {
			a.o.Enter = func(string, func() error) error { return errors.ErrUnsupported }
		}, drains.Limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b := drainedPair()
			test.change(a, b)

			began := time.Now()
			for time.Since(began) <= drains.Limit {
				a.receive(deploy.Report{Drain: []string{"old"}})
				pause := a.advanceDrains(t.Context())
				if a.feed().Pods["old"] == (deploy.Pod{Drained: true}) {
					break
				}
				<-time.After(pause)
			}
			if took := time.Since(began); took != test.takes || !slices.Contains(a.Draining(), shop) {
				t.Errorf("%s: the drain of %v took %v", name, a.Draining(), took)
			}

			pass(silence)
			if a.advanceDrains(t.Context()); len(a.Draining()) > 0 {
				t.Errorf("%s: the drain outlasts the deployer", name)
			}
		})
	}
}

func TestDrainBeginsAgainWithASubstitute(t *testing.T) {
	a, _ := drainedPair()
	mayStop := func(ids ...string) bool {
		a.receive(deploy.Report{Drain: ids})
		a.advanceDrains(t.Context())
		return a.feed().Pods["old"].Drained
	}

	successor := round.Container{ID: "new", Pod: record.Pod{Name: "new", Engine: schema.Docker}}
	a.applied.containers = append(a.applied.containers, successor)
	admitted := a.applied
	a.applied.Inputs.Draining = []schema.Name{shop, successor.PodName()}
	a.applied.Result.Services = nil

	if !mayStop("old", "new") {
		t.Error("the drain waits without a substitute")
	}
	if mayStop("old") {
		t.Error("the old container may stop before the new one gets requests")
	}

	a.applied = admitted
	if first, second := mayStop("old"), mayStop("old"); first || !second {
		t.Errorf("the next steps say %v and %v, want an ordinary drain", first, second)
	}
}

func TestUnreadProjectsAreNotRemoved(t *testing.T) {
	const tree = `--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: shop}, spec: {path: shop, nodeName: a, %s}}`

	for field, want := range map[string]string{"": "digest", "ofALaterRelease: 1": ""} {
		config, diagnostics := parser.New().ParseSaved([]schema.File{{Path: "all.yaml", Content: fmt.Appendf(nil, tree, field)}})
		if config == nil {
			t.Fatal(diagnostics)
		}

		a, _, _ := newPair()
		a.o.Confirmed = func() *revision.Revision { return &revision.Revision{Config: config, Digest: "digest"} }
		a.applied.Result.Subnets = make([]compile.Subnet, 1)
		if got := a.feed(); got.Documents != want {
			t.Errorf("with %q: %+v", field, got)
		}
	}
}
