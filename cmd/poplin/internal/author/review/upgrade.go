package review

import (
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/parser"
)

// Upgrade returns the plan for unchanged documents, from the previous release to this one. This release closes nothing, so
// the plan has only the errors of the documents.
//
// A change that closes something adds a consequence here. That names the line which keeps it open, and the previous release
// must accept that line.
func Upgrade(tree api.Tree) (api.Plan, error) {
	config, diagnostics := parser.New().Parse(tree.Files)
	if config == nil {
		return api.Plan{}, &api.InvalidError{Diagnostics: diagnostics}
	}

	return api.Plan{
		APIVersion: api.APIVersion, Kind: "Plan", From: "release " + record.PreviousRelease, Revision: "this release",
		Operations: []api.Operation{}, Errors: config.Unsafe,
		Notes: []string{"if a host has a release before " + record.PreviousRelease + ", more may close; see the changelog"},
	}, nil
}
