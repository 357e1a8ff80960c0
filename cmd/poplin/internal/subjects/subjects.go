// Package subjects lists the rules of all subjects. A subject is a feature with a folder of its own below this one.
// It has up to three parts, and each part is named in one list:
//
//	folder         part                                    contract          list
//	SUBJECT/rules  what a revision changes, and may not    contract.Rules    Rules, in this package
//	SUBJECT        what works beside the daemon's rounds   rounds.Component  daemon/component.go
//	SUBJECT/view   a part of `poplin status`               display.View      cli/status/views.go
//
// Rules and views are separate packages because they must compile for macOS, where there is no daemon.
// Admission, rollouts and the planner import this package, and no subject.
package subjects

import (
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	firewall "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	members "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/rules"
	mesh "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh/rules"
	policies "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/rules"
	projects "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/rules"
	web "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/web/rules"
)

// Rules has the rules of each subject. A plan lists effects in this order, and a guard names the first reason.
var Rules = []contract.Rules{
	mesh.Rules,
	projects.Rules,
	policies.Rules,
	web.Rules,
	members.Rules,
	firewall.Rules,
}
