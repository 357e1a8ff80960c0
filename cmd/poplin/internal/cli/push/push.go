// Package push implements `poplin push`, on the user's machine and on hosts. Package author/push handles the files.
//
//	push.go        validates a copy of the directory, and leads each node through the steps
//	login.go       reaches a host, and checks that it is the node
//	review.go      shows the plans, and asks the user
//	gossip_key.go  gives new hosts the key of the cluster
//	outcome.go     sums up
//	messages.go    is what both sides say
//	host_linux.go  is the host's side
package push

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/push"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

const usage = `Validate the documents in DIR, show their plan, give them to all Nodes through
your ssh, and wait until each runs them. A host gets all files or none, also if
this command or the host dies. A new host also gets the gossip key, and its
daemon is started.

A harmful plan needs your confirmation, or --yes. Hosts that cannot be reached
delay no other. They fail the command; repeat it when they are back. External
Nodes and hosts that follow git get nothing.

What git ignores is not sent, and links are replaced by their targets. A host
moves its other documents aside, and keeps its other files.

ssh logs in to the annotation ` + schema.PushHostAnnotation + ` of a Node. Without it, it
logs in as root to the Node's name or address, unless ~/.ssh/config has another
user.

The exit code is 1 if the plan was not confirmed, 3 if the documents are
invalid, 7 if a node holds them back or has rolled them back, and 4 if a host
has failed in another way.`

// pusher has the flags and the state of one push.
type pusher struct {
	yes, verbose, sudo bool
	via                string
	timeout            time.Duration

	command *cobra.Command
	files   *push.Copy
	tree    api.Tree
	nodes   []*node

	// terminal is held for each output and each question, also those of ssh.
	terminal sync.Mutex
	logins   chan struct{} // see pace

	shown       map[string]bool // the consequences and notes that the user has seen
	isEncrypted bool            // the cluster's gossip needs a key
	gossipKey   []byte
}

// node is a Node on its way through a push.
type node struct {
	*schema.Node
	*session // nil until its host has said hello

	plan   api.Plan
	change push.Change
	isSent bool // all files have left this machine
	err    error
}

func (n *node) name() string { return n.Meta.Name.Name }

func namesOf(nodes []*node) string { return strings.Join(lists.Map(nodes, (*node).name), ", ") }

func (n *node) isLeftAlone() bool { return n.err == nil && n.hello.Follows != "" }

// NewCommand returns `poplin push`.
func NewCommand() *cobra.Command {
	p := &pusher{shown: map[string]bool{}, logins: make(chan struct{}, maxLogins)}
	c := &cobra.Command{
		Use:     "push DIR",
		Short:   "Give the documents to all nodes through ssh",
		Long:    usage,
		Example: "  poplin push network\n  poplin push --yes --sudo .",
		Args:    cobra.ExactArgs(1),
		RunE:    p.run,
	}

	c.Flags().BoolVarP(&p.yes, "yes", "y", false, "go on without asking if the plan is harmful")
	c.Flags().BoolVarP(&p.verbose, "verbose", "v", false, "show the whole plan of each node")
	c.Flags().BoolVar(&p.sudo, cmdutil.SudoFlag, false, "log in as your own user, and use sudo; it must need no password")
	c.Flags().StringVar(&p.via, "via", "", "pass through the node `[USER@]HOST` to hosts that you cannot reach, such as those behind NAT")
	c.Flags().DurationVar(&p.timeout, "timeout", 5*time.Minute, "maximum time to wait for the plan of a node, and then for its result")
	return c
}

func (p *pusher) run(c *cobra.Command, args []string) error {
	// The copy must not outlast a terminal that is closed. Under nohup, the push goes on.
	if !signal.Ignored(syscall.SIGHUP) {
		untilHangup, stop := signal.NotifyContext(c.Context(), syscall.SIGHUP)
		defer stop()
		c.SetContext(untilHangup)
	}

	ctx := c.Context()
	p.command = c

	if info, err := os.Stat(args[0]); err != nil || !info.IsDir() {
		return fmt.Errorf("%s is no directory; name the one with all documents", args[0])
	}

	dir, err := os.MkdirTemp("", "poplin-push-")
	if err != nil {
		return exit.With(exit.Runtime, err)
	}
	defer os.RemoveAll(dir)

	if p.files, err = push.NewCopy(ctx, args[0], dir); err != nil {
		return exit.With(exit.Invalid, fmt.Errorf("nothing was pushed: %w", err))
	}
	if err := p.validate(args[0]); err != nil {
		return err
	}

	p.pushAll(ctx)
	return p.outcome(ctx.Err() != nil)
}

// validate checks the copy, and sets the tree and the nodes.
func (p *pusher) validate(dir string) error {
	if omitted := p.files.Omitted; len(omitted) > 0 {
		display.Printf(p.command.ErrOrStderr(), "Warning: hosts do not get what git ignores: %s\n", fewOf(omitted))
	}

	tree, err := source.Read(p.files.Dir)
	if err != nil && !errors.Is(err, source.ErrEmpty) {
		return exit.With(exit.Invalid, errors.New(strings.ReplaceAll(err.Error(), p.files.Dir, dir)))
	}

	config, err := validate.Parse(p.command.Context(), p.command.OutOrStdout(), dir, tree)
	if err != nil {
		return err
	}
	if len(config.Projects) > 0 {
		display.Printf(p.command.ErrOrStderr(), "Warning: a push deploys no Project; hosts take those only from `poplin sync`\n")
	}

	p.isEncrypted = config.Cluster.Gossip.Encrypted
	p.tree = api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files}
	for _, n := range config.Nodes {
		if !n.External {
			p.nodes = append(p.nodes, &node{Node: n})
		}
	}
	if len(p.nodes) == 0 {
		return exit.With(exit.Invalid, errors.New("the documents name no host; add a Node document for each"))
	}
	return nil
}

