package setup

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// initCall has a host draft the first documents. It knows its networks, and what its release can read.
const initCall remote.Procedure[initRequest, []schema.File] = "init"

type initRequest struct {
	Flags []string `json:"flags,omitempty"`
}

// runFor writes the documents of a cluster that starts on another host, and prepares the clone for the first commit.
func (f *initFlags) runFor(c *cobra.Command, h remote.Host, dir string) error {
	host, err := describeCall.Call(c.Context(), h, struct{}{})
	if err != nil {
		return cmdutil.RemoteError(h, err)
	}

	out := c.OutOrStdout()
	switch _, config, err := scaffold.ReadDocuments(dir); {
	case err == nil && host.Is(config.Node(host.Node)):
		display.Printf(out, "Kept the documents in %s, which have the Node %s already. To change a setting, edit them.\n", dir, host.Node)
	case err == nil:
		return exit.With(exit.Runtime, fmt.Errorf("%s already has the documents of a cluster; `poplin enroll` adds a host to it", dir))
	case !errors.Is(err, scaffold.ErrNoDocuments) && !errors.Is(err, source.ErrMissing):
		return exit.FromDaemon(err)
	case host.Setup.URL != "":
		return exit.With(exit.Runtime, fmt.Errorf("%s follows a repository already, so it belongs to a cluster; clone that one", host.Node))
	default:
		if err := f.writeDraftOf(c, h, dir); err != nil {
			return err
		}
	}

	err = errors.New(dir + " is in no git clone; run `git init` there, and repeat this command")
	if clone := provision.OpenClone(c.Context(), dir); clone != nil {
		err = clone.SignCommits(c.Context(), out)
	}
	if err != nil {
		display.Printf(c.ErrOrStderr(), "Warning: hosts deploy only signed commits, but %v\n", err)
	}

	writeRemoteSteps(out, h, dir)
	return nil
}

func (f *initFlags) writeDraftOf(c *cobra.Command, h remote.Host, dir string) error {
	files, err := initCall.Call(c.Context(), h, initRequest{Flags: cmdutil.GivenFlags(c)})
	if err != nil {
		return cmdutil.RemoteError(h, err)
	}

	// A host must not write git's hooks or a workflow.
	for _, file := range files {
		if !filepath.IsLocal(file.Path) || filepath.Ext(file.Path) != ".yaml" || strings.Contains("/"+file.Path, "/.") {
			return exit.With(exit.Runtime, fmt.Errorf("%s has sent %q, which is no document", h.Destination, file.Path))
		}
	}

	if _, err := cmdutil.ParseFiles(files); err != nil {
		return exit.With(exit.Runtime, fmt.Errorf("%w\nUse the release of Poplin that %s has", err, h.Destination))
	}
	return exit.With(exit.Runtime, writeFirstDocuments(c, dir, files))
}

func writeRemoteSteps(out io.Writer, h remote.Host, dir string) {
	display.Printf(out, "\nNext:\n\n")
	if filepath.Clean(dir) != "." {
		display.Printf(out, "  %s\n", text.Command("cd -- %s", dir))
	}

	display.Printf(out, "  %s\n", text.Command("export "+remote.Variable+"=%s", h.Destination))
	if h.Sudo {
		display.Printf(out, "  export %s=true\n", cmdutil.VariableOf(cmdutil.SudoFlag))
	}

	display.Printf(out, "  poplin site add shop.example.com --compose PATH\n")
	display.Printf(out, "  git add --all && git commit -m 'Start the cluster' && git push -u origin HEAD\n")
	display.Printf(out, "  poplin sync setup --deploy\n  poplin wait deployed\n")
}
