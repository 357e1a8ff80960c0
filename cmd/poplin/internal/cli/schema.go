package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

func newSchemaCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "schema [KIND]",
		Short: "Print the JSON Schema, or describe a kind",
		Long: "Print the JSON Schema (draft 2020-12) of all documents, for editors and other\n" +
			"tools. With KIND, describe the fields of that kind.",
		Example: "  poplin schema > poplin.schema.json\n  poplin schema service",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				_, err := cmd.OutOrStdout().Write(schema.Schema())
				return exit.With(exit.Runtime, err)
			}
			text, err := parser.Describe(args[0])
			if err != nil {
				return err
			}
			_, err = io.WriteString(cmd.OutOrStdout(), text)
			return exit.With(exit.Runtime, err)
		},
	}
}
