package unit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/dropin"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// withSystemd calls use with a connection that outlasts an interrupt, so that neither Ctrl-C nor the end of ssh leaves a unit stopped.
func withSystemd(c *cobra.Command, use func(context.Context, systemd.Manager) error) error {
	switch {
	case !systemd.Serves(systemd.RunDir):
		return exit.With(exit.Runtime, errors.New("systemd does not run on this host; `poplin exec` runs any program in a pod"))
	case os.Geteuid() != 0:
		return exit.With(exit.Runtime, fmt.Errorf("`%s` needs root", c.CommandPath()))
	}

	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	ctx := context.WithoutCancel(c.Context())
	m, err := systemd.Connect(ctx)
	if err != nil {
		return exit.With(exit.Runtime, err)
	}
	defer m.Close()

	return exit.With(exit.Runtime, use(ctx, m))
}

func add(c *cobra.Command, args []string) error {
	name, err := systemd.ParseName(args[0])
	if err != nil {
		return exit.With(exit.Usage, err)
	}

	pod, err := dropin.ParsePod(args[1], name)
	if err != nil {
		return exit.With(exit.Usage, err)
	}

	// A daemon that does not answer objects to nothing.
	status, _ := briefly(c.Context(), api.NewClient(systemd.RunDir).Status)
	if err := checkPod(status, pod); err != nil {
		return exit.With(exit.Runtime, err)
	}

	return withSystemd(c, func(ctx context.Context, m systemd.Manager) error {
		r, err := dropin.Add(ctx, m, name, pod)
		report(c, r, err)

		// The name may be mistyped.
		if len(r.Waiting) > 0 && len(status.Pods) > 0 {
			names := lists.Map(status.Pods, func(p api.Pod) string { return p.Namespace + "/" + p.Name })
			display.Printf(c.OutOrStdout(), "The pods of this node are %s\n", text.JoinFirst(names, 10, ", "))
		}
		return err
	})
}

// checkPod returns an error if a unit would wait in vain for a pod.
func checkPod(s api.Status, name schema.Name) error {
	find := func(pod string) api.Pod {
		return lists.First(s.Pods, func(p api.Pod) bool { return p.Namespace == name.Namespace && p.Name == pod })
	}

	switch pod, copyHere := find(name.Name), find(name.Name+"-"+s.Node); {
	case pod.HostNetwork:
		return fmt.Errorf("the pod %s has hostNetwork, so a unit needs no step to be in it", name)
	case pod.Client != nil:
		return fmt.Errorf("%s is a WireGuard client, which has no network namespace on this host", name)
	case pod.Name == "" && copyHere.Name != "":
		return fmt.Errorf("this node has no pod %s, but one named %s/%s; a Pod with a nodeSelector has the node in its name",
			name, name.Namespace, copyHere.Name)
	}
	return nil
}

func remove(c *cobra.Command, args []string) error {
	name, err := systemd.ParseName(args[0])
	if err != nil {
		return exit.With(exit.Usage, err)
	}

	return withSystemd(c, func(ctx context.Context, m systemd.Manager) error {
		r, err := dropin.Remove(ctx, m, name)
		report(c, r, err)
		return err
	})
}

// report prints a result, and tells the daemon of it. After an error, it does so only if something has changed.
func report(c *cobra.Command, r dropin.Result, err error) {
	out := c.OutOrStdout()

	word, verb := "unchanged", "is"
	if r.Changed {
		word = "changed"
		tellDaemon(c.Context())
	} else if err != nil {
		return
	}
	if len(r.Units) > 1 {
		verb = "are"
	}

	where := "in no pod"
	if r.Pod != "" {
		where = "in the pod " + r.Pod
	}

	display.Printf(out, "%s: %s %s %s\n", word, strings.Join(r.Units, " and "), verb, where)
	for _, name := range r.Started {
		display.Printf(out, "%s was restarted\n", name)
	}
	for _, name := range r.Waiting {
		display.Printf(out, "%s is stopped until the pod is on this node\n", name)
	}
}

func list(c *cobra.Command, _ []string) error {
	return withSystemd(c, func(ctx context.Context, m systemd.Manager) error {
		entries, err := dropin.List(ctx, m)
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			display.Printf(c.OutOrStdout(), "No unit is in a pod.\n")
			return nil
		}

		table := display.NewTable(c.OutOrStdout())
		display.Printf(table, "UNIT\tPOD\tSTATE\tFILE\n")
		for _, e := range entries {
			display.Printf(table, "%s\t%s\t%s\t%s\n", e.Unit, e.Pod, e.State, e.File)
		}
		return table.Flush()
	})
}
