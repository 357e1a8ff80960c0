package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

const execHelp = `Run a command in the first running container of a service, or else a shell.
SERVICE may be left out if the project has only one, or name a replica: web-2.

The command gets a terminal if your input and output are one. Its arguments pass
through no shell. The exit code is that of the command, or 125 if no container
was reached.

If the connection or this program ends first, the command gets SIGHUP, as in a
terminal that is closed. Start it with nohup if it must run on.`

func newExecCommand() *cobra.Command {
	var process deploy.ExecOptions
	var isPlain bool

	c := &cobra.Command{
		Use: "exec PROJECT [SERVICE] [-- COMMAND…]", Short: "Run a command or a shell in a container", Long: execHelp,
		Example: `  poplin project exec shop web
  poplin project exec shop db -- pg_dump -U postgres shop >shop.sql`,
		Args: checkExecArguments,
	}
	c.Flags().StringVarP(&process.User, "user", "u", "", "run as this `user` of the container")
	c.Flags().BoolVarP(&isPlain, "no-tty", "T", false, "give the command no terminal")

	// People type these out of habit. Both are the default.
	for name, letter := range map[string]string{"interactive": "i", "tty": "t"} {
		c.Flags().BoolP(name, letter, true, "has no effect")
		c.Flag(name).Hidden = true
	}
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return fmt.Errorf("%w; flags of the command belong after --", err)
	})

	onProject(c, oneNodeUsage, func(ctx context.Context, t *target, args []string) error {
		node, err := t.chooseOne(t.nodesWhere(mayHaveContainers), "runs")
		if err != nil {
			return err
		}

		// args lacks the project.
		services := min(len(args), 1)
		if c.ArgsLenAtDash() == 1 {
			services = 0
		}
		process.Command = args[services:]
		process.Terminal = !isPlain && t.readsTerminal() && t.writesTerminal()

		order := t.order(deploy.Exec, node)
		order.Service = cmp.Or(args[:services]...)
		order.Process = process
		return t.run(ctx, order, remote.Streams{In: t.input(), Out: c.OutOrStdout(), IsRaw: true, HasTerminal: process.Terminal})
	})

	// Only the command's own failure comes without a message.
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		err := run(c, args)
		if _, message := exit.Status(err); message != "" {
			return exit.With(exit.Exec, errors.New(message))
		}
		return err
	}
	return c
}

const oneNodeUsage = "the `node`, if several hosts run the project"

func checkExecArguments(c *cobra.Command, args []string) error {
	switch dash := c.ArgsLenAtDash(); {
	case len(args) == 0 || dash == 0:
		return errors.New("name a project")
	case dash > 2:
		return errors.New("only the project and a service stand before --")
	case slices.ContainsFunc(args, func(arg string) bool { return !utf8.ValidString(arg) }):
		return errors.New("an argument is not UTF-8; pass such data on standard input")
	}
	return nil
}

func (t *target) readsTerminal() bool {
	return t.input() != nil && term.IsTerminal(int(t.input().Fd()))
}

func (t *target) writesTerminal() bool {
	file, isFile := t.command.OutOrStdout().(*os.File)
	return isFile && term.IsTerminal(int(file.Fd()))
}
