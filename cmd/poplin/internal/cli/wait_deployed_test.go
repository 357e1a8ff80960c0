package cli

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sync/syncstate"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

func TestWaitDeployed(t *testing.T) {
	const old, newest = "1111111aaaa", "2222222bbbb"
	on := func(state api.ProjectState, commit string) api.ProjectHost {
		return api.ProjectHost{Node: "beta", State: state, Commit: commit, Error: "the cause"}
	}
	ok := on(api.ProjectOK, newest)

	s := api.Status{
		Node: "alpha", Revision: "main@2222222",
		Sync: &syncstate.Status{Revision: newest, Commits: []syncstate.Commit{{ID: newest}, {ID: old}}},
		Peers: []api.Peer{
			{Name: "beta", State: "alive", Revision: "main@2222222"},
			{Name: "gamma", State: "alive", Revision: "main@1111111", Delivery: record.Delivery{Offered: "main@2222222", Held: "a port"}},
		},
	}

	for name, test := range map[string]struct {
		wait deployWait
		host api.ProjectHost
		want shortfall
	}{
		"ok":                {host: ok},
		"ok before":         {host: on(api.ProjectOK, old), want: shortfall{"has not taken", false}},
		"failed before":     {host: on(api.ProjectFailed, old), want: shortfall{"has not taken", false}},
		"under repair":      {host: on(api.ProjectDeploying, newest), want: shortfall{"deploying", false}},
		"failed":            {host: on(api.ProjectFailed, newest), want: shortfall{"web/shop on beta: failed: the cause", true}},
		"refused":           {host: on(api.ProjectRefused, newest), want: shortfall{"refused: the cause", true}},
		"stuck":             {host: on(api.ProjectStuck, old), want: shortfall{"the cause", true}},
		"no deployer":       {host: on(api.ProjectNoDeployer, ""), want: shortfall{"the cause", true}},
		"down":              {host: on(api.ProjectUnknown, ""), want: shortfall{"the cause", false}},
		"held back":         {host: api.ProjectHost{Node: "gamma", State: api.ProjectOK}, want: shortfall{"gamma holds it back", true}},
		"by name":           {wait: deployWait{names: []string{"shop", "web/shop"}}, host: ok},
		"mistyped name":     {wait: deployWait{names: []string{"shp"}}, host: ok, want: shortfall{"no Project shp", true}},
		"by commit":         {wait: deployWait{revision: newest}, host: ok},
		"by label":          {wait: deployWait{revision: "main@2222222"}, host: ok},
		"a replaced commit": {wait: deployWait{revision: old}, host: ok, want: shortfall{"2222222 has replaced 1111111", true}},
		"a coming commit":   {wait: deployWait{revision: "3333333"}, host: ok, want: shortfall{"has not arrived", false}},
	} {
		shop := api.Project{Name: schema.Name{Namespace: "web", Name: "shop"}, Hosts: []api.ProjectHost{test.host}}
		got := test.wait.judge(s, api.Projects{Revision: s.Revision, Projects: []api.Project{shop}})

		if got.isFinal != test.want.isFinal || !strings.Contains(got.text, test.want.text) || (got.text == "") != (test.want.text == "") {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}

func TestProjectWithoutANodeIsNotDeployed(t *testing.T) {
	list := api.Projects{Revision: "main@2222222", Projects: []api.Project{{Name: schema.Name{Namespace: "web", Name: "shop"}}}}

	got := deployWait{revision: "2222222"}.judge(api.Status{}, list)
	if !got.isFinal || !strings.Contains(got.text, "web/shop selects no node") {
		t.Errorf("got %+v", got)
	}
}

func TestProjectOnlyOnSkippedHostsIsNotDeployed(t *testing.T) {
	down := api.ProjectHost{Node: "alpha", State: api.ProjectUnknown, Selected: true, Drained: true}
	idle := api.ProjectHost{Node: "beta", State: api.ProjectNoDeployer, Selected: true, Drained: true}
	runs := api.ProjectHost{Node: "gamma", State: api.ProjectOK, Commit: "2222222", Selected: true, Drained: true}
	former := api.ProjectHost{Node: "delta", State: api.ProjectNoDeployer, Drained: true}

	for name, test := range map[string]struct {
		hosts []api.ProjectHost
		want  shortfall
	}{
		"down":        {[]api.ProjectHost{down}, shortfall{"shop on alpha: the cause", false}},
		"no deployer": {[]api.ProjectHost{down, idle}, shortfall{"shop on beta: the cause", true}},
		"one runs it": {hosts: []api.ProjectHost{down, idle, runs}},
		"removed":     {hosts: []api.ProjectHost{former}},
	} {
		for i := range test.hosts {
			test.hosts[i].Error = "the cause"
		}
		list := api.Projects{Revision: "main@2222222", Projects: []api.Project{{Name: schema.Name{Name: "shop"}, Hosts: test.hosts}}}
		got := deployWait{revision: "2222222"}.judge(api.Status{}, list)

		if got.isFinal != test.want.isFinal || !strings.Contains(got.text, test.want.text) || (got.text == "") != (test.want.text == "") {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
