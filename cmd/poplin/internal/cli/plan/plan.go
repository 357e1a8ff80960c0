// Package plan implements `poplin plan` and `poplin state`.
package plan

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/review"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

const planUsage = `Show what would change if all nodes followed the documents in DIR: first the
consequences for the cluster, then the changes on this host. Nothing is changed.

Without DIR, the documents are those in the directory of the daemon. If the
daemon is not running, the kernel and the state directory are read directly.
With --state, the plan is for the host on which 'poplin state' wrote that file.
With --host, it is for that node, with the files of this machine.
` + cmdutil.StdinUsage + `

With --base, DIR is compared with another directory, or with a commit of its
repository. That needs no node and no privileges, and shows the consequences.
--state then adds the containers of the cluster, and one host.

With --upgrade, the plan says what this release closes that the one before it
left open, and which line keeps it open. That needs no node either.

Each consequence has a severity:
  harmful  an address, a port, access, a pod, a project or a node goes away;
           something opens to all pods or to the outside
  warning  traffic takes another path or has fewer endpoints; a named client
           is admitted; a project is deployed again
  info     anything else

Each change on this host has a cause:
  config      the documents changed
  membership  another node or a subnet changed
  health      a pod became ready or unready
  host        an interface or address of this host changed
  drift       another program changed an object
  start       the daemon has just started

The exit code is 1 if anything would change, and 3 if the documents have
errors. With --fail-on, it is 1 only if a consequence has that severity or a
worse one, or if nodes would not apply the revision.`

// planCommand has the flags and the argument of plan.
type planCommand struct {
	host                            cmdutil.HostFlags
	output, stateFile, base, failOn string
	verbose, exitCode, upgrade      bool

	dir  string
	node string // "" unless --node is given
}

func NewCommand(program cmdutil.Options) *cobra.Command {
	p := planCommand{host: cmdutil.HostFlags{Program: program}, output: "text", failOn: "any"}
	c := &cobra.Command{
		Use:   "plan [DIR]",
		Short: "Show what the documents would change",
		Long:  planUsage,
		Example: `  poplin plan
  poplin plan ~/checkout -v
  poplin plan --host root@node-2 .
  poplin plan --state node-2.json ~/checkout     # without access to that host
  poplin plan --base origin/main --fail-on harmful -o markdown .`,
		Args: cobra.MaximumNArgs(1),
		RunE: p.run,
	}

	flags := c.Flags()
	p.host.Register(flags)
	cmdutil.AddRemoteFlags(c, cmdutil.AskHostUsage+"; DIR is on this machine")
	flags.VarP(cmdutil.Choice(&p.output, "text", "json", "markdown"), "output", "o", "output format: text, json or markdown")
	flags.StringVar(&p.stateFile, "state", "", "plan for the host whose state is in this file (written by 'poplin state')")
	flags.StringVar(&p.base, "base", "", "compare with this commit or directory, instead of with a host")
	flags.BoolVar(&p.upgrade, "upgrade", false, "compare with what the previous release makes of the same documents")
	flags.BoolVarP(&p.verbose, "verbose", "v", false, "list every consequence and object")
	flags.BoolVar(&p.exitCode, "exit-code", true, "exit with code 1 if there are changes")
	flags.Var(cmdutil.Choice(&p.failOn, "any", string(api.Warning), string(api.Harmful)), "fail-on",
		"changes that give exit code 1: any, warning or harmful")
	return c
}

func (p *planCommand) run(c *cobra.Command, args []string) error {
	if len(args) == 1 {
		p.dir = args[0]
	}
	if c.Flags().Changed("node") {
		p.node = p.host.Node
	}
	if c.Flags().Changed("base") && (p.base == "" || p.dir == "") {
		return errors.New("--base needs a commit or a directory, and DIR with the new documents, as in `poplin plan --base origin/main .`")
	}

	if p.upgrade && (p.dir == "" || p.base != "" || p.stateFile != "" || cmdutil.HasHostFlag(c)) {
		return errors.New("--upgrade needs only DIR, as in `poplin plan --upgrade .`")
	}

	isOffline := p.base != "" || p.stateFile != "" || p.upgrade
	switch h, isRemote := cmdutil.RemoteHost(c); {
	case isOffline && cmdutil.HasHostFlag(c):
		return errors.New("--base and --state ask no node, so they cannot be used with --host")
	case isRemote && !isOffline && p.dir == "":
		return cmdutil.Forward(c, h, nil, p.host.Program)
	}

	out := c.OutOrStdout()
	plan, err := p.plan(c)
	if err != nil {
		return p.fail(out, err)
	}

	switch {
	case p.output == "json":
		err = display.WriteJSON(out, plan)
	case p.output == "markdown":
		err = WriteMarkdown(out, plan, p.verbose || p.upgrade)
	case p.upgrade || p.base != "" && (plan.Node == "" || !p.verbose):
		err = writeReview(out, plan, p.verbose || p.upgrade)
	default:
		err = Write(out, plan, p.verbose)
	}

	if err == nil && len(plan.Errors) > 0 {
		return exit.With(exit.Invalid, fmt.Errorf("the documents have %s", schema.Plural(plan.Errors.Errors(), "error")))
	}
	if err == nil && p.exitCode && Fails(plan, p.failOn) {
		return exit.Silently(exit.Differences)
	}
	return exit.With(exit.Runtime, err)
}

