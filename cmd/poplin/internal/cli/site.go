package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

const siteAddHelp = `Write the documents that run a compose project on a node, and serve it as
https://NAME/: a Project, a Service and an Ingress. DIR is the directory of your
documents, by default the current one. No host changes until you push.

A project below DIR stays where it is. A compose file elsewhere is copied, if it
needs no other files. Passwords in it move to .env, which stays out of git
unless you add --encrypt. Git also ignores the data of writable mounts. A second
compose file takes the site's port off the host, and binds the others to
127.0.0.1. A NetworkPolicy admits only the proxies and the project's own pods.

The command asks for --service, --port and --node only if there is a choice.
Each takes one value. The command can be repeated, and changes no file outside
of DIR.

For a site that has a password, --user adds a user, and needs no --compose. It
replaces no password: to change one, first delete its line in the Secret.`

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
	var given siteFlags
	var isEncrypted bool

	c := &cobra.Command{
		Use:   "add NAME --compose PATH [DIR]",
		Short: "Serve a compose project as a web site with HTTPS",
		Long:  siteAddHelp,
		Example: `  poplin site add shop.example.com --compose ~/shop/compose.yaml
  poplin site add wiki.example.com --compose compose/wiki --user ada --node nas
  poplin site add wiki.example.com --user bob --user eve`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			if err := given.check(); err != nil {
				return err
			}

			site.Users = given.values("user")
			site.Publish = given.values("publish")
			site.SharedNetworks = given.values("share-network")
			site.Host = args[0]
			site.Login = os.Getenv(remote.Variable)
			site.Sudo, _ = strconv.ParseBool(os.Getenv(cmdutil.VariableOf(cmdutil.SudoFlag))) // false if it is not set
			site.Passwords = func(users []string) ([]string, error) {
				passwords, err := readPasswords(c, users)
				if slices.ContainsFunc(passwords, isUndecodable) {
					return nil, errors.New("a password has bytes that are not UTF-8 text, so no browser could send it; give it in UTF-8")
				}
				return passwords, err
			}

			dir := cmdutil.DirOrCurrent(args[1:])
			if isEncrypted {
				site.Encrypt = func(files map[string]string) error { return encrypt(c, dir, files) }
			}

			err := site.Add(c.Context(), dir, c.OutOrStdout())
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
	flags.String("user", "", "`name` of a user to admit, repeatable; passwords are asked for, or read from standard input")
	flags.String("publish", "", "`port` of the host in the compose file to open to everybody, such as 2222 or 53/udp; repeatable")
	flags.String("share-network", "", "external Docker `network` to keep, whose containers pass by the policy; repeatable")
	given = recordSiteFlags(flags)
	flags.BoolVar(&isEncrypted, "encrypt", false, "commit env files and secrets encrypted; needs sops, and asks the node for its key")
	c.SetFlagErrorFunc(explainPort)
	return c
}

// explainPort names the range of --port. pflag says "must be a non-negative integer" also for one that is too large.
func explainPort(_ *cobra.Command, err error) error {
	if invalid, is := errors.AsType[*pflag.InvalidValueError](err); is && invalid.GetFlag().Name == "port" {
		return fmt.Errorf("--port must be a number from 1 to 65535, but is %q", invalid.GetValue())
	}
	return err
}

func encrypt(c *cobra.Command, dir string, files map[string]string) error {
	code, message := exit.Status(secrets.Job{Dir: dir, New: files}.Run(c))
	if code == exit.Done {
		return nil
	}

	const remedy = "Hosts do not get the passwords yet; remove the cause, and repeat this command before you push"
	return exit.With(code, errors.New(message+"\n"+remedy))
}

// isUndecodable reports whether a text is in another encoding than UTF-8, or was damaged UTF-16.
func isUndecodable(s string) bool { return strings.ContainsAny(s, "\x00\ufffd") } // U+FFFD also matches invalid bytes

// readPasswords asks for that of each user on a terminal, and otherwise reads a line for each.
func readPasswords(c *cobra.Command, users []string) (passwords []string, err error) {
	in, ok := c.InOrStdin().(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return readPasswordLines(c.InOrStdin(), len(users))
	}

	for _, user := range users {
		if len(users) > 1 {
			display.Printf(c.ErrOrStderr(), "User %s\n", user)
		}

		password, err := askPassword(c, in)
		if err != nil {
			return nil, err
		}
		passwords = append(passwords, password)
	}
	return passwords, nil
}

// readPasswordLines waits for the end of the input only if it needs several lines, because their encoding is that of the whole.
func readPasswordLines(in io.Reader, count int) ([]string, error) {
	if count == 1 {
		return []string{cmdutil.ReadLine(in)}, nil
	}

	content, err := io.ReadAll(io.LimitReader(in, source.MaxFile))
	if err != nil {
		return nil, fmt.Errorf("standard input: %w", err)
	}
	return lists.Map(strings.Split(string(text.Decode(content)), "\n"), strings.TrimSpace), nil
}

// askPassword asks twice.
func askPassword(c *cobra.Command, in *os.File) (string, error) {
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
