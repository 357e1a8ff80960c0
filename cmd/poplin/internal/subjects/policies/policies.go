// Package policies is the daemon's part of NetworkPolicy: it reports what the rules deny. reconciler/policy computes those rules.
//
//	denials.go, denial_log.go   what NetworkPolicy denies
//	lasting_denials.go          pods that it keeps denying
//	open_connections.go         connections that it has not checked since they were made
//	verdicts.go                 whether a revision would deny them
//	survey.go, absent.go        the same for all nodes, and the containers that a Service lacks
//	access/                     who gains or loses access by a revision
//	rules/, view/               see package subjects
package policies

import "github.com/poplin-net/poplin/cmd/poplin/internal/rounds"

// Components returns the parts that work beside the rounds.
func (s *Survey) Components() []rounds.Component {
	d := s.Denials
	return []rounds.Component{{Run: d.Run, Prepare: d.Prepare, Describe: d.Describe, Problems: d.Problems, Answer: s.Answer}}
}
