package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// cluster is what one daemon knows.
type cluster struct {
	// entry is the host of that daemon. It has no Destination if it is this machine.
	entry    remote.Host
	runDir   string
	status   api.Status
	projects []api.Project
}

func openCluster(ctx context.Context, c *cobra.Command, sshOptions ...string) (cl *cluster, err error) {
	entry, isRemote := cmdutil.RemoteHost(c)
	entry.Options = sshOptions
	cl = &cluster{entry: entry, runDir: c.Flag("run-dir").Value.String()}

	client := api.NewClient(cl.runDir)
	if isRemote {
		tunnel, err := entry.OpenTunnel(ctx, cl.runDir)
		if err != nil {
			return nil, cmdutil.RemoteError(entry, err)
		}
		defer tunnel.Close()
		client = api.NewClientOver(tunnel.Dial)
	}
	defer client.Close()

	var list api.Projects
	if cl.status, err = client.BriefStatus(ctx); err == nil {
		list, err = client.Projects(ctx)
	}

	lacksDaemon := isRemote && errors.Is(err, api.ErrUnreachable)
	if node := c.Flag("node").Value.String(); c.Annotations[takesNewHost] != "" && node != "" && lacksDaemon {
		// A cluster that has lost its only host has no daemon. The host checks that it has that name.
		cl.status.Node = node
		return cl, nil
	}
	if !isRemote && errors.Is(err, fs.ErrNotExist) {
		return nil, exit.With(exit.Runtime, fmt.Errorf("%w\n%s", exit.FromDaemon(err), cmdutil.AskHostHint))
	}

	// A daemon that is too old names no compose projects. With a guessed name, a command could stop or delete another one.
	if err := record.CheckRelease(cl.status.Node, cl.status.Version); err != nil {
		return nil, exit.With(exit.Runtime, err)
	}

	cl.projects = list.Projects
	return cl, exit.FromDaemon(err)
}

func (cl *cluster) nodes() []string {
	hosts := lists.Filter(cl.status.Peers, func(p api.Peer) bool { return !p.External })
	return append(lists.Map(hosts, func(p api.Peer) string { return p.Name }), cl.status.Node)
}

func (cl *cluster) checkNode(name string) error {
	if slices.Contains(cl.nodes(), name) {
		return nil
	}
	return fmt.Errorf("the cluster has no node %q; it has %s", name, strings.Join(slices.Sorted(slices.Values(cl.nodes())), ", "))
}

var errUnlisted = errors.New("the cluster has no Project")

// find returns a project. Its namespace may be left out if that is "default", or if the name is unique.
func (cl *cluster) find(typed string) (api.Project, error) {
	var matches []api.Project
	for _, p := range cl.projects {
		if typed == p.Name.String() || typed == deploy.ShortName(p.Name) {
			return p, nil
		}
		if typed == p.Name.Name {
			matches = append(matches, p)
		}
	}

	switch len(matches) {
	case 0:
		names := lists.Map(cl.projects, func(p api.Project) string { return deploy.ShortName(p.Name) })
		return api.Project{}, fmt.Errorf("%w %q; it has %s", errUnlisted, typed, cmp.Or(strings.Join(names, ", "), "none"))
	case 1:
		return matches[0], nil
	}
	return api.Project{}, fmt.Errorf("several Projects are called %s; add the namespace, as in %s", typed, matches[0].Name)
}

// target is the project of a command.
type target struct {
	*cluster
	api.Project
	command *cobra.Command
	// node is that of --node, or "".
	node string
}

// target also takes a project that the cluster does not know, if the command names a host that may have its data.
func (cl *cluster) target(c *cobra.Command, typed string) (*target, error) {
	t := &target{cluster: cl, command: c, node: c.Flag("node").Value.String()}
	if c.Flag("node").Changed {
		if err := cl.checkNode(t.node); err != nil {
			return nil, err
		}
	}

	var err error
	t.Project, err = cl.find(typed)
	if errors.Is(err, errUnlisted) && t.node != "" && c.Annotations[takesUnlisted] != "" {
		t.Name, err = schema.ParseName(typed)
	}
	return t, err
}

