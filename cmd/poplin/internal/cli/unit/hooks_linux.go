package unit

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// answerLimit is how long a unit waits for an answer of the daemon. A daemon that hangs must block no unit.
	answerLimit = 3 * time.Second
	// askInterval is the time between two questions to the daemon.
	askInterval = 50 * time.Millisecond
)

// hooks returns the commands in the units poplin-pod@ and poplin-drain@.
func hooks() []*cobra.Command {
	var timeout time.Duration
	await := &cobra.Command{
		Use: "await NETNS", Short: "Wait until processes can start in a pod", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return exit.With(exit.Runtime, awaitPod(c, args[0], timeout))
		},
	}
	await.Flags().DurationVar(&timeout, "timeout", time.Minute, "maximum time to wait")

	return []*cobra.Command{
		await,
		{Use: "postpone NETNS", Short: "Let the units that a missing pod has kept from starting wait for it", Hidden: true,
			Args: cobra.ExactArgs(1), RunE: postpone},
		{Use: "drain UNIT", Short: "Drain the pod of a unit that is about to stop", Hidden: true, Args: cobra.ExactArgs(1), RunE: drain},
	}
}

// briefly calls the daemon within answerLimit.
func briefly[T any](ctx context.Context, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()

	return call(ctx)
}

func act(ctx context.Context, client *api.Client, action, argument string) (api.Progress, error) {
	return briefly(ctx, func(ctx context.Context) (api.Progress, error) { return client.Act(ctx, action, argument) })
}

// tellDaemon says that units have changed. A daemon that does not get this finds out at its start, or within a minute.
func tellDaemon(ctx context.Context) {
	_, _ = act(ctx, api.NewClient(systemd.RunDir), api.FollowUnits, "")
}

// awaitPod waits until a pod has its interface. Pods outlive the daemon, so without its answer the network namespace is enough.
func awaitPod(c *cobra.Command, netns string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(c.Context(), timeout)
	defer cancel()

	reasons := waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
	defer reasons.Stop()

	client := api.NewClient(systemd.RunDir)
	missing := api.ErrUnreachable.Error()
	for {
		status, err := briefly(ctx, client.Status)
		isThere := err != nil && systemd.HasNamespace(netns)
		if err == nil {
			isThere, missing = progress.HasPod(status, systemd.PodName(netns))
		}

		if isThere {
			return nil
		}

		reasons.Set("Waiting: " + missing)
		if !wake.Wait(ctx, time.After(cmdutil.WatchInterval)) {
			return fmt.Errorf("timed out: %s", missing)
		}
	}
}

// postpone runs when the unit of a pod has started, failed or stopped. In the first two cases, the jobs that wait for it still exist.
func postpone(c *cobra.Command, args []string) error {
	result, hasEnded := os.LookupEnv("SERVICE_RESULT")
	if result == "success" || (!hasEnded && systemd.HasNamespace(args[0])) {
		return nil
	}

	return withSystemd(c, func(ctx context.Context, m systemd.Manager) error {
		pod, err := m.Pod(ctx, args[0])
		if err != nil {
			return err
		}

		// A pod in the host's network is there only for units that join no namespace.
		if !hasEnded && !slices.ContainsFunc(pod.Members(), systemd.Unit.JoinsNamespace) {
			return nil
		}

		defer tellDaemon(ctx)
		return m.MarkWaiting(ctx, systemd.Names(pod.Affected, systemd.Unit.IsStarting))
	})
}

// drain returns when a unit may stop. Without an answer of the daemon, it may.
func drain(c *cobra.Command, args []string) error {
	reasons := waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
	defer reasons.Stop()

	client := api.NewClient(systemd.RunDir)
	for {
		p, err := act(c.Context(), client, api.DrainUnit, args[0])
		if err != nil {
			display.Printf(c.ErrOrStderr(), "%s stops without a drain: %v\n", args[0], err)
		}
		if p.Missing == "" {
			return nil
		}

		reasons.Set("Waiting: " + p.Missing)
		if !wake.Wait(c.Context(), time.After(askInterval)) {
			return nil
		}
	}
}
