// Package review is `poplin plan --base`: it says what a change of the documents means, without a node.
// It takes the consequences from package plan and the decision from package admission, as the plan of a node does.
//
//	base.go     finds the earlier documents in a directory or a commit
//	review.go   compares the two revisions
//	projects.go compares the files and published ports of Projects, also for the plan of a node
//	data.go     finds the data that services of Projects would lack or share
//	upgrade.go  compares what two releases make of the same documents
//	state.go    moves the state of a node to the base, which adds containers and a host
package review

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// Change is a pair of valid revisions.
type Change struct {
	base, next *revision.Revision // base is nil if the change adds the first documents
	history    history.Log        // that of a node which has followed each commit; only read if it matters
	notes      []string
}

// New parses both revisions. If nodes would reject the next one, the error is an *api.InvalidError.
func New(base *Base, next api.Tree) (*Change, error) {
	p := parser.New() // unchanged documents keep their pointers, which makes comparisons cheap

	config, warnings := p.Parse(next.Files)
	if config == nil {
		return nil, &api.InvalidError{Diagnostics: warnings}
	}
	c := &Change{next: &revision.Revision{Config: config, ID: next.Revision, Digest: next.Digest, Files: next.Files}}

	pull, stop := iter.Pull2(base.trees)
	defer stop()
	earlier := reader{parser: p, pull: pull, target: config, isDirectory: !base.IsCommit()}

	first, err := earlier.next()
	if err != nil {
		return nil, err
	}

	c.notes = base.notes
	if c.base = first.Revision; first.skipped != "" {
		c.notes = append(c.notes, fmt.Sprintf("nodes reject %s, so the plan starts from the last commit that they accept", first.skipped))
	}
	c.noteWarnings(first.warnings, append(warnings, hostfit.Warnings(config)...))

	if c.base == nil {
		return c, nil
	}
	if strings.HasSuffix(next.Revision, c.base.ID) && next.Digest != c.base.Digest {
		c.next.ID += "+edits" // they are not committed yet
	}

	if len(admission.Check(subjects.Guards, nil, admission.Documents{Config: c.base.Config}, admission.Documents{Config: config})) > 0 {
		c.history = earlier.history(c.base)
	}
	return c, nil
}

// reader parses the trees of a Base.
type reader struct {
	parser *parser.Parser
	pull   func() (source.Tree, error, bool)
	target *schema.Config // the new revision. Nodes that can follow it reject those of another cluster.
	// isDirectory says that the base is no earlier commit, so it may describe another cluster.
	isDirectory bool
}

type parsed struct {
	*revision.Revision // nil if the tree has no documents
	warnings           schema.Diagnostics
	skipped            string // the first of the invalid revisions that came before it, or ""
}

// next returns the next revision that nodes do not reject. If there is none, the error is about the first.
func (r reader) next() (out parsed, first error) {
	for {
		tree, err, ok := r.pull()
		switch {
		case !ok, errors.As(first, new(*api.InvalidError)) && errors.Is(err, source.ErrEmpty):
			return parsed{}, first
		case errors.Is(err, source.ErrEmpty):
			return out, nil
		case errors.Is(err, source.ErrRefused):
			err = rejected(err.Error())
		case err != nil:
			return parsed{}, err
		default:
			if out.Revision, out.warnings, err = r.parse(tree); err == nil {
				return out, nil
			}
		}

		if first == nil {
			out.skipped, first = tree.Label(), err
		}
	}
}

// parse returns a revision with its warnings. For one of another cluster, the error is that of the target.
func (r reader) parse(tree source.Tree) (*revision.Revision, schema.Diagnostics, error) {
	config, diagnostics := r.parser.Parse(tree.Files)
	if config == nil {
		return nil, nil, rejected(diagnostics.FirstError())
	}
	if errs := admission.CheckCluster(config, r.target); len(errs) > 0 && !r.isDirectory {
		errs[0].Message = fmt.Sprintf("the base belongs to cluster %q, and its nodes reject documents with another name; "+
			"to compare two clusters, give a directory as the base", config.Cluster.Meta.Name.Name)
		return nil, nil, &api.InvalidError{Diagnostics: errs}
	}

	diagnostics = append(diagnostics, hostfit.Warnings(config)...)
	return &revision.Revision{Config: config, ID: tree.Label(), Digest: tree.Digest, Files: tree.Files}, diagnostics, nil
}

func rejected(reason string) error {
	return errors.New("nodes reject these documents, so name the revision that they follow: " + reason)
}

