// Package validate implements `poplin validate`.
package validate

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// Result is the JSON output of validate.
type Result struct {
	APIVersion  string             `json:"apiVersion"`
	Kind        string             `json:"kind"`
	Valid       bool               `json:"valid"`
	Diagnostics schema.Diagnostics `json:"diagnostics"`
	Summary     validationSummary  `json:"summary"`
}

type validationSummary struct {
	schema.Counts
	Errors   int `json:"errors"`
	Warnings int `json:"warnings"`
}

func NewCommand() *cobra.Command {
	output := "text"
	var strict bool
	cmd := &cobra.Command{
		Use:   "validate DIR",
		Short: "Check the documents of a directory",
		Long: "Check all documents below DIR, and print errors and warnings with file, line and\n" +
			"column. This needs no daemon and no privileges.\n" + cmdutil.StdinUsage + "\n" +
			"The input must be the whole tree, including the Cluster document.\n\n" +
			"The exit code is 3 if there are errors: a node would reject the documents, hold\n" +
			"them back as unsafe, or refuse the files of a Project. A password that git\n" +
			"would keep in plain text is an error, too, and so is an Expectation that does\n" +
			"not hold.",
		Example: "  poplin validate examples/quickstart\n  poplin validate --strict -o json .\n  kustomize build . | poplin validate -",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			tree, err := cmdutil.ReadSource(cmd, args[0])
			if err == nil {
				return Tree(cmd.Context(), cmd.OutOrStdout(), args[0], tree, output, strict)
			}

			unreadable := schema.Diagnostics{{Severity: schema.Error, Width: 1, Message: err.Error()}}
			switch output {
			case "json":
				return errors.Join(err, WriteRefusal(cmd.OutOrStdout(), unreadable))
			case "github":
				WriteAnnotations(cmd.OutOrStdout(), args[0], unreadable)
				code, _ := exit.Status(err)
				return exit.Silently(code) // a line of the message could be another command
			}
			return err
		},
	}
	cmd.Flags().VarP(cmdutil.Choice(&output, "text", "json", "github"), "output", "o",
		"output format: text, json, or github (annotations for GitHub Actions)")
	cmd.Flags().BoolVar(&strict, "strict", false, "treat warnings as errors (exit code 3), except those about files that hosts may not get")
	return cmd
}

// Tree checks the documents of a directory, and prints the result.
func Tree(ctx context.Context, out io.Writer, dir string, tree source.Tree, output string, strict bool) error {
	_, err := check(ctx, out, tree, options{dir: dir, output: output, strict: strict})
	return err
}

// Parse is like Tree with the default flags, and returns the documents if they are valid.
func Parse(ctx context.Context, out io.Writer, dir string, tree source.Tree) (*schema.Config, error) {
	return check(ctx, out, tree, options{dir: dir, output: "text"})
}

// options are the arguments of the command.
type options struct {
	dir, output string
	strict      bool
}

func check(ctx context.Context, out io.Writer, tree source.Tree, o options) (*schema.Config, error) {
	parser := parser.New()
	config, diagnostics := parser.Parse(tree.Files)
	diagnostics = slices.Concat(diagnostics, tree.Unsafe, tree.Warnings)
	if tree.Resolved != "" {
		diagnostics = append(diagnostics, checkComposeFiles(ctx, tree, config)...)
	}
	if config != nil {
		diagnostics = slices.Concat(diagnostics, hostfit.Warnings(config), subjects.Plans.Errors(config, publishedIn(ctx, tree)))
	}

	failsStrict := func(d schema.Diagnostic) bool { return !d.Advisory }
	valid := diagnostics.Errors() == 0 && (!o.strict || !slices.ContainsFunc(diagnostics, failsStrict))
	var err error
	switch o.output {
	case "json":
		err = writeValidation(out, parser.Counts(), diagnostics, valid)
	case "github":
		WriteAnnotations(out, o.dir, diagnostics)
		_, err = display.Printf(out, "%s\n", parser.Counts().Summary(diagnostics))
	default:
		diagnostics.WriteText(out, cmdutil.IsColourTerminal(out))
		_, err = display.Printf(out, "%s\n", parser.Counts().Summary(diagnostics))
	}
	if err != nil {
		return nil, exit.With(exit.Runtime, err)
	}
	if !valid {
		return nil, exit.Silently(exit.Invalid)
	}
	return config, nil
}

// publishedIn reads the ports that the Projects of a directory publish. It is nil for documents from standard input.
func publishedIn(ctx context.Context, tree source.Tree) consequence.Published {
	if tree.Resolved == "" {
		return nil
	}

	work := sync.OnceValue(func() *clone.WorkTree { return clone.OpenWorkTree(ctx, tree.Resolved) })
	return func(p *schema.Project) []consequence.PublishedPort {
		return compose.ReadPublished(tree.Resolved, p, work())
	}
}

// checkComposeFiles checks the compose files of a directory. config is nil if its documents are invalid.
func checkComposeFiles(ctx context.Context, tree source.Tree, config *schema.Config) schema.Diagnostics {
	if config == nil {
		config = compose.ConfigOf(tree.Files)
	}

	projects := config.Projects
	if len(projects) == 0 {
		return compose.Warnings(tree.Resolved)
	}

	work := clone.OpenWorkTree(ctx, tree.Resolved)
	var copied []string
	for _, p := range projects {
		origins, _ := work.Origins(p.Path) // CheckProjects reports the error
		copied = append(append(copied, p.Path), origins...)
	}

	found := append(compose.Warnings(tree.Resolved, copied...), compose.CheckProjects(ctx, tree, projects, work)...)
	for _, f := range compose.CheckData(projects, work.ReadFile) {
		found = append(found, f.Diagnostic)
	}
	return slices.Concat(found, secrets.Check(tree.Resolved, config, work), secrets.CheckDelivery(tree.Resolved, projects, work),
		secrets.CheckPlain(ctx, tree.Resolved, projects, work))
}

// WriteRefusal prints a validation that has failed, without counts of documents.
func WriteRefusal(out io.Writer, diagnostics schema.Diagnostics) error {
	return writeValidation(out, schema.Counts{ByKind: map[string]int{}, Ignored: map[string]int{}}, diagnostics, false)
}

func writeValidation(out io.Writer, counts schema.Counts, diagnostics schema.Diagnostics, valid bool) error {
	if diagnostics == nil {
		diagnostics = schema.Diagnostics{}
	}
	return display.WriteJSON(out, Result{
		APIVersion:  "poplin/v1alpha1",
		Kind:        "Validation",
		Valid:       valid,
		Diagnostics: diagnostics,
		Summary:     validationSummary{counts, diagnostics.Errors(), diagnostics.Warnings()},
	})
}
