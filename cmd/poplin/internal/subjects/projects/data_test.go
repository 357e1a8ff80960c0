package projects

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// has lets a host report its copy of the shop.
func (n *testNode) has(use deploy.Use, hasData bool, phase deploy.Phase) {
	r := deploy.Report{Identity: "first", Copies: []deploy.Copy{{Name: shop, Path: "shop", ComposeName: "shop", Use: use, HasData: hasData}}}
	if phase != "" {
		r.Projects = []deploy.Status{{Name: shop, Phase: phase}}
	}
	n.receive(r)
}

func (n *testNode) lastRound() {
	var snap round.Snapshot
	snap.Inputs.Members = n.o.Members()
	n.Finish(snap)
}

// find searches for the data of the first Project, and describes the result.
func (n *testNode) find(t *testing.T, own ...deploy.Copy) string {
	name := n.o.Confirmed().Config.Projects[0].Meta.Name
	n.receive(deploy.Report{Identity: "second", Copies: own, Projects: []deploy.Status{{Name: name, Phase: deploy.Preparing, Search: "id"}}})
	n.advanceSearches(t.Context())

	switch found := n.feed().Searches[name]; {
	case found.WaitsFor != "":
		return "waits"
	case found.Refusal.What != "":
		return "refused: " + found.Refusal.Remedy
	case found.Doubt.What != "":
		return "doubt: " + found.Doubt.Remedy
	}
	return "starts"
}

func leaveBehind(c *schema.Config, list string) {
	c.Projects[0].Meta.Annotations = map[string]string{places.LeaveBehind: list}
}

func newPairWithState(t *testing.T) (a, b *testNode, config *schema.Config) {
	a, b, config = newPair()
	a.o.StateDir = t.TempDir()
	b.o.StateDir = t.TempDir()
	return a, b, config
}

