package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// completionTimeout limits how long the shell waits for the daemon.
const completionTimeout = 2 * time.Second

// completionClient returns a client for the daemon. During completion, flags do not have the values of their variables.
func completionClient(c *cobra.Command) *api.Client {
	runDir := cmp.Or(os.Getenv(variableOf("run-dir")), defaultRunDir)
	if f := c.Flag("run-dir"); f != nil && f.Changed {
		runDir = f.Value.String()
	}
	return api.NewClient(runDir)
}

// completePodValues completes a flag with values that the pods of the cluster have.
func completePodValues(valuesOf func(api.ClusterPod) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, typed string) (values []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()

		list, _ := completionClient(c).Pods(ctx, api.ListQuery{})
		for _, p := range list.Pods {
			for _, value := range valuesOf(p) {
				if strings.HasPrefix(value, typed) && schema.Printable(value) == value {
					values = append(values, value)
				}
			}
		}

		slices.Sort(values)
		return slices.Compact(values), cobra.ShellCompDirectiveNoFileComp
	}
}

// completeNames completes the first argument with the daemon's names of a kind: pod,
// service or node. Without a daemon there are none.
func completeNames(kind string) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()
		s, _ := completionClient(c).Status(ctx)
		all := map[string][]string{}
		for _, p := range s.Pods {
			all["pod"] = append(all["pod"], p.Namespace+"/"+p.Name)
		}
		for _, service := range s.ServiceList {
			all["service"] = append(all["service"], service.Namespace+"/"+service.Name)
		}
		for _, p := range s.Peers {
			all["node"] = append(all["node"], p.Name)
		}
		for _, name := range all[kind] {
			if !strings.HasPrefix(name, typed) {
				name = strings.TrimPrefix(name, "default/")
			}
			if strings.HasPrefix(name, typed) {
				names = append(names, name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeWait completes the arguments of wait.
func completeWait(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return []string{"ready", "synced", "revision", "pod", "revoked", "deployed"}, cobra.ShellCompDirectiveNoFileComp
	}
	return completeNames(args[0])(c, args[1:], typed)
}
