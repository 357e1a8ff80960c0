package projects

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// place selects the hosts of the shop, each by its letter.
func place(c *schema.Config, hosts string) {
	c.Projects = []*schema.Project{{Meta: schema.Meta{Name: shop}, Nodes: strings.Split(hosts, "")}}
}

// TestWhenAFormerHostRemoves lets the shop leave the host a. The host c never answers.
func TestWhenAFormerHostRemoves(t *testing.T) {
	restarts := func(a, _ *testNode) { a.restart() }
	runsFormerVersion := func(_, b *testNode) { b.deployer.projects[shop].status.Images = map[string]string{"web": "v1"} }

	for name, test := range map[string]struct {
		from, to string
		onB      deploy.Phase
		then     func(a, b *testNode)
		awaited  string
	}{
		"preparing":         {"a", "b", deploy.Preparing, nil, "b"},
		"refused":           {"a", "b", deploy.Refused, nil, "b"},
		"prepared":          {"a", "b", deploy.Waiting, nil, ""},
		"still removing":    {"a", "b", deploy.Removing, runsFormerVersion, "b"},
		"no deployer":       {"a", "b", "", func(_, _ *testNode) { pass(silence) }, "b"},
		"down":              {"a", "b", deploy.Waiting, func(_, b *testNode) { b.member.State = record.Failed }, "b"},
		"one of two":        {"a", "bc", deploy.OK, nil, ""},
		"replaced":          {"ab", "bc", deploy.OK, nil, "c"},
		"scale-down":        {"abc", "bc", deploy.Refused, runsFormerVersion, ""},
		"the only copy":     {"ab", "b", deploy.Refused, nil, "b"},
		"no host":           {"a", "", "", nil, ""},
		"deleted":           {"a", "b", "", func(a, _ *testNode) { a.o.Confirmed().Config.Projects = nil }, ""},
		"restart, refused":  {"a", "b", deploy.Refused, restarts, "b"},
		"restart, deployed": {"a", "b", deploy.OK, restarts, ""},
		"restart, replaced": {"ab", "bc", deploy.OK, restarts, "c"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b, config := newPair()
			place(config, test.from)
			a.say(deploy.OK, "v1", "")

			place(config, test.to)
			if test.onB != "" {
				b.say(test.onB, "v1", "")
			}
			if test.then != nil {
				test.then(a, b)
			}
			if test.awaited != "" && a.feed().Moving[shop] == "" {
				t.Errorf("%s: the first feed releases the project", name)
			}

			a.say(deploy.Moving, "v1", "")
			a.advanceMoves(t.Context())
			if got, _, _ := strings.Cut(a.feed().Moving[shop], " to prepare"); got != test.awaited {
				t.Errorf("%s: waits for %q", name, got)
			}
		})
	}
}

func TestOneHostOfACycleGivesWay(t *testing.T) {
	// In "ab", a project moves from a to b, and is blocked there.
	for moves, want := range map[string]string{"ab": "", "ab ba": "ab", "bc ca ab": "ab", "ab bc": "", "ab bc cb": "bc"} {
		answers := statusAnswers{}
		for _, node := range []string{"a", "b", "c"} {
			answers[node] = &statusAnswer{Projects: map[schema.Name]api.ProjectHost{}}
		}
		for move := range strings.FieldsSeq(moves) {
			answers[move[:1]].Projects[schema.Name{Name: move}] = api.ProjectHost{State: api.ProjectMoving}
			answers[move[1:]].Blocked = append(answers[move[1:]].Blocked, schema.Name{Name: move})
		}

		for move := range strings.FieldsSeq(moves) {
			pl := placement{document: &schema.Project{Meta: schema.Meta{Name: schema.Name{Name: move}}, Nodes: []string{move[1:]}}}
			if awaited := pl.awaitedHosts(&schema.Config{}, move[:1], answers); (len(awaited) == 0) != (move == want) {
				t.Errorf("%s: %s waits for %v", moves, move, awaited)
			}
		}
	}
}

// TestRestartKeepsTheNewerCopy restarts the daemon of b, which the shop leaves. The host a has run the shop for longer.
func TestRestartKeepsTheNewerCopy(t *testing.T) {
	for from, isKept := range map[string]bool{"b": true, "ab": false} {
		a, b, config := newPairWithState(t)
		place(config, from)
		b.lastRound()

		place(config, "a")
		for range 2 {
			b.restart()
			b.lastRound()
		}
		a.runs(deploy.OK, deploy.Copy{Since: time.Now().Add(-time.Hour)})
		b.runs(deploy.Moving, deploy.Copy{Since: time.Now()})

		if b.advanceMoves(t.Context()); strings.Contains(b.feed().Moving[shop], "a runs an older copy") != isKept {
			t.Errorf("from %s: it waits for %q", from, b.feed().Moving[shop])
		}
	}
}

// runs lets a host report a running copy of the shop with data.
func (n *testNode) runs(phase deploy.Phase, c deploy.Copy) {
	c.Name, c.ComposeName, c.Use, c.HasData = shop, "shop", deploy.InUse, true
	n.receive(deploy.Report{Identity: "first", Projects: []deploy.Status{{Name: shop, Phase: phase}}, Copies: []deploy.Copy{c}})
}

func TestCompatibleHosts(t *testing.T) {
	a, _, _ := newPair()
	a.o.StateDir = "../../compat/testdata/state-14"

	if got := a.hostsBefore()[shop]; strings.Join(got, "") != "ab" {
		t.Errorf("got %q", got)
	}
}

func TestEntryOfAnEarlierDeploymentGivesUpNoHost(t *testing.T) {
	for deployedWith, want := range map[string]string{"": "starts", "node:a": "`poplin project start shop --force`"} {
		a, b, config := newPair()
		place(config, "b")
		leaveBehind(config, "node:a")
		a.runs(deploy.Moving, deploy.Copy{LeftBehind: deployedWith})

		if got := b.find(t); !strings.Contains(got, want) {
			t.Errorf("deployed with %q: %s", deployedWith, got)
		}
	}
}