// fewOf lists the first names, and counts the others.
func fewOf(names []string) string {
	const limit = 10
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s, and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

// pushAll returns when each node has its outcome. Nodes that answer at about the same time share one plan and one question.
func (p *pusher) pushAll(ctx context.Context) {
	planning, stopPlanning := context.WithCancelCause(ctx)
	defer stopPlanning(nil)

	q := queue{arrivals: make(chan *node), pending: len(p.nodes)}
	for _, n := range p.nodes {
		go func() {
			if n.err = p.prepare(ctx, planning, n); n.err != nil && planning.Err() == nil {
				p.fail(n, n.err)
			}
			q.arrivals <- n
		}()
	}

	var deliveries sync.WaitGroup
	for q.pending > 0 {
		batch := q.next()
		for p.lacksKeyFor(batch, q.answered) && q.pending > 0 { // only new hosts wait for that
			batch = append(batch, q.next()...)
		}

		if len(batch) > 0 && planning.Err() == nil && !p.review(batch, q.answered) {
			stopPlanning(errDeclined)
		}
		keyErr := p.findKey(planning, batch, q.answered)

		for _, n := range batch {
			switch {
			case planning.Err() != nil:
				n.err = context.Cause(planning)
				n.close()
			case keyErr != nil && p.needsKey(n):
				p.fail(n, keyErr)
				n.close()
			default:
				deliveries.Go(func() { p.deliver(n) })
			}
		}
	}
	deliveries.Wait()
}

// stragglerGrace is how long the first plan waits for those of other hosts.
const stragglerGrace = time.Second

// queue has the nodes that prepare is done with.
type queue struct {
	arrivals chan *node
	pending  int
	answered []*node // with those that are left alone
}

// next returns the nodes that are ready for their order. There are none only if no node is pending.
func (q *queue) next() (batch []*node) {
	var late <-chan time.Time

	for q.pending > 0 {
		select {
		case <-late:
			return batch
		case n := <-q.arrivals:
			if q.pending--; n.err == nil {
				q.answered = append(q.answered, n)
			}
			if n.err == nil && !n.isLeftAlone() {
				batch = append(batch, n)
			}
			if late == nil && len(batch) > 0 {
				late = time.After(stragglerGrace)
			}
		}
	}
	return batch
}

// prepare logs in, and gets the node's plan. It gives up when planning ends, but the login lasts as long as ctx.
func (p *pusher) prepare(ctx, planning context.Context, n *node) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(planning, func() { cancel(context.Cause(planning)) })()

	defer waiting.Start(waitLines{p, n}, "Waiting for its answer").Stop()

	if n.session, err = p.logIn(ctx, n.Node); err != nil {
		return err
	}
	if n.hello.Follows != "" {
		p.say(n, "left alone with its revision, because "+n.hello.Follows)
		n.close()
		return nil
	}

	defer time.AfterFunc(p.timeout, func() { cancel(fmt.Errorf("the host has sent no plan within %s", p.timeout)) }).Stop()
	answer, err := n.ask(offer{Tree: p.tree, Files: p.files.Files, Patterns: p.files.Patterns})
	if err != nil || answer.Plan == nil {
		n.close()
		return cmp.Or(err, errors.New("the host has sent no plan"))
	}

	n.plan = *answer.Plan
	n.change = answer.Change
	return nil
}

// deliver gives a node its order and its files, and prints its progress to the end.
func (p *pusher) deliver(n *node) {
	defer n.close()

	o := order{Timeout: p.timeout}
	if p.needsKey(n) {
		o.GossipKey = p.gossipKey
	}

	// A host that cannot take the files says why.
	sending := waiting.Start(waitLines{p, n}, "Waiting until it has the files")
	sendErr := n.send(o)
	if sendErr == nil {
		sendErr = p.files.Send(n.input, n.change.Write)
	}
	sending.Stop()

	if n.isSent = sendErr == nil; !n.isSent {
		n.input.Close()
	}

	for {
		r, err := n.receive()
		if err != nil {
			p.fail(n, err)
			return
		}

		if r.IsWait {
			display.Printf(waitLines{p, n}, "%s\n", r.Progress)
		} else if p.say(n, r.Progress); r.IsDone {
			return
		}
	}
}

func (p *pusher) say(n *node, line string) {
	p.terminal.Lock()
	defer p.terminal.Unlock()
	display.Printf(p.command.OutOrStdout(), "%s: %s\n", n.name(), line)
}

// waitLines prints the reasons for which a push waits for a node. Each call of Write is one line.
type waitLines struct {
	*pusher
	node *node
}

func (w waitLines) Write(line []byte) (int, error) {
	w.terminal.Lock()
	defer w.terminal.Unlock()

	_, err := display.Printf(w.command.ErrOrStderr(), "%s: %s\n", w.node.name(), strings.TrimSuffix(string(line), "\n"))
	return len(line), err
}

func (p *pusher) fail(n *node, err error) {
	if n.err = err; p.command.Context().Err() != nil {
		return
	}

	p.terminal.Lock()
	defer p.terminal.Unlock()
	display.PrintError(p.command.ErrOrStderr(), n.name()+": "+err.Error())
}
