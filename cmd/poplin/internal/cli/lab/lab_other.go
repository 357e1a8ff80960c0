//go:build !linux

// Package lab only says that `poplin lab` needs Linux.
package lab

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

func NewCommand() *cobra.Command { return cmdutil.NewLinuxCommand("lab") }