// Fails reports whether a plan has changes that --fail-on names.
func Fails(p api.Plan, failOn string) bool {
	if failOn == "any" {
		return !p.InSync()
	}

	return p.HeldBack != "" || p.Rollout == "rolled back" || slices.ContainsFunc(p.Consequences, func(c api.Consequence) bool {
		return c.Severity == api.Harmful || c.Severity == api.Severity(failOn)
	})
}

// plan reads the inputs, and plans from the base or the state file, else for this host.
func (p *planCommand) plan(c *cobra.Command) (result api.Plan, err error) {
	var state *plan.State
	if p.stateFile != "" {
		read, err := readState(p.stateFile)
		if err != nil {
			return result, err
		}
		state, p.dir = &read, cmp.Or(p.dir, p.host.ConfigDir)
	}

	if p.dir == "" {
		return p.planDelivered(c)
	}

	var base *review.Base
	if p.base != "" {
		base = review.OpenBase(c.Context(), p.base, p.dir)
		defer base.Close()
	}

	read, err := cmdutil.ReadSource(c, p.dir)
	if err != nil {
		return result, err
	}
	if base != nil && len(read.Warnings) > 0 && base.IsCommit() {
		read = clone.Committable(c.Context(), read)
	}
	tree := cmdutil.WithoutWarnings(c, read)
	if p.upgrade {
		result, err = review.Upgrade(tree)
		result.Errors = slices.Concat(result.Errors, read.Unsafe, review.UndeliveredPasswords(c.Context(), read))
		return result, err
	}

	var change *review.Change
	former := review.Former{Base: base}
	switch h, isRemote := cmdutil.RemoteHost(c); {
	case base != nil:
		if change, err = review.New(base, tree); err != nil {
			return result, fmt.Errorf("--base %s: %w", p.base, err)
		}
		result, err = p.planFromBase(change, tree, state)
	case state != nil:
		result, err = planOffline(*state, tree, p.node)
	case isRemote:
		result, err = p.planOn(c, h, tree)
	default:
		former.HostDir = p.host.ConfigDir
		result, err = p.planHere(c, &tree)
	}
	if err != nil {
		return result, err
	}

	result.Errors = slices.Concat(result.Errors, read.Unsafe)
	review.AddProjectFiles(c.Context(), &result, read, former)
	if change != nil {
		change.AddClosedPorts(c.Context(), &result, read)
	}
	if state != nil {
		p.noteAge(c, &result, *state)
	}
	if p.output == "markdown" || p.output == "json" && base != nil { // a job passes on only the standard output
		for _, d := range read.Warnings {
			result.Notes = append(result.Notes, d.WithoutSeverity())
		}
	}
	return result, nil
}

// planDelivered plans for the directory of the daemon. The files of Projects can differ only if the node is behind it.
func (p *planCommand) planDelivered(c *cobra.Command) (api.Plan, error) {
	plan, err := p.planHere(c, nil)
	if err != nil || plan.From == plan.Revision {
		return plan, err
	}

	if read, err := source.Read(p.host.ConfigDir); err == nil && read.Label() == plan.Revision {
		review.AddProjectFiles(c.Context(), &plan, read, review.Former{})
	}
	return plan, nil
}

func (p *planCommand) planFromBase(change *review.Change, tree api.Tree, state *plan.State) (api.Plan, error) {
	if state == nil {
		return change.Plan(), nil
	}
	return change.PlanWith(*state, func(s plan.State) (api.Plan, error) { return planOffline(s, tree, p.node) })
}

