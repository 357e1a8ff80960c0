package review

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

// Former says where the files of the revision from which a plan starts may be, besides in git.
type Former struct {
	Base    *Base  // or nil
	HostDir string // the directory of the daemon, or ""
}

// AddProjectFiles adds to a plan the Projects whose files change. Only the command can compare these:
// neither a daemon nor its state has more than the documents.
func AddProjectFiles(ctx context.Context, p *api.Plan, next source.Tree, former Former) {
	config := compose.ConfigOf(next.Files)
	projects := config.Projects
	if len(projects) == 0 {
		return
	}

	compare := failing("the documents are from standard input")
	var findings []compose.Finding
	if next.Resolved != "" {
		work := clone.OpenWorkTree(ctx, next.Resolved)
		compare = former.comparison(ctx, p.From, next, work)
		for _, d := range append(compose.CheckProjects(ctx, next, projects, work), secrets.Check(next.Resolved, config, work)...) {
			p.Notes = append(p.Notes, noteOf(d, "a project"))
		}
		p.Errors = slices.Concat(p.Errors, secrets.CheckDelivery(next.Resolved, projects, work))
		findings = compose.CheckData(projects, work.ReadFile)
	}

	var found []api.Consequence
	for _, project := range projects {
		found = append(found, compareFiles(project, runningNodes(p, project), compare)...)
		found = append(found, compareEncrypted(project, compare)...)
	}

	insertWarnings(p, found)
	addLostData(p, projects, compare)
	addRefusals(p, findings)
	if len(found) == 0 {
		return
	}

	// For equal documents, a daemon answers with the name of its own revision.
	p.Revision = next.Label()
	if strings.HasSuffix(p.Revision, p.From) && (len(found[0].Names) > 0 || found[0].Project == nil) {
		p.Revision += "+edits"
	}
	if former.Base != nil && p.HeldBack == "" && p.Rollout == "" {
		p.Rollout = "at once"
	}
}

// UndeliveredPasswords returns the errors of secrets.CheckDelivery, for a plan that compares no files.
func UndeliveredPasswords(ctx context.Context, tree source.Tree) schema.Diagnostics {
	projects := compose.ProjectsOf(tree.Files)
	if len(projects) == 0 || tree.Resolved == "" {
		return nil
	}
	return secrets.CheckDelivery(tree.Resolved, projects, clone.OpenWorkTree(ctx, tree.Resolved))
}

// noteOf returns a diagnostic as a note. refused is what hosts refuse if it is an error.
func noteOf(d schema.Diagnostic, refused string) string {
	if d.Severity == schema.Error {
		return "hosts will refuse " + refused + ": " + strings.Replace(d.String(), "error: ", "", 1)
	}
	return d.String()
}

// insertWarnings adds consequences after the warnings of a plan.
func insertWarnings(p *api.Plan, warnings []api.Consequence) {
	end := slices.IndexFunc(p.Consequences, func(c api.Consequence) bool { return c.Severity == api.Info })
	if end < 0 {
		end = len(p.Consequences)
	}
	p.Consequences = slices.Insert(p.Consequences, end, warnings...)
}

// runningNodes returns the nodes that have a Project both before and after a plan.
func runningNodes(p *api.Plan, project *schema.Project) []string {
	nodes := slices.Clone(project.Nodes)
	for _, c := range p.Consequences {
		if c.Project != nil && c.Project.Action == "added" && c.Project.Name == project.Meta.Name.String() {
			nodes = slices.DeleteFunc(nodes, func(node string) bool { return slices.Contains(c.Project.Nodes, node) })
		}
	}
	return nodes
}

// compareFiles returns one consequence, or none if nothing changes on the nodes.
func compareFiles(project *schema.Project, nodes []string, compare comparison) []api.Consequence {
	if len(nodes) == 0 {
		return nil
	}

	name := project.Meta.Name.String()
	c := api.Consequence{Severity: api.Warning, Project: &api.ProjectChange{Name: name, Action: "changed", Nodes: nodes}}

	switch files, err := compare.changed(project.Path); {
	case err != nil:
		c.Project.Action = "unknown"
		c.What = schema.Printable(fmt.Sprintf("project %s may change on %s; its files were not compared: %v", name, record.JoinNames(nodes), err))
	case len(files) == 0:
		return nil
	default:
		c.What = fmt.Sprintf("project %s is changed on %s: %s", name, record.JoinNames(nodes), schema.Plural(len(files), "file"))
		c.Names = lists.Map(files, schema.Printable)
	}
	return []api.Consequence{c}
}

