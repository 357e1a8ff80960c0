package main

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
)

const statusHelp = `Show the status of this node, its peers, and the problems that need attention.

  status peers     the other nodes: subnets, revision, ready pods
  status pods      the pods of this node, and why one is not ready
  status services  the addresses and ports of all services
  status overlay   the packets sent to and received from each peer
  status dns       the DNS server: queries, cache and upstreams
  status policies  the NetworkPolicies, and the connections that they denied

The counters of a service count what has passed through this node since the
address and port were configured. CONNECTIONS counts only connections that were
sent to an endpoint. PACKETS and BYTES count both directions. With -o json, the
numbers are exact: see serviceList[].frontends[].counters.`

func newStatusCommand() *cobra.Command {
	var output, runDir string
	var watch, check bool
	c := &cobra.Command{
		Use:       "status [peers|pods|services|overlay|dns|policies]",
		Short:     "Show the status of this node",
		Long:      statusHelp,
		Example:   "  poplin status\n  poplin status services\n  poplin status --check   # the exit code is 0 if the node works",
		Args:      cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"peers", "pods", "services", "overlay", "dns", "policies"},
		RunE: func(c *cobra.Command, args []string) error {
			part := ""
			if len(args) == 1 {
				part = args[0]
			}
			if part == "policies" {
				return showPolicies(c, api.NewClient(runDir), output, watch, check)
			}
			show := func(s api.Status) error {
				if output == "json" {
					return writeJSON(c.OutOrStdout(), s)
				}
				return writeStatus(c.OutOrStdout(), s, part, time.Now())
			}
			client := api.NewClient(runDir)
			ask := client.Status
			if part == "services" {
				ask = client.StatusCounted
			}
			if watch {
				return daemonError(watchStatus(c.Context(), client, c.OutOrStdout(), func(api.Status) error {
					s, err := ask(c.Context())
					if err == nil {
						err = show(s)
					}
					return err
				}))
			}
			s, err := ask(c.Context())
			for end := time.Now().Add(roundGrace); check && err == nil && isInRound(s) && time.Now().Before(end); {
				time.Sleep(watchInterval)
				s, err = ask(c.Context())
			}
			if err == nil {
				err = show(s)
			}
			if err != nil || !check {
				return daemonError(err)
			}
			return checkStatus(s)
		},
	}
	outputFlag(c, &output)
	c.Flags().StringVar(&runDir, "run-dir", defaultRunDir, runDirUsage)
	c.Flags().BoolVar(&watch, "watch", false, "print the status again whenever it changes")
	c.Flags().BoolVar(&check, "check", false,
		"exit with code 1 if the node is not in sync or has a critical problem, 3 if a revision is rejected or refused, "+
			"7 if one is held back or rolled back")
	return c
}

// roundGrace is how long --check waits for a round or for other nodes, so that a healthy node passes during a push.
const roundGrace = 5 * time.Second

// isInRound reports whether nothing but an unfinished update keeps the node from being in sync.
func isInRound(s api.Status) bool {
	return !s.InSync && countCritical(s.Problems) == 0
}

func countCritical(problems []view.Problem) (n int) {
	for _, p := range problems {
		if p.Critical {
			n++
		}
	}
	return n
}

func checkStatus(s api.Status) error {
	switch {
	case s.Rejected != nil || s.Sync != nil && s.Sync.Refused != nil:
		return exitSilently(exitInvalid)
	case s.HeldBack != nil || s.Rollout != nil && s.Rollout.Stopped != "":
		return exitSilently(exitHeldBack)
	case !s.InSync || countCritical(s.Problems) > 0:
		return exitSilently(exitDifferences)
	}
	return nil
}

// watchInterval is the polling interval of status --watch and wait.
const watchInterval = 100 * time.Millisecond

// watchStatus calls show whenever the status has changed.
func watchStatus(ctx context.Context, client *api.Client, w io.Writer, show func(api.Status) error) error {
	last := ""
	for {
		s, err := client.Status(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if now := statusSummary(s); now != last {
			last = now
			printf(w, "── %s\n", time.Now().Format(time.TimeOnly))
			if err := show(s); err != nil {
				return err
			}
		}
		if !wake.Wait(ctx, time.After(watchInterval)) {
			return nil
		}
	}
}

// statusSummary returns the status as text, without what always changes.
func statusSummary(s api.Status) string {
	s.Peers = slices.Clone(s.Peers)
	for i := range s.Peers {
		s.Peers[i].Seen = nil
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
