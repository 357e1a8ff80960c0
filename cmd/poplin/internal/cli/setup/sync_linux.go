package setup

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/supervisor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
)

func newSyncRunCommand() *cobra.Command {
	var o gitsync.Options
	var settingsFile, logLevel, logFormat string
	c := &cobra.Command{
		Use:   "run [URL]",
		Short: "Run the agent that fetches the documents",
		Long: `Run the agent that fetches the documents. It points the link "current" in
--sync-dir to the newest revision that is trusted and valid.

The unit ` + gitsync.Unit + ` runs it without a URL, so that it reads the
file that "poplin sync setup" has written. With a URL, flags describe the
source.`,
		Example: "  poplin sync run /srv/network.git --no-signatures --sync-dir /tmp/sync",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if o.Log, err = cmdutil.NewLogger(c.ErrOrStderr(), logLevel, logFormat); err != nil {
				return err
			}
			if o.Interval <= 0 {
				return errors.New("--interval must be positive")
			}
			if o.Settings, err = chooseSettings(o.Settings, args, settingsFile); err != nil {
				return err
			}

			agent, err := gitsync.Open(o)
			if err != nil {
				return exit.With(exit.Runtime, err)
			}
			new(supervisor.Notifier).Ready("fetching every " + o.Interval.String())
			return exit.With(exit.Runtime, agent.Run(c.Context()))
		},
	}

	sourceFlags(c.Flags(), &o.Settings)
	c.Flags().StringVar(&settingsFile, "settings", gitsync.DefaultSettings, "`file` that describes the source if no URL is given")
	c.Flags().StringVar(&o.Dir, "sync-dir", gitsync.DefaultDir, cmdutil.SyncDirUsage)
	c.Flags().DurationVar(&o.Interval, "interval", gitsync.DefaultInterval, "time between fetches")
	c.Flags().StringVar(&logLevel, "log-level", "info", "log level: debug, info, warn or error")
	c.Flags().StringVar(&logFormat, "log-format", "auto", "log format: text, json, or auto (text, with priorities for the journal)")
	return c
}

// chooseSettings returns the settings of the flags if args has a URL, and otherwise those of the file.
func chooseSettings(flags gitsync.Settings, args []string, file string) (gitsync.Settings, error) {
	if len(args) == 1 {
		flags.URL = args[0]
		if flags.HasCredentials() {
			return flags, errors.New("all users can read the arguments: put a URL with credentials into the file of --settings")
		}
		return flags, flags.Check()
	}

	if flags != (gitsync.Settings{}) {
		return flags, errors.New("flags that describe the source need a URL")
	}

	settings, err := gitsync.LoadSettings(file)
	if err != nil {
		return settings, exit.With(exit.Runtime, err)
	}
	if err := settings.Check(); err != nil {
		return settings, exit.With(exit.Runtime, fmt.Errorf("%s: %w", file, err))
	}
	return settings, nil
}

// newSyncPurgeCommand returns the command with which a purge of the package empties the agent's directory.
func newSyncPurgeCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "purge",
		Short:   "Delete the files that the agent has written",
		Example: "  poplin sync purge",
		Hidden:  true,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return exit.With(exit.Runtime, gitsync.Purge(c.Context(), gitsync.DefaultDir))
		},
	}
}
