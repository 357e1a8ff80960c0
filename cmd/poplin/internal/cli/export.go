package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

func newExportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "export DIRECTORY OUTPUT",
		Short: "Copy the committed files, with links replaced",
		Long: "Write the files that the commit HEAD has below DIRECTORY to OUTPUT, and validate\n" +
			"them. Symbolic links are replaced by their targets in the commit. Files that git\n" +
			"ignores and uncommitted changes are left out.\n\n" +
			"OUTPUT must be new or empty. It is removed if the command fails. The exit code\n" +
			"is 3 if the documents are invalid, or if the commit lacks the target of a link.",
		Example: "  poplin export production /tmp/artifact",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, output := args[0], args[1]
			if entries, err := os.ReadDir(output); len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s exists and is not an empty directory; name a new one", output)
			}
			if err := os.MkdirAll(output, 0o755); err != nil {
				return exit.With(exit.Runtime, err)
			}

			err := export(cmd, dir, output)
			if err != nil {
				_ = os.RemoveAll(output) // the first error matters
			}
			return err
		},
	}
}

func export(cmd *cobra.Command, dir, output string) error {
	ctx := cmd.Context()
	answer, err := clone.Git(ctx, dir, "rev-parse", "--absolute-git-dir", "--show-toplevel", "--show-prefix", "--verify", "--quiet", "HEAD")
	lines := strings.Split(answer, "\n")
	if err != nil || len(lines) < 4 {
		return exit.With(exit.Runtime, fmt.Errorf("%s is not a directory in a git clone with a commit", dir))
	}
	gitDir, top, prefix, commit := lines[0], lines[1], lines[2], lines[3]

	submodules, err := gitsync.Export(ctx, gitDir, commit, prefix, output)
	if errors.As(err, new(*gitsync.RefusedError)) {
		return exit.With(exit.Invalid, err)
	}
	if err != nil {
		return exit.With(exit.Runtime, err)
	}

	for _, name := range submodules {
		display.Printf(cmd.ErrOrStderr(), "warning: the files of the submodule %s are left out\n", name)
	}

	switch changed, err := clone.OpenWorkTree(ctx, top).ChangedSince(ctx, commit, path.Clean(prefix)); {
	case err != nil:
		display.Printf(cmd.ErrOrStderr(), "warning: cannot look for uncommitted changes: %v\n", err)
	case len(changed) > 0:
		display.Printf(cmd.ErrOrStderr(), "warning: uncommitted changes in %s are left out, first in %s\n",
			schema.Plural(len(changed), "file"), changed[0])
	}

	tree, err := source.Read(output)
	if err != nil {
		return exit.With(exit.Invalid, err)
	}
	return validate.Tree(ctx, cmd.OutOrStdout(), dir, tree, "text", false)
}