// freshState is the age up to which a plan for a state counts as that of its node.
const freshState = 10 * time.Minute

// noteAge says how old a state is. With a fresh one, the plan itself stays equal to that of the node.
func (p *planCommand) noteAge(c *cobra.Command, plan *api.Plan, state plan.State) {
	now := time.Now()
	age := display.Ago(slices.MaxFunc([]time.Time{now, state.Time}, time.Time.Compare), state.Time)
	text := fmt.Sprintf("the state of %s is %s old (%s)", state.Inputs.Node, age, state.Time.UTC().Format(time.RFC3339))

	switch {
	case now.Sub(state.Time) > freshState:
		plan.Notes = append(plan.Notes, text+"; containers and the host may have changed since")
	case p.base != "" || p.output == "markdown":
		plan.Notes = append(plan.Notes, text)
	default:
		display.Printf(c.ErrOrStderr(), "%s\n", text)
	}
}

// planOn has the daemon of another host plan.
func (p *planCommand) planOn(c *cobra.Command, h remote.Host, tree api.Tree) (api.Plan, error) {
	tunnel, err := cmdutil.OpenTunnel(c, h, p.host.Program)
	if err != nil {
		return api.Plan{}, err
	}
	defer tunnel.Close()

	return askDaemon(c, api.NewClientOver(tunnel.Dial), &tree)
}

func askDaemon(c *cobra.Command, client *api.Client, tree *api.Tree) (api.Plan, error) {
	defer waiting.Start(c.ErrOrStderr(), "Waiting for the plan of the daemon").Stop()
	return client.Plan(c.Context(), tree)
}

// Here returns the plan of this host for a tree.
func Here(c *cobra.Command, host cmdutil.HostFlags, tree api.Tree) (api.Plan, error) {
	return (&planCommand{host: host, node: host.Node}).planHere(c, &tree)
}

// planHere plans by the daemon, else locally. tree is nil for the directory of the daemon.
func (p *planCommand) planHere(c *cobra.Command, tree *api.Tree) (api.Plan, error) {
	plan, err := askDaemon(c, api.NewClient(p.host.RunDir), tree)
	if !exit.IsStopped(err) {
		if err == nil && plan.From == "" && tree != nil {
			err = p.checkIsNode(plan.Node, *tree)
		}
		return plan, err
	}
	return p.planWithoutDaemon(c, tree, err)
}

const elsewhere = "To see what a change means: poplin plan --base origin/main DIR\n" +
	"To plan for a node: poplin plan --host [USER@]HOST DIR\n" +
	"Without ssh: run `poplin state >node.json` there, and poplin plan --state node.json DIR"

// checkIsNode returns an error if the documents name their nodes, and this machine is none of them.
func (p *planCommand) checkIsNode(name string, tree api.Tree) error {
	if p.node != "" {
		return nil
	}

	config, _ := parser.New().Parse(tree.Files)
	if config == nil || len(config.Nodes) == 0 || config.Node(name) != nil {
		return nil
	}
	return exit.With(exit.Usage, fmt.Errorf("this machine (%s) is no node of these documents, so it has nothing to compare them with\n%s\n"+
		"If it is to become a node with another name, add --node NAME", name, elsewhere))
}

// fail is PlanError in the format of --output. JSON is that of validate.
func (p *planCommand) fail(w io.Writer, err error) error {
	invalid, ok := errors.AsType[*api.InvalidError](err)
	if code, message := exit.Status(err); !ok && code == exit.Invalid { // the directory is refused
		invalid, ok = &api.InvalidError{Diagnostics: schema.Diagnostics{{Severity: schema.Error, Width: 1, Message: message}}}, true
	}

	switch {
	case !ok || p.output == "text":
		return PlanError(w, err)
	case p.output == "markdown":
		writeInvalidMarkdown(w, invalid.Diagnostics, p.verbose)
	default:
		_ = validate.WriteRefusal(w, invalid.Diagnostics) // the command fails anyway
	}
	return PlanError(io.Discard, invalid)
}

// PlanError prints the diagnostics of invalid documents.
func PlanError(w io.Writer, err error) error {
	var invalid *api.InvalidError
	if !errors.As(err, &invalid) {
		return exit.FromDaemon(err)
	}
	schema.Diagnostics(invalid.Diagnostics).WriteText(w, false)
	return exit.With(exit.Invalid, fmt.Errorf("refused: nodes would reject these documents"))
}
