// Command poplin-deploy runs the compose projects that signed commits give a host. It runs as root, because a compose file can
// mount any path. See docs/guides/projects.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/build"
	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/journal"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/secrets"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// release is set by the build of a package: -ldflags "-X main.release=1.2.3".
var release string

// The exit codes other than 0.
const (
	exitFailed = 1
	exitUsage  = 2
)

// exitCode is an answer that needs no message.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit code ", int(c)) }

const rootHelp = `Run the compose files of the Projects that select this host.

Switch it on with 'systemctl enable --now poplin-deploy'. That gives root on
this host to everybody who can sign a commit. 'poplin status projects' shows
the state on all hosts, and 'poplin project' works on them from any machine.`

const applyHelp = `Deploy a project again with the env files of this host, and wait for the outcome.

It replaces only the containers that have changed, have failed or are missing.
Like a commit, it waits for the host's turn.`

const adoptHelp = `Take over a compose project that runs from another directory, and deploy it.

Commit its Project first. The directory moves below /srv/poplin with its data,
and a link stays in its place. Volumes and images stay the same.`

const ownsHelp = `Tell a script whether it must leave a compose project alone.

The exit code is 0 if a Project of this host has that name in Docker, and 1 if
none has. It is 2 while the daemon has not accepted the delivered commit.`

const recipientHelp = `Print the public key for which files must be encrypted so that this host can
read them. The first call creates the key. 'poplin secrets' asks for it itself.`

// options are the directories of a host.
type options struct {
	runDir, stateDir, syncDir, keyFile string
	service                            *companion.Client // from the first call of readReport
}

func main() {
	// Containers and builds run as other users, and read the files.
	syscall.Umask(0o022)

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	code := execute(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// execute runs the program, and returns its exit code.
func execute(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRootCommand()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)

	hasStarted := false
	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		err := readEnvironment(c)
		hasStarted = err == nil
		return err
	}

	err := root.ExecuteContext(ctx)
	if code, ok := errors.AsType[exitCode](err); ok || err == nil {
		return int(code)
	}

	fmt.Fprintf(stderr, "%s: %v\n", deploy.Program, err)
	if !hasStarted {
		fmt.Fprintf(stderr, "Run '%s --help' for usage.\n", deploy.Program)
		return exitUsage
	}

	if failure, ok := errors.AsType[deploy.Error](err); ok {
		fmt.Fprintf(stderr, "  remedy: %s\n", failure.Remedy)
	}
	return exitFailed
}

// readEnvironment sets the times of the command run from variables such as POPLIN_JOB_TIMEOUT.
func readEnvironment(c *cobra.Command) error {
	for _, name := range []string{"settle", "start-timeout", "job-timeout"} {
		variable := "POPLIN_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))

		if flag := c.Flags().Lookup(name); flag != nil && !flag.Changed && os.Getenv(variable) != "" {
			if err := flag.Value.Set(os.Getenv(variable)); err != nil {
				return fmt.Errorf("%s: %w", variable, err)
			}
		}
	}
	return nil
}

func newRootCommand() *cobra.Command {
	var o options
	root := &cobra.Command{
		Use: deploy.Program, Short: "Run the compose projects of a Poplin cluster", Long: rootHelp,
		SilenceUsage: true, SilenceErrors: true,
		Version:           fmt.Sprint(build.Version(release), " ", runtime.Version(), " ", runtime.GOOS, "/", runtime.GOARCH),
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.PersistentFlags().StringVar(&o.runDir, "run-dir", "/run/poplin", "`DIR` with the daemon's socket")
	root.PersistentFlags().StringVar(&o.stateDir, "state-dir", deploy.StateDir, "`DIR` for the state of the projects")
	_ = root.PersistentFlags().MarkHidden("state-dir") // for tests: the daemon reads only the default
	root.PersistentFlags().StringVar(&o.syncDir, "sync-dir", "/var/lib/poplin-sync", "`DIR` of poplin sync")
	root.PersistentFlags().StringVar(&o.keyFile, "key-file", secrets.DefaultKeyFile, "`FILE` with the key for encrypted files")
	_ = root.PersistentFlags().MarkHidden("key-file") // for tests: `poplin secrets` asks only for the default

	request := state.Request{Env: true}
	apply := &cobra.Command{
		Use: "apply [NAMESPACE/]NAME", Short: "Deploy a project again, as after a change of its .env", Long: applyHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return onLaptop(o.apply(c.Context(), args[0], request, applyOutput{out: c.OutOrStdout()}), deploy.Apply, args[0])
		},
	}
	apply.Flags().BoolVar(&request.Pull, "pull", false, "take the newest image of each tag, and build again")
	apply.Flags().BoolVar(&request.Keep, "keep", false, "keep files that this host has changed and git has deleted")

	root.AddCommand(newRunCommand(&o), newOrderCommand(&o), newRecipientCommand(&o), apply, &cobra.Command{
		Use: "adopt [NAMESPACE/]NAME", Short: "Take over a running compose project with its data", Long: adoptHelp, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			err := o.apply(c.Context(), args[0], state.Request{Adopt: true, Env: true}, applyOutput{out: c.OutOrStdout()})
			return onLaptop(err, deploy.Adopt, args[0])
		},
	}, &cobra.Command{
		Use: "owns COMPOSENAME", Short: "Tell a script whether the deployer runs a project", Long: ownsHelp, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return o.owns(c.Context(), args[0]) },
	})
	return root
}

func newRunCommand(o *options) *cobra.Command {
	host := &project.Host{Docker: docker.NewClient(), ConfigDir: "/etc/poplin/config", ProjectsDir: deploy.ProjectsDir}
	c := &cobra.Command{
		Use: "run", Short: "Follow the commits, as the unit does", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			host.Log = slog.New(journal.NewHandler(c.ErrOrStderr(), slog.LevelInfo))
			host.KeyFile = o.keyFile
			return o.run(c.Context(), host)
		},
	}

	c.Flags().DurationVar(&host.Settle, "settle", 10*time.Second, "how long a new container must be ready (POPLIN_SETTLE)")
	c.Flags().DurationVar(&host.StartTimeout, "start-timeout", 3*time.Minute, "how long it may take to get ready (POPLIN_START_TIMEOUT)")
	c.Flags().DurationVar(&host.JobTimeout, "job-timeout", time.Hour, "how long a job may run (POPLIN_JOB_TIMEOUT)")
	return c
}

func newRecipientCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use: deploy.RecipientCommand, Short: "Print this host's public key for encrypted files", Long: recipientHelp, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			key, err := secrets.OpenKey(o.keyFile)
			if err == nil {
				_, err = fmt.Fprintln(c.OutOrStdout(), key.Recipient())
			}
			return err
		},
	}
}
