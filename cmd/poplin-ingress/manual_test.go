package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/manual"
)

func TestManual(t *testing.T) {
	description, _, _ := strings.Cut(usage, "\n\nUsage:")
	root := &cobra.Command{Use: "poplin-ingress --pod NAMESPACE_NAME", Short: "Serve the web sites of a Poplin cluster", Long: description}
	root.Flags().AddGoFlagSet(new(options).flags())

	manual.Write(t, root, "/var/lib/poplin-ingress", "poplin-ingress@")
}