// history describes the commits up to the newest one, as a node would have.
func (r reader) history(newest *revision.Revision) (log history.Log) {
	for {
		previous, err := r.next()
		if err != nil || previous.Revision == nil {
			return log
		}

		e := api.HistoryEntry{Revision: newest.ID, Digest: newest.Digest, Outcome: api.OutcomeApplied}
		log = append(log, history.Describe(e, previous.Digest, changes.Between(previous.Config, newest.Config)))
		newest = previous.Revision
	}
}

// noteWarnings notes the warnings of `poplin validate` that the change adds. Their lines may have moved.
func (c *Change) noteWarnings(before, after schema.Diagnostics) {
	const maxWarnings = 5
	type key struct{ object, message string }

	known := map[key]bool{}
	for _, d := range before {
		known[key{d.Object, d.Message}] = true
	}

	added := slices.DeleteFunc(after, func(d schema.Diagnostic) bool {
		return d.Severity == schema.Error || known[key{d.Object, d.Message}]
	})
	for _, d := range added[:min(len(added), maxWarnings)] {
		c.notes = append(c.notes, strings.Replace(d.String(), "warning: ", "", 1))
	}
	if n := len(added) - maxWarnings; n > 0 {
		c.notes = append(c.notes, fmt.Sprintf("`poplin validate` lists %s", schema.Plural(n, "more new warning")))
	}
}

// Plan returns what follows from the documents alone. It has no node, and no operations.
func (c *Change) Plan() api.Plan {
	p := api.Plan{APIVersion: api.APIVersion, Kind: "Plan", Revision: c.next.ID, Operations: []api.Operation{}}
	p.Errors = slices.Concat(c.next.Config.Unsafe, subjects.Plans.Errors(c.next.Config, nil))

	switch {
	case c.base == nil:
		p.Consequences = firstConsequences(c.next.Config)
		p.Notes = c.notes
	case c.isOtherCluster():
		other := consequence.Harmful("the documents are of the cluster %s, so the nodes of %s reject them",
			c.next.Config.Cluster.Meta.Name.Name, c.base.Config.Cluster.Meta.Name.Name)
		p.From, p.Notes = c.base.ID, c.notes
		p.Consequences = slices.Insert(plan.CompareDocuments(subjects.Plans, c.base.Config, c.next.Config), 0, other)
		return p
	default:
		p.From, p.Consequences = c.base.ID, plan.CompareDocuments(subjects.Plans, c.base.Config, c.next.Config)
		before, after := subjects.Assume(c.base.Config, c.next.Config)
		plan.AddConnections(&p, before, after)
		c.decide(&p)
		c.complete(&p)
	}

	p.Notes = append(p.Notes, "without --state, containers and the hosts are not known; a host may still hold the revision back")
	return p
}

func (c *Change) isOtherCluster() bool {
	return len(admission.CheckCluster(c.base.Config, c.next.Config)) > 0
}

// firstConsequences describes documents that replace none, and so take nothing away.
func firstConsequences(c *schema.Config) []api.Consequence {
	const warning = "the base has no documents at this path, so all count as new; " +
		"if the directory has moved, give a copy of the former one as the base"

	list := plan.CompareDocuments(subjects.Plans, &schema.Config{Cluster: c.Cluster}, c)
	list = slices.DeleteFunc(list, func(c api.Consequence) bool { return c.Severity == api.Harmful })
	return slices.Insert(list, 0, api.Consequence{What: warning, Severity: api.Warning})
}

// decide says what a node does that is a member before and after the change.
func (c *Change) decide(p *api.Plan) {
	before, after := c.base.Config, c.next.Config
	node := admission.Node{
		Name: "any", Subjects: subjects.Guards, History: c.history,
		Accepted: []admission.Documents{{Config: before, Digest: c.base.Digest}},
	}

	for _, n := range slices.Concat(before.Nodes, after.Nodes) {
		if name := n.Meta.Name.Name; rollout.IsMember(before, name) && rollout.IsMember(after, name) {
			node.Name = name
			break
		}
	}

	decision := node.Decide(admission.Documents{Config: after, Digest: c.next.Digest})
	p.HeldBack = decision.HeldBack.String()

	switch {
	case decision.Network != "" && rollout.Forced(before, after):
		p.Rollout = "forced"
	case decision.Network != "":
		p.Rollout = "on probation"
	}
}

// complete adds what every plan against a base has.
func (c *Change) complete(p *api.Plan) {
	switch {
	case p.Rollout == "at once" && (p.HeldBack != "" || p.InSync()):
		p.Rollout = ""
	case p.HeldBack == "" && p.Rollout == "" && !p.InSync():
		p.Rollout = "at once"
	}

	if p.HeldBack == "" && len(c.history) > 0 {
		p.Notes = append(p.Notes, "the change undoes a recent commit, so only nodes that have not followed that commit hold it back")
	}
	p.Notes = append(p.Notes, c.notes...)
}