// The annotations of the commands that need no Project, and of those that need no daemon.
const (
	takesUnlisted = "takes-unlisted"
	takesNewHost  = "takes-new-host"
)

func (t *target) host(node string) api.ProjectHost {
	return lists.First(t.Hosts, func(h api.ProjectHost) bool { return h.Node == node })
}

// copyOn returns the hold of a host, or the zero value.
func (t *target) copyOn(node string) deploy.Hold {
	c := lists.First(t.Copies, func(c api.ProjectCopy) bool { return c.Node == node })
	return deploy.Hold{Reason: deploy.Reason(c.State), Peer: c.Peer}
}

func (t *target) nodesWhere(matches func(api.ProjectHost) bool) []string {
	return lists.Map(lists.Filter(t.Hosts, matches), func(h api.ProjectHost) string { return h.Node })
}

func isSelected(h api.ProjectHost) bool { return h.Selected }

// mayHaveContainers is also true for a host whose deployer does not tell.
func mayHaveContainers(h api.ProjectHost) bool {
	without := []api.ProjectState{api.ProjectPending, api.ProjectPreparing, api.ProjectWaiting, api.ProjectRefused, api.ProjectStopped}
	return len(h.Images) > 0 || !slices.Contains(without, h.State)
}

// withData returns the hosts that run the project; or else those that have its newest data.
func (t *target) withData() []string {
	if running := t.nodesWhere(mayHaveContainers); len(running) > 0 {
		return running
	}

	if stopped := t.withStoppedData(); len(stopped) > 0 {
		return stopped
	}

	moved := lists.Filter(t.Copies, func(c api.ProjectCopy) bool { return deploy.Reason(c.State) == deploy.MovedAway })
	if len(moved) > 0 {
		return lists.Map(moved, func(c api.ProjectCopy) string { return c.Node })
	}

	// A stopped copy is no longer listed once its start was refused.
	return t.nodesWhere(func(h api.ProjectHost) bool { return h.State == api.ProjectRefused })
}

// withStoppedData returns the hosts that have a whole copy which no container uses, and which no move has superseded.
func (t *target) withStoppedData() (nodes []string) {
	for _, c := range t.Copies {
		if slices.Contains([]deploy.Reason{deploy.StoppedByUser, deploy.MovingAway, deploy.Imported}, deploy.Reason(c.State)) {
			nodes = append(nodes, c.Node)
		}
	}
	return append(nodes, t.DataLeftOn...)
}

// choose returns the node of --node, or else the candidates. what says what those do, as in "runs it".
func (t *target) choose(candidates []string, what string) ([]string, error) {
	if t.node != "" {
		return []string{t.node}, nil
	}

	if len(candidates) == 0 {
		return nil, exit.With(exit.Runtime, fmt.Errorf("no host %s %s; see `poplin status projects`, or add --node", what, t.Name))
	}
	return candidates, nil
}

// chooseOne is like choose, for a command that works on one host.
func (t *target) chooseOne(candidates []string, what string) (string, error) {
	nodes, err := t.choose(candidates, what)
	if len(nodes) > 1 {
		return "", fmt.Errorf("%s is on several hosts; add --node with one of %s", t.Name, strings.Join(nodes, ", "))
	}
	return cmp.Or(nodes...), err
}

func (t *target) order(verb deploy.Verb, node string) deploy.Order {
	unnamed := schema.Project{Meta: schema.Meta{Name: t.Name}}
	return deploy.Order{
		Verb: verb, Cluster: t.status.Cluster, Node: node, Project: t.Name, ComposeName: cmp.Or(t.ComposeName, unnamed.NameOnHost()),
		IsSelected: t.host(node).Selected, IsUnlisted: t.ComposeName == "",
	}
}

// errUnreached marks the failure of a host that has not got its order.
var errUnreached = errors.New("cannot reach the node")

