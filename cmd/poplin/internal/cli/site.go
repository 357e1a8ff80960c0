package cli

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strconv"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

const siteAddHelp = `Write the documents that run a compose project on a node, and serve it as
https://NAME/: a Project, a Service and an Ingress. DIR is the directory of your
documents, by default the current one. No host changes until you push.

A project below DIR stays where it is. A compose file elsewhere is copied, if it
needs no other files. Its .env stays out of git. If the service publishes its
port on the host, a second compose file takes that back.

The command asks for --service, --port and --node only if there is a choice.
It can be repeated, and changes nothing that you have written or edited.`

func newSiteCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "site",
		Short:   "Write the documents of web sites",
		Example: "  poplin site add shop.example.com --compose ~/shop/compose.yaml",
		Args:    cobra.NoArgs,
	}
	c.AddCommand(newSiteAddCommand())
	return c
}

func newSiteAddCommand() *cobra.Command {
	var site scaffold.Site
	c := &cobra.Command{
		Use:   "add NAME --compose PATH [DIR]",
		Short: "Serve a compose project as a web site with HTTPS",
		Long:  siteAddHelp,
		Example: `  poplin site add shop.example.com --compose ~/shop/compose.yaml
  poplin site add wiki.example.com --compose compose/wiki --user ada --node nas`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case site.Compose == "":
				return errors.New("--compose is required: the compose file, or its directory")
			case site.User == "" && c.Flags().Changed("user"):
				return errors.New("--user is empty")
			}

			site.Host = args[0]
			site.Login = os.Getenv(remote.Variable)
			site.Sudo, _ = strconv.ParseBool(os.Getenv(cmdutil.VariableOf(cmdutil.SudoFlag))) // false if it is not set
			site.Password = func() (string, error) { return readPassword(c) }

			err := site.Add(c.Context(), cmdutil.DirOrCurrent(args[1:]), c.OutOrStdout())
			if errors.As(err, new(*api.InvalidError)) || errors.As(err, new(*fs.PathError)) {
				return exit.FromDaemon(err)
			}
			return err
		},
	}

	flags := c.Flags()
	flags.StringVar(&site.Compose, "compose", "", "`PATH` of the compose file, or of its directory")
	flags.StringVar(&site.Service, "service", "", "service of the compose file that answers visitors")
	flags.Uint16Var(&site.Port, "port", 0, "`port` in its container that serves plain HTTP")
	flags.StringVar(&site.Node, "node", "", "node that runs the project, and keeps its data")
	flags.StringVar(&site.Project, "project", "", "`name` of the project (default: the one that compose gives it)")
	flags.StringVar(&site.User, "user", "", "admit only this `name`; the password is asked for, or read from standard input")
	return c
}

// readPassword asks twice on a terminal, and otherwise reads a line.
func readPassword(c *cobra.Command) (string, error) {
	in, ok := c.InOrStdin().(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return cmdutil.ReadLine(c.InOrStdin())
	}

	var typed [2]string
	for i, prompt := range []string{"Password: ", "Again: "} {
		display.Printf(c.ErrOrStderr(), "%s", prompt)
		line, err := readHidden(c.Context(), int(in.Fd()))
		if display.Printf(c.ErrOrStderr(), "\n"); err != nil {
			return "", err
		}
		typed[i] = line
	}

	if typed[0] != typed[1] {
		return "", errors.New("the passwords differ")
	}
	return typed[0], nil
}

// readHidden reads a line without showing it. Ctrl-C ends ctx, but not the read.
func readHidden(ctx context.Context, terminal int) (string, error) {
	state, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}

	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(terminal)
		done <- err
	}()

	select {
	case err := <-done:
		return string(line), err
	case <-ctx.Done():
		return "", errors.Join(context.Cause(ctx), term.Restore(terminal, state))
	}
}
