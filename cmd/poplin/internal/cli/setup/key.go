package setup

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

func NewKeyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "key",
		Short:   "Manage the gossip key",
		Example: "  poplin key new " + cmdutil.DefaultKeyFile,
		Args:    cobra.NoArgs,
	}
	c.AddCommand(&cobra.Command{
		Use:   "new [FILE]",
		Short: "Create a gossip key",
		Long: `Create a gossip key: 32 random bytes, encoded as one line of base64. With FILE,
write it to a new file that only root can read. An existing file is not
overwritten. Without FILE, print it.

All nodes need the same key file. Whoever can read it can join the cluster.

To replace the key while the nodes run:
  1. Add the new key as the last line of the file on every node.
  2. Move it to the first line on every node. The first key encrypts.
  3. Remove the old key on every node.`,
		Example: `  poplin key new ` + cmdutil.DefaultKeyFile + `
  scp -p ` + cmdutil.DefaultKeyFile + ` root@node-2:` + cmdutil.DefaultKeyFile,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				_, err := c.OutOrStdout().Write(provision.NewGossipKey())
				return exit.With(exit.Runtime, err)
			}
			return exit.With(exit.Runtime, cmdutil.CreateFile(args[0], provision.NewGossipKey(), 0o600))
		},
	})
	return c
}