// start gives a host its order. Both errors have their exit codes.
func (t *target) start(ctx context.Context, order deploy.Order, streams remote.Streams) (wait func() error, err error) {
	if order.Node == t.status.Node && t.entry.Destination == "" {
		return t.startHere(ctx, order, streams)
	}

	peer := lists.First(t.status.Peers, func(p api.Peer) bool { return p.Name == order.Node })
	node := remote.Node{Name: order.Node, Address: peer.Address, RunDir: t.runDir}

	ways := []remote.Host{t.entry}
	if order.Node != t.status.Node {
		ways = t.entry.WaysTo(ctx, node)
	}

	for _, way := range ways {
		var done func() error
		if done, err = way.Start(ctx, streams, deploy.OrderCommand, t.runDir, order.Encode()); err == nil {
			return func() error { return cmdutil.RemoteError(way, done()) }, nil
		}
		if !errors.Is(err, remote.ErrConnection) {
			_, message := exit.Status(cmdutil.RemoteError(way, err))
			err = fmt.Errorf("%w %s: %s", errUnreached, node.Name, cmp.Or(message, "see above"))
			return nil, exit.With(exit.Runtime, cmp.Or(ctx.Err(), err))
		}
	}

	if order.Node == t.status.Node {
		return nil, exit.With(exit.Runtime, fmt.Errorf("%w %s: %w", errUnreached, node.Name, err))
	}

	advice := t.entry.Advice(node.Name, cmp.Or(addressesOf(peer)...))
	return nil, exit.With(exit.Runtime, fmt.Errorf("%w %s\n%s", errUnreached, node.Name, advice))
}

// addressesOf returns the addresses of a peer, the best one first. In a mesh, its own address may be that of a stranger at this site.
func addressesOf(p api.Peer) (addresses []string) {
	if p.Address != "" && (p.Path == nil || len(p.Subnets) == 0) {
		addresses = append(addresses, p.Address)
	}
	if len(p.Subnets) > 0 {
		addresses = append(addresses, p.Subnets[0].Addr().Next().String()) // that of its bridge
	}
	return addresses
}

func (t *target) startHere(ctx context.Context, order deploy.Order, streams remote.Streams) (wait func() error, err error) {
	c := exec.CommandContext(ctx, deploy.Program, "--run-dir="+t.runDir, deploy.OrderCommand, order.Encode())
	c.Stdout = streams.Out
	c.Stderr = t.command.ErrOrStderr()
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) } // lets it resume the project
	if streams.In != nil {
		c.Stdin = streams.In
	}

	wait = func() error {
		err := c.Wait()
		if failure, ok := errors.AsType[*exec.ExitError](err); ok && failure.Exited() && ctx.Err() == nil {
			return exit.Silently(failure.ExitCode())
		}
		return exit.With(exit.Runtime, cmp.Or(ctx.Err(), err))
	}
	return wait, exit.With(exit.Runtime, c.Start())
}

// run gives a host its order, and waits for the end.
func (t *target) run(ctx context.Context, order deploy.Order, streams remote.Streams) error {
	wait, err := t.start(ctx, order, streams)
	if err != nil {
		return err
	}
	return wait()
}

// runWithText is run for an order whose output is for a person.
func (t *target) runWithText(ctx context.Context, order deploy.Order) error {
	return t.runShown(ctx, order, remote.Streams{Out: remote.NewPrintable(t.command.OutOrStdout())})
}

// runShown is run, and shows for which host the command waits. That begins after the login, at which ssh may ask a question.
func (t *target) runShown(ctx context.Context, order deploy.Order, streams remote.Streams) error {
	wait, err := t.start(ctx, order, streams)
	if err != nil {
		return err
	}

	defer t.showWait(order).Stop()
	return wait()
}

func (t *target) showWait(order deploy.Order) *waiting.Log {
	return waiting.Start(t.command.ErrOrStderr(), fmt.Sprintf("Waiting for %s to %s %s", order.Node, order.Verb, t.Name))
}

// report prints the error of one host, for a command that goes on with others.
func (t *target) report(err error) {
	if _, message := exit.Status(err); message != "" {
		display.PrintError(t.command.ErrOrStderr(), message)
	}
}

// input returns the standard input of the command, or nil if that is no file.
func (t *target) input() *os.File {
	file, _ := t.command.InOrStdin().(*os.File)
	return file
}
