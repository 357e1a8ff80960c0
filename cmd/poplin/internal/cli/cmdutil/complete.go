package cmdutil

import (
	"cmp"
	"context"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// CompletionTimeout limits how long the shell waits for the daemon.
const CompletionTimeout = 2 * time.Second

// CompletionClient returns a client for the daemon. During completion, flags do not have the values of their variables.
func CompletionClient(c *cobra.Command) *api.Client {
	runDir := cmp.Or(os.Getenv(VariableOf("run-dir")), DefaultRunDir)
	if f := c.Flag("run-dir"); f != nil && f.Changed {
		runDir = f.Value.String()
	}
	return api.NewClient(runDir)
}

// CompleteNames completes the first argument with the daemon's names of a kind: pod,
// service or node. Without a daemon there are none.
func CompleteNames(kind string) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(c.Context(), CompletionTimeout)
		defer cancel()
		s, _ := CompletionClient(c).Status(ctx)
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
