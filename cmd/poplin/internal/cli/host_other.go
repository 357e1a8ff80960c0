//go:build !linux

package cli

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

func newRunCommand(cmdutil.Options) *cobra.Command     { return cmdutil.NewLinuxCommand("run") }
func newCleanupCommand(cmdutil.Options) *cobra.Command { return cmdutil.NewLinuxCommand("cleanup") }

func newRestoreFirewallCommand(cmdutil.Options) *cobra.Command {
	return cmdutil.NewLinuxCommand("restore-firewall")
}

func newExecCommand() *cobra.Command { return cmdutil.NewLinuxCommand("exec") }

// runPlugin returns false: container engines call their plugins only on Linux.
func runPlugin(string) bool { return false }

func checkRekey(api.Status) error { return cmdutil.ErrNeedsLinux("rekey", cmdutil.RunOnHost) }
