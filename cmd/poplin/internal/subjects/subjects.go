// Package subjects has the portable list of the subjects. A subject is a feature with a folder of its own below this one.
// It has up to three parts:
//
//	folder         part                                    types                            list
//	SUBJECT/rules  what a revision changes, and may not    guard.Rules, consequence.Rules   this package
//	SUBJECT/view   its part of `poplin status` or `wait`   display.View                     this package
//	SUBJECT        what works beside the daemon's rounds   contract.Subject                 daemon/subjects.go
//
// Rules and views are separate packages because they must compile for macOS, where there is no daemon.
// No stage imports a subject or a list: the daemon and the commands pass Guards and Plans to the stages.
package subjects

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	expectationsrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/expectations/rules"
	firewallrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	firewallview "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	membersrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/rules"
	meshrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh/rules"
	policiesaccess "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	policiesrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/rules"
	policiesview "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/view"
	projectsrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/rules"
	projectsview "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/view"
	webrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/web/rules"
	webview "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/web/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// subject has the portable parts of a subject. Each may be missing.
type subject struct {
	guards guard.Rules
	plan   consequence.Rules
	view   display.View
}

// list has all subjects. A plan lists consequences in this order, and admission names the first reason of a kind.
var list = []subject{
	{guards: meshrules.Guards, plan: meshrules.Plan},
	{guards: projectsrules.Guards, plan: projectsrules.Plan, view: projectsview.View},
	{guards: policiesrules.Guards, plan: policiesrules.Plan, view: policiesview.View},
	{guards: webrules.Guards, plan: webrules.Plan, view: webview.View},
	{plan: membersrules.Plan},
	{guards: firewallrules.Guards, plan: firewallrules.Plan, view: firewallview.View},
	{guards: expectationsrules.Guards, plan: expectationsrules.Plan},
}

// Guards is what the subjects add to the decision about a revision.
var Guards guard.Subjects = lists.Map(list, func(s subject) guard.Rules { return s.guards })

// Firewalls gives package reach the firewalls of the hosts.
var Firewalls reach.Firewalls = firewallrules.FilterOf

// Assume returns the networks of two revisions from their documents alone, with the same stand-ins for containers.
func Assume(before, after *schema.Config) (first, second *reach.Network) {
	if len(after.Cluster.RuntimePods) > 0 {
		before, after = policiesaccess.WithContainers(before, after)
	}
	return reach.Assume(before, Firewalls), reach.Assume(after, Firewalls)
}

// Plans is what the subjects add to plans.
var Plans = consequence.Subjects{
	Rules: lists.Map(list, func(s subject) consequence.Rules { return s.plan }), Guards: Guards, Firewalls: Firewalls,
}

// Views returns the subjects' parts of `poplin status`, in the order of the help text.
func Views() []display.View {
	views := lists.Map(list, func(s subject) display.View { return s.view })
	views = slices.DeleteFunc(views, func(v display.View) bool { return v.Name == "" })
	slices.SortFunc(views, func(a, b display.View) int { return a.Position - b.Position })
	return views
}