// compareEncrypted returns a consequence for each encrypted file that changes.
func compareEncrypted(project *schema.Project, compare comparison) (found []api.Consequence) {
	if !project.Decrypt {
		return nil
	}

	files, _ := compare.changed(project.Path) // compareFiles reports the error
	for _, file := range lists.Filter(files, func(file string) bool { return sops.PlainName(file) != "" }) {
		before, _ := compare.readFormer(file) // it may be new
		after, _ := compare.readNext(file)

		if change := secrets.Compare(file, before, after); change != "" {
			what := schema.Printable(fmt.Sprintf("project %s: %s %s", project.Meta.Name, file, change))
			found = append(found, api.Consequence{Severity: api.Warning, What: what})
		}
	}
	return found
}

// comparison has the files of two revisions.
type comparison struct {
	// changed returns the changed files below a folder.
	changed              func(folder string) ([]string, error)
	readFormer, readNext compose.ReadFile
	// formerDocuments is nil if the former revision is not here.
	formerDocuments func() (source.Tree, error)
}

func failing(reason string) comparison {
	return comparison{changed: func(string) ([]string, error) { return nil, errors.New(reason) }}
}

// commitLabel matches the name of a revision that is a commit, see source.Tree.Label.
var commitLabel = regexp.MustCompile(`(?:^|@)([0-9a-f]{7,64})$`)

// comparison finds the files of the revision with the name from.
func (f Former) comparison(ctx context.Context, from string, next source.Tree, work *clone.WorkTree) comparison {
	withDirectory := func(tree source.Tree) comparison {
		former := clone.OpenWorkTree(ctx, tree.Resolved)
		return comparison{
			changed:    func(folder string) ([]string, error) { return work.ChangedFrom(former, folder) },
			readFormer: former.ReadFile, readNext: work.ReadFile,
			formerDocuments: func() (source.Tree, error) { return tree, nil },
		}
	}

	if f.Base != nil && !f.Base.IsCommit() {
		return withDirectory(f.Base.first)
	}

	if match := commitLabel.FindStringSubmatch(from); match != nil {
		if commit, err := git(ctx, next.Resolved, "rev-parse", "--verify", "--quiet", match[1]+"^{commit}"); err == nil {
			return comparison{
				changed:    func(folder string) ([]string, error) { return work.ChangedSince(ctx, commit, folder) },
				readFormer: work.ReaderOf(ctx, commit), readNext: work.ReadFile,
				formerDocuments: func() (source.Tree, error) { return f.documentsOf(ctx, commit, next.Resolved) },
			}
		}
	}

	if f.HostDir != "" {
		if delivered, err := source.Read(f.HostDir); err == nil && delivered.Label() == from {
			return withDirectory(delivered)
		}
	}
	return failing("those of " + from + " are not here; use --base in a clone")
}

// documentsOf returns the documents that a commit has at the path of dir.
func (f Former) documentsOf(ctx context.Context, commit, dir string) (source.Tree, error) {
	if f.Base != nil && f.Base.first.Revision == commit {
		return f.Base.first, f.Base.err
	}

	gitDir, path, err := locate(ctx, dir)
	if err != nil {
		return source.Tree{}, err
	}
	return gitsync.ReadCommit(ctx, gitDir, commit, path)
}

// AddClosedPorts warns of the published ports of Projects that clients do not reach. It names only those that the change
// concerns, so it must run after AddProjectFiles.
func (c *Change) AddClosedPorts(ctx context.Context, p *api.Plan, next source.Tree) {
	if next.Resolved == "" {
		return
	}

	work := sync.OnceValue(func() *clone.WorkTree { return clone.OpenWorkTree(ctx, next.Resolved) })
	projects := consequence.Projects{
		After: c.next.Config,
		Published: func(project *schema.Project) []consequence.PublishedPort {
			return compose.ReadPublished(next.Resolved, project, work())
		},
		IsDeployed: func(project *schema.Project, node string) bool { return isDeployed(p, project, node) },
	}
	if c.base != nil {
		projects.Before = c.base.Config
	}

	var found []api.Consequence
	for _, rules := range subjects.Plans.Rules {
		if rules.ComparePublished != nil {
			found = append(found, rules.ComparePublished(projects)...)
		}
	}

	insertWarnings(p, found)
	if len(found) > 0 && c.base != nil && p.HeldBack == "" && p.Rollout == "" {
		p.Rollout = "at once"
	}
}

// isDeployed reports whether a plan adds or changes a Project on a node.
func isDeployed(p *api.Plan, project *schema.Project, node string) bool {
	return slices.ContainsFunc(p.Consequences, func(c api.Consequence) bool {
		return c.Project != nil && c.Project.Name == project.Meta.Name.String() && slices.Contains(c.Project.Nodes, node)
	})
}
