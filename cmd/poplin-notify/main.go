// Command poplin-notify tells people about the alerts of a Poplin cluster. It runs without privileges, and reads them from
// the node's daemon. See docs/guides/notifications.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/build"
	"github.com/poplin-net/poplin/cmd/internal/journal"
	"github.com/poplin-net/poplin/cmd/internal/notify"
)

// release is set by the build of a package: -ldflags "-X main.release=1.2.3".
var release string

func version() string { return build.Version(release) }

// The exit codes other than 0.
const (
	exitRuntime = 1
	exitUsage   = 2
)

const defaultConfigDir = "/etc/poplin/notify"

const rootHelp = `Send a message when a Poplin cluster needs a person, and when it has recovered.

Set up the same targets on two hosts or more. Together they send each message
once.`

const setupHelp = `Add a target, send it a test message, and start poplin-notify.service.

The URL is a secret, so the command asks for it, or reads it from standard
input. It is saved only if the test succeeds, and replaces a target of the same
name. Hosts whose targets have the same name share the work.

  https://example.com/hook                  a webhook that gets JSON
  ntfy://ntfy.sh/TOPIC                      ntfy
  https://hooks.slack.com/services/T/B/KEY  Slack
  https://discord.com/api/webhooks/ID/KEY   Discord
  teams+https://WORKFLOW                    Teams
  telegram://BOT_ID:TOKEN@telegram?chats=CHAT_ID
  matrix://:TOKEN@HOST/?rooms=!ID:SERVER
  smtp://USER:PASSWORD@HOST:587/?from=ADDRESS&to=ADDRESS

The manual lists more services. Their URLs are those of the library shoutrrr.`

const setupExample = `  poplin-notify setup
  poplin-notify setup --name deployments --commits <url.txt
  poplin-notify setup --heartbeat`

// sendTestsCommand is the hidden command with which root has the program's user send test messages.
const sendTestsCommand = "send-tests"

// options are the directories of a host.
type options struct{ configDir, runDir, stateDir string }

type setupOptions struct {
	name               string
	commits, heartbeat bool
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	code := execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// execute runs the program, and returns its exit code.
func execute(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	// Errors of usage quote the arguments.
	for _, arg := range args {
		if strings.Contains(arg, "://") {
			fmt.Fprintf(stderr, "%s: a URL must not be an argument, because every user of the host can read those.\n"+
				"Run '%[1]s setup' without it, and type it when asked.\n", notify.Program)
			return exitUsage
		}
	}

	root := newRootCommand()
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)

	hasStarted := false
	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		err := c.ValidateFlagGroups()
		hasStarted = err == nil
		return err
	}

	switch err := root.ExecuteContext(ctx); {
	case err == nil:
		return 0
	case hasStarted:
		fmt.Fprintf(stderr, "%s: %v\n", notify.Program, err)
		return exitRuntime
	default:
		fmt.Fprintf(stderr, "%s: %v\nRun '%[1]s --help' for usage.\n", notify.Program, err)
		return exitUsage
	}
}

func newRootCommand() *cobra.Command {
	var o options
	root := &cobra.Command{
		Use: notify.Program, Short: "Send messages about the alerts of a Poplin cluster", Long: rootHelp,
		SilenceUsage: true, SilenceErrors: true,
		Version:           fmt.Sprint(version(), " ", runtime.Version(), " ", runtime.GOOS, "/", runtime.GOARCH),
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.PersistentFlags().StringVar(&o.configDir, "config-dir", defaultConfigDir, "`DIR` with settings.json")
	root.PersistentFlags().StringVar(&o.runDir, "run-dir", "/run/poplin", "`DIR` with the daemon's socket")

	root.AddCommand(newSetupCommand(&o), newRunCommand(&o), &cobra.Command{
		Use: "list", Short: "List the targets of this host", Args: cobra.NoArgs,
		RunE: o.onHost(func(_ *cobra.Command, h host, _ []string) error { return h.list() }),
	}, &cobra.Command{
		Use: "remove NAME|heartbeat", Short: "Remove a target or the heartbeat", Args: cobra.ExactArgs(1),
		RunE: o.onHost(func(c *cobra.Command, h host, args []string) error { return h.remove(c.Context(), args[0]) }),
	}, &cobra.Command{
		Use: "test", Short: "Send a test message to each target of this host", Args: cobra.NoArgs,
		RunE: o.onHost(func(c *cobra.Command, h host, _ []string) error {
			s, err := loadSettings(h.configDir)
			if err != nil {
				return err
			}
			return h.test(c.Context(), s)
		}),
	}, &cobra.Command{
		Use: notify.ImportCommand, Hidden: true, Args: cobra.NoArgs,
		RunE: o.onHost(func(c *cobra.Command, h host, _ []string) error {
			var s settings
			if json.NewDecoder(c.InOrStdin()).Decode(&s) != nil {
				return errors.New("the input is not JSON")
			}
			return h.setUp(c.Context(), s)
		}),
	}, &cobra.Command{
		Use: sendTestsCommand, Hidden: true, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var s settings
			if json.NewDecoder(c.InOrStdin()).Decode(&s) != nil {
				return errors.New("the input is not JSON")
			}
			return sendTests(c.Context(), s, o.runDir, c.OutOrStdout())
		},
	})
	return root
}

// onHost returns the action of a command that works with the settings of this host.
func (o *options) onHost(do func(c *cobra.Command, h host, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		h, err := openHost(*o, c.OutOrStdout())
		if err != nil {
			return err
		}
		return do(c, h, args)
	}
}

func newSetupCommand(o *options) *cobra.Command {
	var setup setupOptions
	c := &cobra.Command{
		Use: "setup", Short: "Add a target, and send it a test message", Long: setupHelp, Example: setupExample,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return errors.New("setup takes no arguments; it asks for the URL")
			}
			if c.Flags().Changed("name") {
				return checkName(setup.name)
			}
			return nil
		},
		RunE: o.onHost(func(c *cobra.Command, h host, _ []string) error {
			url, err := readURL(c.InOrStdin(), c.ErrOrStderr())
			if err != nil {
				return err
			}

			added, err := addition(url, setup)
			if err != nil {
				return err
			}
			if err := h.setUp(c.Context(), added); err != nil {
				return err
			}

			fmt.Fprintln(h.out, "At least two hosts need these settings, so that you also hear of a failure of one of them.")
			return nil
		}),
	}

	c.Flags().StringVar(&setup.name, "name", "", "`NAME` of the target (default: its kind)")
	c.Flags().BoolVar(&setup.commits, "commits", false, "also tell when all nodes have applied a commit")
	c.Flags().BoolVar(&setup.heartbeat, "heartbeat", false, "call the URL at least once a minute, and send it no messages")
	c.MarkFlagsMutuallyExclusive("heartbeat", "name")
	c.MarkFlagsMutuallyExclusive("heartbeat", "commits")
	return c
}

func newRunCommand(o *options) *cobra.Command {
	c := &cobra.Command{
		Use: "run", Short: "Follow the daemon and send the messages, as the unit does", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			// The other commands leave SIGINT alone, so that it ends a prompt.
			ctx, stop := signal.NotifyContext(c.Context(), os.Interrupt)
			defer stop()

			return run(ctx, *o, slog.New(journal.NewHandler(c.ErrOrStderr(), slog.LevelInfo)))
		},
	}

	c.Flags().StringVar(&o.stateDir, "state-dir", "/var/lib/poplin-notify", "`DIR` for open alerts and queues")
	return c
}