// TestSearch lets the shop leave the host a, or get the further host b.
func TestSearch(t *testing.T) {
	const refused = "refused: to bring the data, run `poplin project move shop --to b`"
	type scene = func(a, b *testNode, c *schema.Config)

	dies := func(a, b *testNode, _ *schema.Config) {
		b.lastRound()
		a.member.State = record.Failed
		b.restart()
		b.lastRound()
	}
	givesUp := func(list string) scene {
		return func(a, b *testNode, c *schema.Config) { dies(a, b, c); leaveBehind(c, list) }
	}
	hasNotMoved := func(a, _ *testNode, _ *schema.Config) { a.has(deploy.InUse, false, deploy.OK) }
	isOlder := func(a, _ *testNode, _ *schema.Config) { a.say(deploy.Moving, "v1", "") }
	fallsSilent := func(_, b *testNode, _ *schema.Config) {
		b.lastRound()
		b.o.Ask = func(context.Context, []string, json.RawMessage) map[string]json.RawMessage { return nil }
	}
	isRenamed := func(_, _ *testNode, c *schema.Config) {
		c.Projects[0].Meta.Name.Name = "store"
		c.Projects[0].Path = "shop"
	}

	for name, test := range map[string]struct {
		use     deploy.Use
		hasData bool
		to      string
		then    scene
		want    string
	}{
		"with data":           {deploy.InUse, true, "b", nil, refused},
		"without data":        {deploy.InUse, false, "b", nil, "starts"},
		"not measured again":  {deploy.InUse, false, "b", hasNotMoved, "waits"},
		"stopped":             {deploy.Suspended, true, "b", nil, refused},
		"removed":             {deploy.Spare, true, "b", nil, refused},
		"a further host":      {deploy.InUse, true, "ab", nil, "starts"},
		"dead":                {deploy.InUse, true, "b", dies, refused + " when a is back"},
		"dead, without data":  {deploy.InUse, false, "b", dies, "starts"},
		"alive, and silent":   {deploy.InUse, true, "b", fallsSilent, refused},
		"given up":            {deploy.InUse, true, "b", givesUp("node:a"), "starts"},
		"another is given up": {deploy.InUse, true, "b", givesUp("node:c, volume:a"), refused},
		"release 0.5.0":       {deploy.InUse, true, "b", isOlder, "doubt"},
		"renamed and moved":   {deploy.InUse, true, "b", isRenamed, "refused: to bring the data, set spec.composeName to shop"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b, config := newPairWithState(t)
			place(config, test.to)

			phase := map[deploy.Use]deploy.Phase{deploy.InUse: deploy.Moving}[test.use]
			if a.has(test.use, test.hasData, phase); test.then != nil {
				test.then(a, b, config)
			}
			if got := b.find(t); !strings.HasPrefix(got, test.want) {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}

func TestOutdatedCopyDoesNotStart(t *testing.T) {
	noon := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

	for _, test := range []struct {
		own, other deploy.Copy
		want       string
	}{
		{deploy.Copy{Use: deploy.Spare}, deploy.Copy{Use: deploy.InUse}, "refused"},
		{deploy.Copy{Use: deploy.Spare}, deploy.Copy{Use: deploy.Spare}, "starts"},
		{deploy.Copy{Use: deploy.Spare}, deploy.Copy{Use: deploy.Spare, Since: noon.Add(-time.Second), Until: noon.Add(time.Hour)}, "refused"},
		{deploy.Copy{Use: deploy.Suspended}, deploy.Copy{Use: deploy.Suspended, Since: noon.Add(-time.Hour)}, "starts"},
		{deploy.Copy{Use: deploy.Suspended}, deploy.Copy{Use: deploy.Suspended, Since: noon.Add(time.Hour)}, "refused"},
	} {
		a, b, config := newPair()
		place(config, "b")

		test.own.ComposeName, test.own.Until = "shop", noon
		test.other.ComposeName, test.other.HasData = "shop", true
		a.receive(deploy.Report{Identity: "first", Copies: []deploy.Copy{test.other}})

		if got := b.find(t, test.own); !strings.HasPrefix(got, test.want) {
			t.Errorf("%+v: %s", test, got)
		}
	}
}

func TestRebuiltHostWaitsForItsData(t *testing.T) {
	for _, hasWitnessNoticed := range []bool{false, true} {
		a, b, config := newPairWithState(t)
		place(config, "b")
		b.has(deploy.InUse, true, deploy.OK)
		a.lastRound()

		b.Projects = New(b.o)
		if b.receive(deploy.Report{Identity: "second"}); hasWitnessNoticed {
			a.lastRound()
			a.restart()
			a.lastRound()
		}

		if got := b.find(t); !strings.HasPrefix(got, "doubt: to bring the data, import a backup") {
			t.Error(got)
		}

		leaveBehind(config, "node:b")
		b.receive(deploy.Report{})
		if got := b.find(t); got != "starts" {
			t.Error(got)
		}
	}
}

func TestHostThatHasMetNoPeerCannotKnow(t *testing.T) {
	for isFounder, want := range map[bool]string{false: "doubt", true: "starts"} {
		a, b, config := newPair()
		place(config, "b")
		a.member.Info = record.Info{}
		b.o.IsFounder = isFounder

		if got := b.find(t); !strings.HasPrefix(got, want) {
			t.Errorf("founder %t: %s", isFounder, got)
		}
	}
}

func TestRenamedProjectWaitsForItsNewHost(t *testing.T) {
	a, _, config := newPair()
	config.Projects = []*schema.Project{{Meta: schema.Meta{Name: schema.Name{Name: "store"}}, Path: "shop", Nodes: []string{"b"}}}

	for hasData, want := range map[bool]bool{true: true, false: false} {
		if a.has(deploy.InUse, hasData, deploy.Removing); (a.feed().Moving[shop] != "") != want {
			t.Errorf("with data %t: %v", hasData, a.feed().Moving)
		}
	}
}

func TestDeletedProjectDoesNotWaitForItsSibling(t *testing.T) {
	a, _, config := newPair()
	production := &schema.Project{Meta: schema.Meta{Name: schema.Name{Name: "production"}}, Path: "shop", Nodes: []string{"b"}}
	config.Projects = append(config.Projects, production)
	a.has(deploy.InUse, true, deploy.OK)

	config.Projects = config.Projects[1:]
	if a.has(deploy.InUse, true, deploy.Removing); a.feed().Moving[shop] != "" {
		t.Error(a.feed().Moving)
	}
}

func TestRemedyKeepsThePlacesThatAreGivenUp(t *testing.T) {
	a, b, config := newPair()
	place(config, "b")
	leaveBehind(config, "volume:old")
	a.has(deploy.InUse, true, deploy.Moving)

	if got := b.find(t); !strings.Contains(got, `leave-behind: "volume:old, node:a"`) {
		t.Error(got)
	}
}

func TestNewerCopyDoesNotYieldToAHostThatWasDead(t *testing.T) {
	a, b, config := newPair()
	report := func(n *testNode, phase deploy.Phase, since time.Time) {
		n.receive(deploy.Report{
			Projects: []deploy.Status{{Name: shop, Phase: phase}},
			Copies:   []deploy.Copy{{Name: shop, ComposeName: "shop", Use: deploy.InUse, HasData: true, Since: since}},
		})
	}

	place(config, "b")
	report(b, deploy.OK, time.Now())
	place(config, "a")
	report(a, deploy.OK, time.Now().Add(-time.Hour))
	report(b, deploy.Moving, time.Now())

	if b.advanceMoves(t.Context()); !strings.Contains(b.feed().Moving[shop], "a runs an older copy") {
		t.Errorf("it waits for %q", b.feed().Moving[shop])
	}
	if got := fmt.Sprint(b.codes()); got != "[project-outdated]" {
		t.Errorf("problems: %s", got)
	}

	leaveBehind(config, "node:b")
	if b.advanceMoves(t.Context()); b.feed().Moving[shop] != "" || len(b.codes()) > 0 {
		t.Errorf("after the decision, it waits for %q, with the problems %s", b.feed().Moving[shop], b.codes())
	}
}

// A daemon has written this file.
func TestCompatibleMemory(t *testing.T) {
	var m memory
	if err := durable.Load("../../compat/testdata/state-9", durable.ProjectData, &m); err != nil {
		t.Fatal(err)
	}

	if h := m["beta"]; h.Identity == "" || len(h.Lost) != 1 || h.Lost[0] != hashOfProject("app") {
		t.Errorf("got %+v", m)
	}
}
