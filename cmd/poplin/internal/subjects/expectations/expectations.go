// Package expectations is the daemon's part of Expectations. A node holds back a revision that breaks one. But it runs its
// first revision, an acknowledged one, and one with a new Expectation that has never held. This package reports those.
//
//	rules/   the proof; see package subjects
package expectations

import (
	"fmt"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/expectations/rules"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Subject is the entry of Expectations in the daemon's list.
var Subject = contract.Subject{Layer: contract.Workloads, Open: open}

func open(p contract.Process) contract.Part {
	return contract.Part{Connect: func(contract.Node) contract.Connected {
		r := &reporter{documents: p.Documents}
		return contract.Connected{Components: []contract.Component{{Problems: r.problems}}}
	}}
}

// reporter proves each running revision once.
type reporter struct {
	documents *revision.Follower

	mu     sync.Mutex
	proven *schema.Config
	found  []record.Problem
}

func (r *reporter) problems(round.Snapshot) []record.Problem {
	current := r.documents.Current()
	if current == nil {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if r.proven != current.Config {
		r.proven, r.found = current.Config, problemsOf(rules.Prove(current.Config, nil))
	}
	return append([]record.Problem(nil), r.found...)
}

// problemsOf returns a problem for the first error of each Expectation.
func problemsOf(errors schema.Diagnostics) (out []record.Problem) {
	for _, d := range errors {
		if len(out) > 0 && out[len(out)-1].Subject == d.Object {
			continue
		}

		out = append(out, record.Problem{
			Code: "expectation-failed", Subject: d.Object, What: fmt.Sprintf("the %s does not hold: %s", d.Object, d.Message),
			Remedy: fmt.Sprintf("correct the documents, or the Expectation (%s)", schema.Place{File: d.File, Line: d.Line}),
		})
	}
	return out
}
