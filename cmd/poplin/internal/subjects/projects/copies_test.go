package projects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// TestCopiesNameTheWayOnAndBack follows a move from alpha to beta.
func TestCopiesNameTheWayOnAndBack(t *testing.T) {
	name := schema.Name{Namespace: "default", Name: "shop"}
	const goBack = "; to go back, run `poplin project start shop --node alpha`"

	for _, c := range []struct {
		source, target deploy.Reason
		selected       string
		want           string
	}{
		{"", deploy.Importing, "alpha", "repeat the import or the move"},
		{deploy.MovingAway, deploy.Importing, "alpha", "run `poplin project move shop --to beta`" + goBack},
		{deploy.MovingAway, deploy.Imported, "alpha", "run `poplin project move shop --to beta`" + goBack},
		{deploy.MovingAway, "", "beta", "has not confirmed its copy"},
		{deploy.MovedAway, deploy.Imported, "alpha", "select beta in the Project, and push" + goBack},
		{deploy.MovedAway, "", "beta", "to delete that, run `poplin project purge shop --node alpha`"},
		{deploy.MovedAway, "", "alpha", "run `poplin project start shop --node alpha --force`"},
		{deploy.MovedAway, deploy.Importing, "alpha", "run `poplin project move shop --to beta`" + goBack},
		{deploy.Purged, "", "alpha", "bring data with `poplin project move shop --to alpha`"},
		{deploy.StoppedByUser, "", "alpha", "run `poplin project start shop`"},
	} {
		answers := statusAnswers{
			"alpha": {Holds: []deploy.Hold{{Name: name, Reason: c.source, Peer: "beta"}}, Removed: []string{"shop"}},
			"beta":  {Holds: []deploy.Hold{{Name: name, Reason: c.target, Peer: "alpha"}}},
		}

		listed := api.Project{Name: name}
		if c.selected == "alpha" {
			listed.Hosts = []api.ProjectHost{{Node: "alpha", Selected: true, State: api.ProjectStopped}}
		}
		if c.target == "" {
			listed.Hosts = append(listed.Hosts, api.ProjectHost{Node: "beta", Images: map[string]string{"db": "postgres"}})
		}

		listed.DataLeftOn = answers.hostsWithData(&schema.Project{Meta: schema.Meta{Name: name}, Nodes: []string{c.selected}})
		answers.describeCopies(&listed)
		if !strings.Contains(fmt.Sprint(listed.Copies), c.want) || len(listed.DataLeftOn) > 0 {
			t.Errorf("%+v: got %+v", c, listed)
		}
		if c.source != "" && c.selected == "alpha" && listed.Hosts[0].Error == "" {
			t.Errorf("%+v: a wait would not end", c)
		}
	}

	if hasPrepared(api.ProjectHost{State: api.ProjectStopped, Images: map[string]string{"db": "postgres"}}) {
		t.Error("a revert to a stopped copy would remove the running one")
	}
}

func TestHoldsFollowRenamedProjects(t *testing.T) {
	named := func(name string) schema.Name { return schema.Name{Namespace: "default", Name: name} }
	config := &schema.Config{Projects: []*schema.Project{
		{Meta: schema.Meta{Name: named("blog")}}, {Meta: schema.Meta{Name: named("store")}, ComposeName: "shop"},
		{Meta: schema.Meta{Name: named("wiki")}, ComposeName: "notes"},
	}}

	var got []string
	for _, h := range currentHolds([]deploy.Hold{
		{Name: named("shop"), ComposeName: "shop"}, {Name: named("wiki"), ComposeName: "wiki"}, {Name: named("gone"), ComposeName: "gone"},
		{Name: named("blog"), ComposeName: "blog", Reason: deploy.Purged},
	}, config, "alpha") {
		got = append(got, h.Name.String())
	}

	if strings.Join(got, " ") != "default/store former/wiki default/gone" {
		t.Errorf("got %q", got)
	}
}

func TestExportEndsNoRefusal(t *testing.T) {
	var p project
	for _, s := range []deploy.Status{{Phase: deploy.Refused, Error: deploy.Error{What: "no image"}}, {Phase: deploy.Paused}} {
		p.noteErrors(s)
		p.update(s)
	}

	if problems := p.problems(); len(problems) != 1 || problems[0].Code != "project-refused" {
		t.Errorf("got %+v", problems)
	}
}
