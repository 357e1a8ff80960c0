package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/web"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestObserverDoesNotWaitForRounds asks a daemon while a round has its lock. Components that
// report problems may wait for the locks of targets, so the next test checks that they are not asked.
func TestObserverDoesNotWaitForRounds(t *testing.T) {
	hosttest.NeedTUN(t)
	if !hosttest.Fresh(t) {
		return
	}

	n := startFaultyNode(t, &fault{})
	if list, err := n.Pods(api.ListQuery{}); err != nil || len(list.Incomplete) != 1 {
		t.Errorf("without documents: %v, %+v", err, list)
	}

	n.push("vxlan", "")
	n.await("pods", func(s api.Status) bool { return s.InSync && !s.Updating && s.EndpointsReady == 4 })
	full, err := n.ExplainService(t.Context(), "default", "old")
	n.check(err)

	running := n.node.Load()
	running.loop.BetweenRounds(func(*reconciler.Engine) {
		answered := make(chan error, 1)
		go func() { answered <- askObserver(t.Context(), n.Daemon, full) }()

		select {
		case err := <-answered:
			n.check(err)
		case <-time.After(30 * time.Second):
			t.Error("no answer during a round")
		}
	})
}

func TestReportsOfComponentsAreServed(t *testing.T) {
	hosttest.NeedTUN(t)
	if !hosttest.Fresh(t) {
		return
	}

	n := startFaultyNode(t, &fault{})
	n.push("vxlan", "")
	n.await("the documents", func(s api.Status) bool { return s.InSync })

	client := api.NewClient(n.o.RunDir)
	defer client.Close()

	for name, kind := range map[string]string{"routes": "Routes", "projects": "Projects", "alerts": "Alerts"} {
		if got, err := api.ReadReport[struct{ Kind string }](t.Context(), client, name); err != nil || got.Kind != kind {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if _, err := api.ReadReport[struct{}](t.Context(), client, "weather"); !strings.Contains(fmt.Sprint(err), `no report "weather"`) {
		t.Errorf("an unknown report: %v", err)
	}
}

// askObserver checks the answers for faultDocuments.
func askObserver(ctx context.Context, o api.Backend, full api.ServiceExplanation) error {
	if s := o.BriefStatus(); s.ServiceList != nil || s.Services != 2 || s.EndpointsReady != 4 || s.DNS == nil {
		return fmt.Errorf("status: %+v", s)
	}

	pods, err := o.Pods(api.ListQuery{Selector: "app=old", Limit: 1})
	if err != nil || pods.Total != 2 || len(pods.Pods) != 1 || !pods.Pods[0].Ready {
		return fmt.Errorf("pods: %v, %+v", err, pods)
	}

	list, err := o.Services(ctx, api.ListQuery{Search: "loadbalancer"})
	if err != nil || len(list.Services) != 1 || list.Services[0].Frontends[0].Counters == nil {
		return fmt.Errorf("services: %v, %+v", err, list)
	}

	if _, err := o.BriefExplainService(ctx, "default", "none"); !errors.As(err, new(*api.UnknownError)) {
		return fmt.Errorf("unknown service: %v", err)
	}

	brief, err := o.BriefExplainService(ctx, "default", "old")
	full.Elements = []api.ExplainedElement{}
	if diff := cmp.Diff(full, brief, cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})); err != nil || diff != "" {
		return fmt.Errorf("explanation: %v (-full +brief):\n%s", err, diff)
	}
	return nil
}

func TestBriefStatusWaitsForTheFirstReading(t *testing.T) {
	n := new(node)
	n.problems.Sources = []problems.Source{{Problems: func(round.Snapshot) []record.Problem { return nil }}}
	isInSync := func() bool {
		s := api.Status{InSync: true}
		n.addComponents(&s, round.Snapshot{}, statusBrief)
		return s.InSync
	}

	if isInSync() {
		t.Error("in sync before any component was asked")
	}
	if n.problems.Read(round.Snapshot{}, 0); !isInSync() {
		t.Error("not in sync after the components were asked")
	}
}

// The subjects of this node have no state, so each handler panics.
func TestPanicInAnAnswerDoesNotStopTheDaemon(t *testing.T) {
	for _, topic := range []string{"project-turns", "project-drains", "project-status", "requests", "denials"} {
		var log strings.Builder
		n := &node{process: &process{o: Options{Log: slog.New(slog.NewTextHandler(&log, nil))}}}
		n.components = slices.Concat((*web.Proxies)(nil).Components(), (*projects.Projects)(nil).Components(),
			new(policies.Survey).Components())

		answer := n.answerPeer(t.Context(), fmt.Appendf(nil, `{"topic": %q}`, topic))
		if answer != nil || !strings.Contains(log.String(), "internal error") {
			t.Errorf("%s: the answer is %s, and the log has %q", topic, answer, &log)
		}
	}
}
