//gate:norace The package has no goroutines.

package view

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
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
		wait Deployment
		host api.ProjectHost
		want Shortfall
	}{
		"ok":                {host: ok},
		"ok before":         {host: on(api.ProjectOK, old), want: Shortfall{"has not taken", false}},
		"failed before":     {host: on(api.ProjectFailed, old), want: Shortfall{"has not taken", false}},
		"under repair":      {host: on(api.ProjectDeploying, newest), want: Shortfall{"deploying", false}},
		"failed":            {host: on(api.ProjectFailed, newest), want: Shortfall{"web/shop on beta: failed: the cause", true}},
		"refused":           {host: on(api.ProjectRefused, newest), want: Shortfall{"refused: the cause", true}},
		"stuck":             {host: on(api.ProjectStuck, old), want: Shortfall{"the cause", true}},
		"no deployer":       {host: on(api.ProjectNoDeployer, ""), want: Shortfall{"the cause", true}},
		"down":              {host: on(api.ProjectUnknown, ""), want: Shortfall{"the cause", false}},
		"held back":         {host: api.ProjectHost{Node: "gamma", State: api.ProjectOK}, want: Shortfall{"gamma holds it back", true}},
		"by name":           {wait: Deployment{Names: []string{"shop", "web/shop"}}, host: ok},
		"mistyped name":     {wait: Deployment{Names: []string{"shp"}}, host: ok, want: Shortfall{"no Project shp", true}},
		"by commit":         {wait: Deployment{Revision: newest}, host: ok},
		"by label":          {wait: Deployment{Revision: "main@2222222"}, host: ok},
		"a replaced commit": {wait: Deployment{Revision: old}, host: ok, want: Shortfall{"2222222 has replaced 1111111", true}},
		"a coming commit":   {wait: Deployment{Revision: "3333333"}, host: ok, want: Shortfall{"has not arrived", false}},
	} {
		shop := api.Project{Name: schema.Name{Namespace: "web", Name: "shop"}, Hosts: []api.ProjectHost{test.host}}
		got := test.wait.Judge(s, api.Projects{Revision: s.Revision, Projects: []api.Project{shop}})

		if got.IsFinal != test.want.IsFinal || !strings.Contains(got.Text, test.want.Text) || (got.Text == "") != (test.want.Text == "") {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}

func TestProjectWithoutANodeIsNotDeployed(t *testing.T) {
	list := api.Projects{Revision: "main@2222222", Projects: []api.Project{{Name: schema.Name{Namespace: "web", Name: "shop"}}}}

	got := Deployment{Revision: "2222222"}.Judge(api.Status{}, list)
	if !got.IsFinal || !strings.Contains(got.Text, "web/shop selects no node") {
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
		want  Shortfall
	}{
		"down":        {[]api.ProjectHost{down}, Shortfall{"shop on alpha: the cause", false}},
		"no deployer": {[]api.ProjectHost{down, idle}, Shortfall{"shop on beta: the cause", true}},
		"one runs it": {hosts: []api.ProjectHost{down, idle, runs}},
		"removed":     {hosts: []api.ProjectHost{former}},
	} {
		for i := range test.hosts {
			test.hosts[i].Error = "the cause"
		}
		list := api.Projects{Revision: "main@2222222", Projects: []api.Project{{Name: schema.Name{Name: "shop"}, Hosts: test.hosts}}}
		got := Deployment{Revision: "2222222"}.Judge(api.Status{}, list)

		if got.IsFinal != test.want.IsFinal || !strings.Contains(got.Text, test.want.Text) || (got.Text == "") != (test.want.Text == "") {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}

func TestWaitDeployedSaysWhyAHostIsSilent(t *testing.T) {
	problem := func(code record.ProblemCode, subject string) []record.Problem {
		return []record.Problem{{Code: code, Subject: subject, What: "the cause", Remedy: "the remedy"}}
	}
	const explained = "\nthe cause\nRemedy: the remedy\n"
	down := []api.Peer{{Name: "beta", State: "failed"}}

	for name, test := range map[string]struct {
		status api.Status
		want   string
	}{
		"its key":     {api.Status{Problems: problem("peer-unverified", "peer beta")}, explained},
		"own key":     {api.Status{Problems: problem("node-key-differs", "host")}, explained},
		"down":        {api.Status{Peers: down, Problems: problem("peer-failed", "peers")}, explained},
		"another one": {api.Status{Problems: problem("peer-unverified", "peer gamma")}, "yet:\nweb/blog on beta"},
		"never joined": {
			api.Status{Peers: []api.Peer{{Name: "beta", NeverJoined: true}}, Problems: problem("peer-not-joined", "peers")},
			explained + "web/blog on beta: the node has not joined yet",
		},
		"stopped": {api.Status{Peers: []api.Peer{{Name: "beta", Stopped: true}}}, "shop on beta: its daemon does not answer"},
	} {
		list := api.Projects{Revision: "main@2222222"}
		for _, project := range []string{"blog", "shop"} {
			hosts := []api.ProjectHost{{Node: "beta", State: api.ProjectUnknown, Error: "the node does not answer"}}
			list.Projects = append(list.Projects, api.Project{Name: schema.Name{Namespace: "web", Name: project}, Hosts: hosts})
		}

		if got := (Deployment{Revision: "2222222"}).Judge(test.status, list); got.IsFinal || strings.Count(got.Text, test.want) != 1 {
			t.Errorf("%s: got %+v, want %q once", name, got, test.want)
		}
	}
}
