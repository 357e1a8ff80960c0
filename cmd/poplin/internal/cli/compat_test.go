package cli

import (
	"fmt"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
)

// TestCompatibleCommands checks commands, aliases, and flags with their variables and
// choices. It skips the hidden ones, but for the command that laptops call on hosts.
// The lab script compat has the exit codes and the routes of the socket.
func TestCompatibleCommands(t *testing.T) {
	var lines []string
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Hidden && c.Name() != remote.Command {
			return
		}

		add := func(format string, args ...any) { lines = append(lines, c.CommandPath()+fmt.Sprintf(format, args...)) }
		add("")
		for _, alias := range c.Aliases {
			add(" alias %s", alias)
		}
		for _, argument := range c.ValidArgs {
			add(" argument %s", argument)
		}

		addFlag := func(f *pflag.Flag) {
			if f.Hidden {
				return
			}

			add(" --%s %s", f.Name, cmdutil.VariableOf(f.Name))
			if f.Shorthand != "" {
				add(" --%s short -%s", f.Name, f.Shorthand)
			}

			if choices, ok := f.Value.(interface{ Allowed() []string }); ok {
				for _, value := range choices.Allowed() {
					add(" --%s value %s", f.Name, value)
				}
			} else {
				add(" --%s type %s", f.Name, f.Value.Type())
			}
		}
		c.LocalFlags().VisitAll(addFlag)
		c.InheritedFlags().VisitAll(addFlag)

		for _, sub := range c.Commands() {
			walk(sub)
		}
	}

	root := newRootCommand(cmdutil.Options{})
	root.InitDefaultCompletionCmd()
	walk(root)
	compat.Keeps(t, "commands.txt", lines)
}
