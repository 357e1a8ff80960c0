package cmdutil

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

// OutputFlag adds -o text|json.
func OutputFlag(c *cobra.Command, output *string) {
	c.Flags().VarP(Choice(output, "text", "json"), "output", "o", "output format: text or json")
	*output = "text"
}

// Choice returns a flag whose value must be one of allowed. An empty value stands for the first.
func Choice(value *string, allowed ...string) pflag.Value { return &choice{value, allowed[0], allowed} }

// OptionalChoice is like Choice, but has no default.
func OptionalChoice(value *string, allowed ...string) pflag.Value { return &choice{value, "", allowed} }

type choice struct {
	value   *string
	initial string
	allowed []string
}

func (c *choice) String() string {
	if c.value == nil || *c.value == "" {
		return c.initial
	}
	return *c.value
}

func (c *choice) Set(s string) error {
	if !slices.Contains(c.allowed, s) {
		return fmt.Errorf("must be one of %v", c.allowed)
	}
	*c.value = s
	return nil
}

// Allowed returns the values of the flag.
func (c *choice) Allowed() []string { return c.allowed }

func (c *choice) Type() string { return "string" }

// IsColourTerminal reports whether output may be coloured: it is a terminal
// (or another character device), and NO_COLOR (no-color.org) is not set.
func IsColourTerminal(out io.Writer) bool {
	file, ok := out.(*os.File)
	if !ok || os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb" {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// VariableOf returns the environment variable of a flag.
func VariableOf(flag string) string {
	return "POPLIN_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// FlagsFromEnvironment sets flags that are not given to POPLIN_* variables. That of --host counts for less than its flag,
// so RemoteHost reads it.
func FlagsFromEnvironment(flags *pflag.FlagSet) error {
	var failure error
	flags.VisitAll(func(f *pflag.Flag) {
		name := VariableOf(f.Name)
		value, found := os.LookupEnv(name)
		if !found || f.Changed || f.Name == hostFlag || failure != nil {
			return
		}
		if err := flags.Set(f.Name, value); err != nil {
			failure = exit.With(exit.Usage, fmt.Errorf("%s: %w", name, err))
		}
	})
	return failure
}

// WatchInterval is the polling interval of status --watch and wait.
const WatchInterval = 100 * time.Millisecond
