// Package status implements `poplin status`. views.go lists its parts.
package status

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

const statusHelp = `Show the status of this node, its peers, and the problems that need attention.

%s
--check judges this node. With --strict it also fails for any alert, such as a
node that has failed or a Service that has lost its endpoints.

With --all, status pods lists the pods of all nodes and namespaces, as this node
knows them by gossip. -n and -l select pods as in kubectl, with or without
--all. These three flags are not read from environment variables.

The counters of a service count what has passed through this node since the
address and port were configured. CONNECTIONS counts only connections that were
sent to an endpoint. PACKETS and BYTES count both directions. With -o json, the
numbers are exact: see serviceList[].frontends[].counters.`

const statusExample = `  poplin status
  poplin status services
  poplin status pods --all -n shop -l 'app in (web,db),!canary'
  poplin status --check            # the exit code is 0 if the node works
  poplin status --check --strict   # and if the whole cluster does`

// statusOptions are the flags of status.
type statusOptions struct {
	output, runDir string
	watch, check   bool
	strict         bool
	pods           podFilter
}

func NewCommand() *cobra.Command {
	var o statusOptions
	names, list := listViews()
	c := &cobra.Command{
		Use:       "status [PART]",
		Short:     "Show the status of this node",
		Long:      fmt.Sprintf(statusHelp, list),
		Example:   statusExample,
		Args:      cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		ValidArgs: names,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			return cmdutil.FlagsFromEnvironment(withoutPodFlags(c.Flags()))
		},
		RunE: func(c *cobra.Command, args []string) error {
			part := ""
			if len(args) == 1 {
				part = args[0]
			}
			if err := o.pods.check(c.Flags(), part); err != nil {
				return exit.With(exit.Usage, err)
			}

			if o.strict && !o.check && c.Flags().Changed("strict") {
				return exit.With(exit.Usage, errors.New("--strict needs --check"))
			}

			client := api.NewClient(o.runDir)
			if v := findView(part); v.Read != nil {
				return exit.FromDaemon(o.showReport(c, client, v))
			}
			return exit.FromDaemon(o.run(c, client, part))
		},
	}

	cmdutil.OutputFlag(c, &o.output)
	o.pods.register(c)
	c.Flags().StringVar(&o.runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	c.Flags().BoolVar(&o.watch, "watch", false, "print the status again whenever it changes")
	c.Flags().BoolVar(&o.check, "check", false,
		"exit with code 1 if the node is not in sync or has a critical problem, 3 if a revision is rejected or refused, "+
			"7 if one is held back, blocked or rolled back")
	c.Flags().BoolVar(&o.strict, "strict", false, "with --check, also exit with code 1 if the cluster has an alert")
	return c
}

// run shows the status, or a view that prints a part of it.
func (o statusOptions) run(c *cobra.Command, client *api.Client, part string) error {
	ctx := c.Context()
	if o.pods != (podFilter{}) {
		return o.showPods(c, client)
	}

	screenOf := func(s api.Status) display.Screen {
		return display.NewScreen(s, "", func(w io.Writer) error { return Write(w, s, part, time.Now()) })
	}
	ask := client.Status
	if part == "services" {
		ask = client.StatusCounted
	}

	if o.watch {
		return o.watchScreens(c, cmdutil.WatchInterval, func() (display.Screen, error) {
			// The counters are slow to read, so only a screen that is shown has them.
			write := func(io.Writer) error {
				s, err := ask(ctx)
				if err != nil {
					return err
				}
				return o.show(c, screenOf(s))
			}

			s, err := client.Status(ctx)
			return display.Screen{Summary: statusSummary(s), JSON: write, Text: write}, err
		})
	}

	s, err := waiting.During(c.ErrOrStderr(), waiting.ForDaemon, func() (api.Status, error) { return o.askSettled(ctx, ask) })
	if err == nil {
		err = o.show(c, screenOf(s))
	}
	if err != nil || !o.check {
		return err
	}
	return o.checkResult(c, client, s)
}

// askSettled returns the status. With --check, it waits for the end of an update.
func (o statusOptions) askSettled(ctx context.Context, ask func(context.Context) (api.Status, error)) (api.Status, error) {
	s, err := ask(ctx)
	for end := time.Now().Add(roundGrace); o.check && err == nil && IsInRound(s) && time.Now().Before(end); {
		time.Sleep(cmdutil.WatchInterval)
		s, err = ask(ctx)
	}
	return s, err
}

// roundGrace is how long --check waits for a round or for other nodes, so that a healthy node passes during a push.
const roundGrace = 5 * time.Second

// IsInRound reports whether nothing but an unfinished update keeps the node from being in sync.
func IsInRound(s api.Status) bool {
	return !s.InSync && countCritical(s.Problems) == 0
}

func countCritical(problems []record.Problem) int { return record.HealthOf(problems).Critical }

func CheckStatus(s api.Status) error {
	switch o := progress.Of(progress.Self(s, time.Now()))[0]; {
	case o.State == progress.Rejected || o.State == progress.Refused:
		return exit.Silently(exit.Invalid)
	case o.State == progress.HeldBack || s.Rollout != nil && s.Rollout.Stopped != "":
		return exit.Silently(exit.HeldBack)
	case !s.InSync || countCritical(s.Problems) > 0:
		return exit.Silently(exit.Differences)
	}
	return nil
}

// watchScreens reads screens, and shows those that have changed.
func (o statusOptions) watchScreens(c *cobra.Command, interval time.Duration, read func() (display.Screen, error)) error {
	ctx, w := c.Context(), c.OutOrStdout()
	last := ""
	for {
		s, err := read()
		if ctx.Err() != nil || cmdutil.HasLostReader(w) {
			return nil
		}
		if err != nil {
			return err
		}

		if s.Summary != last {
			last = s.Summary
			display.Printf(w, "── %s\n", time.Now().Format(time.TimeOnly))
			if err := o.show(c, s); err != nil {
				return err
			}
		}
		if !wake.Wait(ctx, time.After(interval)) {
			return nil
		}
	}
}

// statusSummary returns the status as text, without what always changes.
func statusSummary(s api.Status) string {
	s.Peers = slices.Clone(s.Peers)
	for i := range s.Peers {
		s.Peers[i].Seen = nil
		if path := s.Peers[i].Path; path != nil {
			s.Peers[i].Path = &api.Path{Kind: path.Kind, Relay: path.Relay}
		}
	}
	if s.Sync != nil {
		s.Sync = new(*s.Sync)
		s.Sync.Fetched, s.Sync.StaleAfter = time.Time{}, time.Time{}
	}
	if s.Policies != nil {
		s.Policies = new(*s.Policies)
		s.Policies.Dropped, s.Policies.Audited = api.DenialCounts{}, api.DenialCounts{}
	}
	s.Rounds, s.Updating = 0, false
	s.Overlay.Peers, s.DNS = nil, nil
	s.LastApply, s.Dropped = nil, nil // each retry and each stray packet changes them

	text, _ := json.Marshal(s) // it was decoded from JSON
	return string(text)
}
