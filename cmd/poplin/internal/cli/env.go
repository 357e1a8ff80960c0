package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
	"github.com/poplin-net/poplin/reconciler/discovery"
)

func newEnvCommand() *cobra.Command {
	var namespace, output, runDir string
	c := &cobra.Command{
		Use:   "env [-n NAMESPACE] [DIR]",
		Short: "Print the environment variables of services",
		Long: `Print the environment variables that a kubelet sets in containers for the
services of their namespace, such as WEB_SERVICE_HOST and WEB_SERVICE_PORT. Only
services with a cluster IP have them.

With DIR, the services are those of the documents in that directory. Otherwise,
they are those of the daemon.
` + cmdutil.StdinUsage + `

The daemon also writes the variables to /run/poplin/env/NAMESPACE.env, and keeps
that file up to date. Use it with EnvironmentFile= of systemd or --env-file of
docker.`,
		Example: `  poplin env -n default
  eval "$(poplin env -n shop -o shell)"
  poplin env -n shop -o json examples/discovery`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			e, err := environment(c, namespace, runDir, args)
			if err != nil {
				return err
			}
			if len(e.Variables) == 0 {
				display.Printf(c.ErrOrStderr(), "no service in namespace %s has a cluster IP\n", namespace)
			}
			return exit.With(exit.Runtime, writeEnvironment(c.OutOrStdout(), e, output))
		},
	}
	c.Flags().StringVarP(&namespace, "namespace", "n", "default", "namespace of the services")
	c.Flags().VarP(cmdutil.Choice(&output, "dotenv", "json", "shell"), "output", "o",
		"output format: dotenv, json, or shell (export commands for eval)")
	output = "dotenv"
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	return c
}

// environment reads the documents in args[0], if given, or asks the daemon.
func environment(c *cobra.Command, namespace, runDir string, args []string) (api.Environment, error) {
	if len(args) == 0 {
		defer awaitDaemon(c).Stop()
		e, err := api.NewClient(runDir).Environment(c.Context(), namespace)
		return e, exit.FromDaemon(err)
	}
	tree, err := cmdutil.ReadTree(c, args[0])
	if err != nil {
		return api.Environment{}, err
	}
	config, err := cmdutil.ParseFiles(tree.Files)
	if err != nil {
		return api.Environment{}, err
	}
	return listing.ServiceEnvironment(config, namespace), nil
}

func writeEnvironment(w io.Writer, e api.Environment, output string) error {
	if output == "json" {
		return display.WriteJSON(w, e)
	}
	list := make([]discovery.Variable, len(e.Variables))
	for i, v := range e.Variables {
		list[i] = discovery.Variable(v)
	}
	text := discovery.Dotenv(list)
	if output == "shell" {
		text = discovery.Shell(list)
	}
	_, err := io.WriteString(w, text)
	return err
}
