//go:build !linux

package cmdutil

import (
	"strings"

	"github.com/spf13/cobra"
)

// IsLinux says whether this machine can be a node. This file refuses all that only a node can do.
const IsLinux = false

// NewLinuxCommand returns a hidden command that says that it needs Linux, whatever its arguments are.
func NewLinuxCommand(name string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              "This command needs Linux",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error {
			return ErrNeedsLinux(strings.TrimPrefix(c.CommandPath(), "poplin "), RunOnHost)
		},
	}
}
