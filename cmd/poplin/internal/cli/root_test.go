package cli

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

func TestFlagsFromEnvironment(t *testing.T) {
	t.Setenv("POPLIN_STATE_DIR", "/from/environment")
	t.Setenv("POPLIN_NODE", "from-environment")
	t.Setenv("POPLIN_VERBOSE", "true")
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	dir := flags.String("state-dir", "/default", "")
	node := flags.String("node", "default", "")
	underlay := flags.String("underlay", "default", "")
	verbose := flags.Bool("verbose", false, "")
	must(t, flags.Parse([]string{"--node=given"}))
	must(t, cmdutil.FlagsFromEnvironment(flags))
	if *dir != "/from/environment" || *node != "given" || *underlay != "default" || !*verbose {
		t.Errorf("state-dir %q, node %q, underlay %q, verbose %v", *dir, *node, *underlay, *verbose)
	}
	t.Setenv("POPLIN_UNDERLAY", "")
	must(t, cmdutil.FlagsFromEnvironment(flags))
	if *underlay != "" {
		t.Errorf("an empty variable was ignored: %q", *underlay)
	}
}

func TestInvalidVariable(t *testing.T) {
	t.Setenv("POPLIN_VERBOSE", "perhaps")
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	flags.Bool("verbose", false, "")
	code, text := exit.Status(cmdutil.FlagsFromEnvironment(flags))
	if code != exit.Usage || !strings.Contains(text, "POPLIN_VERBOSE") {
		t.Errorf("%d %q", code, text)
	}
}

// TestEveryCommandHasHelp checks that every command has a short help text, and
// an example unless it only has subcommands, in lines of up to 80 characters.
// Hidden commands are only used by poplin itself, or print a hint.
func TestEveryCommandHasHelp(t *testing.T) {
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		if c.Hidden {
			return
		}
		if c.Short == "" || strings.HasSuffix(c.Short, ".") {
			t.Errorf("%s: short help %q", c.CommandPath(), c.Short)
		}
		if c.Runnable() && c.Example == "" {
			t.Errorf("%s has no example", c.CommandPath())
		}
		if strings.Contains(c.UsageString(), "[=true") {
			t.Errorf("%s --help shows a switch with a value", c.CommandPath())
		}
		for line := range strings.Lines(c.Long + "\n" + c.UsageString()) {
			if utf8.RuneCountInString(strings.TrimRight(line, "\n")) > 80 {
				t.Errorf("%s --help has a line of more than 80 characters: %s", c.CommandPath(), line)
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(newRootCommand(cmdutil.Options{}))
}

func TestUnknownSubcommandFails(t *testing.T) {
	for _, group := range []string{"client", "completion", "explain", "key", "lab", "sync"} {
		if _, stderr, code := poplin(t, group, "bogus"); code != exit.Usage || !strings.Contains(stderr, `unknown command "bogus"`) {
			t.Errorf("poplin %s bogus: exit code %d: %s", group, code, stderr)
		}
		if stdout, _, code := poplin(t, group); code != exit.Done || !strings.Contains(stdout, "Available Commands") {
			t.Errorf("poplin %s: exit code %d: %s", group, code, stdout)
		}
	}
}

func TestDrainPointsToNode(t *testing.T) {
	code, _, text := command(t, "drain", "node-1", "--ignore-daemonsets")
	if code != exit.Usage || !strings.Contains(text, "drain: true") {
		t.Errorf("%d %q", code, text)
	}
}

func TestHelpBeginsWithTheCommandsOfAFirstMonth(t *testing.T) {
	_, out, _ := command(t, "--help")
	_, groups, _ := strings.Cut(out, "Start with these:\n")
	first, _, _ := strings.Cut(groups, "\n\n")

	if got := strings.Join(findAll(`(?m)^  (\w+)`, first), " "); got != "enroll init lab plan project push site status sync ui validate wait" {
		t.Errorf("the first group has %q:\n%s", got, out)
	}
	for _, c := range newRootCommand(cmdutil.Options{}).Commands() {
		if c.GroupID == "" && !c.Hidden && c.Name() != "version" {
			t.Errorf("%s is in no group", c.Name())
		}
	}
}

func TestExplainProblem(t *testing.T) {
	t.Setenv("POPLIN_HOST", "nobody@host.invalid") // it asks no host

	code, out, errs := command(t, "explain", "problem", "no-endpoints")
	if code != exit.Done || !strings.Contains(out, "problems.md#no-endpoints") {
		t.Errorf("code %d: %s%s", code, out, errs)
	}
	if _, out, _ := command(t, "explain", "problem", "conflict", "-o", "json"); !strings.Contains(out, `"severity": "critical"`) {
		t.Errorf("JSON: %s", out)
	}
	if code, _, errs := command(t, "explain", "problem", "no-endpoint"); code != exit.Usage || !strings.Contains(errs, `"no-endpoints"?`) {
		t.Errorf("a mistyped code: %d: %s", code, errs)
	}
	if _, _, errs := command(t, "explain", "problem", "mtu"); !strings.Contains(errs, "mtu-black-hole") {
		t.Errorf("a word: %s", errs)
	}
}
