//go:build !linux

package unit

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

func add(*cobra.Command, []string) error    { return cmdutil.ErrNeedsLinux("unit add", useHost) }
func remove(*cobra.Command, []string) error { return cmdutil.ErrNeedsLinux("unit remove", useHost) }
func list(*cobra.Command, []string) error   { return cmdutil.ErrNeedsLinux("unit list", useHost) }

const useHost = "name a node with --host"

func hooks() []*cobra.Command { return nil }
